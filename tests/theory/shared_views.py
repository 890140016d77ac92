"""A fixture for tests that compare several variants of gradient descent on the same views."""

from functools import lru_cache

import pytest

from stopgrad.theory import representation


@pytest.fixture(scope="module")
def views_drawn_once():
    """Drawing the views takes as long as the descent. Descents in a row with the same seed share them."""
    draw = representation._views
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(representation, "_views", lru_cache(1)(lambda *given: list(draw(*given))))
        yield
