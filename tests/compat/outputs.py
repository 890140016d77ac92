"""The keys of the JSON that the commands and the explorer answer with, for `interface.py`."""

import json
import sys
from contextlib import chdir, redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from PIL import Image
from sklearn.datasets import load_digits
from starlette.testclient import TestClient

from stopgrad import cli
from stopgrad.explorer.app import create_app

FLOW = "{X: [[3]], X_prime: [[0.3]], W: [[0.3]], W_p: [[0.5]], eta: 0.01, t_end: 1, points: 3}"
COMMANDS = {
    "pretrain": "--data digits --out run --epochs 2 --set data.limit=256 --quiet",
    "probe": "run",
    "embed": "run --out vectors.npz",
    "export": "run --out exported",
    "diagnose run": "",
    "diagnose vectors.npz": "",
    "compare": "run",
    "adapt": "--data images --out adapted --weights patches --set views=1 --set choose_by=rule --quiet",
    "classify": "adapted --labels labels.csv --out classes.csv",
    "search": "adapted images/0/0.png",
    "duplicates": "adapted",
    "refit": "adapted --labels labels.csv --out refitted",
    "methods": "",
    "methods byol": "",
    "cite": "byol",
    "settings": "epochs",
    "reproduce list": "--store store",
    "reproduce tian2021-fig4": "--store store",
    "theory basin": "--eta 0.04 --tau 1 --p0 -0.1 --s0 0.2",
    "theory figure": "tian2021-fig4 --out figure.html",
    "theory fixed-points": "--eta 0.04 --sigma2 0.5 --tau 1",
    "theory flow": "--config flow.yaml",
    "theory modes": "--p0 0.3 --s0 0.1 --eta 0.04",
    "theory predict": "--method byol-lp --distance euclidean --l-d 1,0.2 --l-s 1.5,1 --lr 0.01 --eta 0.3",
    "theory sweep": "--grid eta=0:0.3:2 --grid beta=0.05:1:2 --out sweep.npz",
}
ROUTES = (
    "views views/mode runs runs/run runs/run/outline ledger ledger/tian2021-fig4 compare?run=run&measure=loss"
)
# The keys inside these say what a claim compares, and change if it is corrected
CONTENT = ("arms", "base", "paper_numbers", "seeds_of_arms")


def keys(value, path=""):
    """The paths of all keys, without those inside a figure of plotly."""
    if isinstance(value, list):
        for item in value:
            yield from keys(item, f"{path}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            yield f"{path}.{key}"
            if key not in CONTENT and "layout" not in value:
                yield from keys(item, f"{path}.{key}")


def write_images():
    """Write 40 zeros and ones into class folders, and a table with 30 of their labels."""
    digits, rows = load_digits(n_class=2), ["id,label"]
    for number, label in enumerate(digits.target[:40]):
        Path(f"images/{label}").mkdir(parents=True, exist_ok=True)
        Image.fromarray(15 * digits.images[number].astype("uint8")).save(f"images/{label}/{number}.png")
        rows.append(f"{label}/{number}.png,{label}")
    Path("labels.csv").write_text("\n".join(rows[:31]), "utf-8")


def answers():
    """Run everything in the current folder. What a release does not have gives no answer."""
    Path("flow.yaml").write_text(FLOW, "utf-8")
    write_images()
    for name, rest in COMMANDS.items():
        line = f"stopgrad {name} {rest} --json".split()
        with patch.object(sys, "argv", line), redirect_stdout(StringIO()) as out, suppress(SystemExit):
            cli.main()
        yield name, json.loads(out.getvalue() or "null")
    client = TestClient(create_app([Path("run")], Path("store")), base_url="http://127.0.0.1")
    for route in ROUTES.split():
        if (answer := client.get(f"/api/{route}")).is_success:
            yield f"/api/{route}", answer.json()


def outputs():
    with TemporaryDirectory() as folder, chdir(folder):
        return {f"{name} {key}" for name, answer in answers() for key in keys(answer)}
