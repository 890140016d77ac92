"""A figure as a file. The report and the ledger's page use the same script."""

import pytest

from stopgrad.lab.figures import make_figure, write_figure


@pytest.mark.parametrize(("scheme", "ink"), [("light", "#1c2128"), ("dark", "#e4e8ee")])
def test_black_lines_take_the_colour_of_the_text(browser, tmp_path, scheme, ink):
    path = tmp_path / "figure.html"
    write_figure(make_figure("tian2021-fig4", points=21), path)
    with browser.new_context(color_scheme=scheme) as context:
        page = context.new_page()
        page.goto(path.as_uri())
        page.wait_for_selector(".plot .main-svg")
        stable = page.evaluate(
            "document.querySelector('.plot').data.find((t) => t.name === 'p₊ (stable)').line"
        )
    assert stable["color"] == ink
