"""Work that a run of `adapt` can do without in tests that are about something else."""


def assume_a_pace(patch):
    """Measure no speed, for tests that do not ask how long a run takes."""
    patch.setattr("stopgrad.evaluation.passes.Passes.pace", lambda *_, **__: (1e-3, 1e-3))


def choose_quickly(patch):
    """Let labels choose among fewer and smaller candidates. `test_choices.py` compares all of them."""
    patch.setattr("stopgrad.adaptation.choice.COMPARED_RANK", 32)
    patch.setattr("stopgrad.adaptation.choice.MIXTURES", ("shapes",))
    patch.setattr("stopgrad.adaptation.choice.OTHER_WEIGHTINGS", ((1.0, 2.5),))
