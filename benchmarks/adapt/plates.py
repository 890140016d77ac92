"""Does a cell get its own class? Two plates, with our descriptions of objects beside plain measurements.

TUTORIALS is a copy of github.com/CellProfiler/tutorials; see ``plate_data.py``. It needs scikit-image.

- translocation: a classifier learns 70 labels. It must find the clearly nuclear cells in two wells of middle
  doses. Then 50 clear cells of each class are pasted into fields of the other, with 18 pixels around their
  middles. There, they are the only objects.
- painting: no labels. The mean of a field, less that of the mock wells, should be nearest to that of the
  other field of its well.

The ways are "measurements", and the layers of `adapt`. With "fields", the surroundings count.
"""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import tifffile
import torch
from sklearn.ensemble import RandomForestClassifier

import stopgrad as sg
from benchmarks import harness
from benchmarks.adapt import plate_data as data

ADAPTED, RADIUS, MOVED = 500, 18, 50
DONORS = {"nuclear": "well == 'C12' and GFP_ratio > 1.5", "other": "well == 'C01' and GFP_ratio < -0.3"}
HOSTS = {"nuclear": ("B01", "D01"), "other": ("D12", "E01")}


def adapted(folder: Path, plate: data.Plate, layers: str) -> Path:
    if not (run := folder / layers).joinpath("summary.json").exists():
        shutil.rmtree(run, ignore_errors=True)
        images = {"name": str(folder / "images"), "channel_files": plate.channel_files}
        sg.adapt(images, run, objects=folder / "masks", layers=layers, images=ADAPTED, brief=True, quiet=True)
    return run


def pasted(cells: pd.DataFrame, folder: Path, plate: data.Plate) -> pd.DataFrame:
    """Write fields with moved cells into ``folder``/moved. Return their measurements and their kinds."""
    free = cells[
        cells.x.between(20, 619) & cells.y.between(20, 619) & (cells.area < 400) & cells.label.isna()
    ]
    disc, tables = np.hypot(*np.mgrid[-RADIUS : RADIUS + 1, -RADIUS : RADIUS + 1]) <= RADIUS, []

    def around(y: float, x: float) -> tuple[slice, slice]:
        return np.s_[round(y) - RADIUS : round(y) + RADIUS + 1, round(x) - RADIUS : round(x) + RADIUS + 1]

    for kind, rule in DONORS.items():
        chosen = free.query(rule).sample(MOVED, random_state=0)
        source = data.read(folder, home := chosen.field.iloc[0], plate)
        outlines = tifffile.imread(folder / "masks" / f"{home}_w1_mask.tif")
        for half, well in enumerate(HOSTS[kind]):
            field, mask = data.read(folder, f"BBBC013_{well}_s1", plate), np.zeros_like(outlines)
            for at, cell in enumerate(chosen.iloc[25 * half : 25 * half + 25].itertuples()):
                old, new = around(cell.y, cell.x), around(80 + 120 * (at // 5), 80 + 120 * (at % 5))
                mask[new][outlines[old] == cell.object] = at + 1
                for name in field:
                    field[name][new][disc] = source[name][old][disc]
            for ending, values in zip(plate.channel_files, field.values(), strict=True):
                data.write(folder / f"moved/images/{kind}-{well}_{ending}.tif", values)
            data.write(folder / f"moved/masks/{kind}-{well}_w1_mask.tif", mask)
            tables.append(
                data.measure(mask, field, plate.reach).assign(file=f"{kind}-{well}_w1.tif", kind=kind)
            )
    return pd.concat(tables)


def translocation(
    cells: pd.DataFrame, folder: Path, plate: data.Plate, ways: list[str]
) -> list[list[object]]:
    labels = data.model_labels()
    pd.DataFrame(labels.items(), columns=["id", "label"]).to_csv(table := folder / "labels.csv", index=False)
    cells["label"] = [labels.get(one) for one in data.ids_of(cells, folder)]
    moved, known, lines = pasted(cells, folder, plate), cells.label.notna(), []
    is_mixed = cells.well.isin(["E05", "E06"])
    clear, never = is_mixed & (cells.GFP_ratio > 1.5), is_mixed & (cells.GFP_ratio < 0)
    for way in ways:
        if way == "measurements":
            forest = RandomForestClassifier(random_state=0).fit(
                data.for_forest(cells[known]), cells.label[known]
            )
            home, away = (forest.predict(data.for_forest(one)) for one in (cells, moved))
        else:
            run, wish = adapted(folder, plate, way), "yes" if way == "fields" else "auto"
            first = sg.classify(run, labels=table, surroundings=wish, quiet=True)
            later = sg.classify(
                run, None, folder / "moved/images", objects=folder / "moved/masks", quiet=True
            )
            home, away = (
                own[["file", "object"]].merge(pd.DataFrame(dict(result.table)))["class"].to_numpy()
                for own, result in ((cells, first), (moved, later))
            )
        kept = [int((away[moved.kind == kind] == kind).sum()) for kind in DONORS]
        lines.append([way, *(int((home[one] == "nuclear").sum()) for one in (clear, never)), *kept])
    found = f"clear cells found, of {clear.sum()}", f"false ones, of {never.sum()}"
    return [["", *found, *(f"moved and still {kind}, of {MOVED}" for kind in DONORS)], *lines]


def painting(
    cells: pd.DataFrame, folder: Path, plate: data.Plate, ways: list[str], mock: np.ndarray
) -> list[list[object]]:
    lines: list[list[object]] = [["", "fields matched to their well, of 76", "whitened by the controls"]]
    for way in ways:
        if way == "measurements":
            values = data.for_forest(cells)
            values = (values - values.mean(0)) / values.std(0)
        else:
            embedded = sg.embed(adapted(folder, plate, way), quiet=True)
            values = pd.DataFrame(embedded.vectors, embedded.ids).loc[data.ids_of(cells, folder)].to_numpy()
        lines.append(
            [way, *(data.matched(one, cells, mock) for one in (values, data.whitened(values, mock)))]
        )
    return lines


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("plate", choices=data.PLATES)
    parser.add_argument("tutorials", type=Path)
    parser.add_argument("--work", type=Path, default=Path("runs/plates"))
    parser.add_argument("--ways", nargs="+", default=["measurements", "own"])
    given = parser.parse_args()
    torch.set_num_threads(1)
    plate, folder = data.PLATES[given.plate], given.work / given.plate
    cells = data.prepared(given.tutorials, folder, plate)
    if given.plate == "painting":
        mock = cells.well.isin(data.mock_wells(given.tutorials)).to_numpy()
        lines = painting(cells, folder, plate, given.ways, mock)
    else:
        lines = translocation(cells, folder, plate, given.ways)
    page = "\n\n".join([f"`{harness.typed(__spec__)}`", harness.machine("torch"), harness.markdown(lines)])
    print(page)
    if given.write:
        harness.save(f"plates_{given.plate}", page + "\n")


if __name__ == "__main__":
    main()
