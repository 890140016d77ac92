"""A condition may choose other arms, but must ask the same of them."""

import pytest

from stopgrad.lab.ledger.rules import After, All, Given, HoldsIf
from stopgrad.lab.papers import EXPERIMENTS

# their conditions say how the same quantity is measured
OTHER_MEASURE = {
    "raft2021-fig3": {"entropy"},
    "zhang2022-bn": {"z.healthy"},
    "zhang2022-fig5c": {"lowest", "peak"},
}
CONDITIONAL = [
    (name, rule)
    for name, claim in EXPERIMENTS.items()
    for rule in (claim.rule, *claim.rule_at.values())
    if claim.trains and isinstance(rule, HoldsIf)
]


def demands(rule):
    """Measure, kind and limits of each check, without its arms."""
    if isinstance(rule, All):
        return set().union(*map(demands, rule.rules))
    if isinstance(rule, HoldsIf | After | Given):
        return demands(rule.conditional if isinstance(rule, HoldsIf) else rule.check)
    limits = [getattr(rule, name, None) for name in ("by", "margin", "low", "high", "fraction")]
    return {(measure, type(rule), *limits) for _, measure in rule.reads()}


@pytest.mark.parametrize(("name", "rule"), CONDITIONAL)
def test_no_condition_drops_or_weakens_a_kind_of_check(name, rule):
    dropped = demands(rule.general) - demands(rule.conditional)
    assert {measure for measure, *_ in dropped} == OTHER_MEASURE.get(name, set())
