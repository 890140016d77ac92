"""Corrections of other libraries, with their defaults. Each takes and returns the old and the new vectors."""

import io
from contextlib import redirect_stdout

import harmonypy
import numpy as np
import pandas as pd
from neuroCombat import neuroCombat
from skada import CORALAdapter
from sklearn.decomposition import PCA
from sklearn.linear_model import LogisticRegression


def _batches(old: np.ndarray, new: np.ndarray) -> pd.DataFrame:
    return pd.DataFrame({"batch": ["old"] * len(old) + ["new"] * len(new)})


def coral(old: np.ndarray, new: np.ndarray) -> list[np.ndarray]:
    domains = np.repeat([1, -1], [len(old), len(new)])
    return np.split(CORALAdapter().fit_transform(np.vstack([old, new]), sample_domain=domains), [len(old)])


def combat(old: np.ndarray, new: np.ndarray) -> list[np.ndarray]:
    with redirect_stdout(io.StringIO()):
        corrected = neuroCombat(np.vstack([old, new]).T, _batches(old, new), "batch")["data"].T
    return np.split(corrected, [len(old)])


def harmony(old: np.ndarray, new: np.ndarray) -> list[np.ndarray]:
    components = PCA(50, random_state=0).fit_transform(np.vstack([old, new]))  # its usual input
    corrected = harmonypy.run_harmony(components, _batches(old, new), "batch", verbose=False, ncores=1)
    return np.split(np.array(corrected.Z_corr), [len(old)])


RIVALS = {"frozen": lambda old, new: [old, new], "CORAL": coral, "ComBat": combat, "Harmony": harmony}


def predicted(labelled: np.ndarray, labels: np.ndarray, new: np.ndarray) -> np.ndarray:
    mean = labelled.mean(0)
    regression = LogisticRegression(class_weight="balanced", max_iter=1000).fit(labelled - mean, labels)
    return regression.predict(new - mean)
