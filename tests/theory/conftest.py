import numpy as np
import pytest

from .shared_views import views_drawn_once  # noqa: F401  (a fixture)


@pytest.fixture
def random() -> np.random.Generator:
    return np.random.default_rng(0)
