"""Small data sets in the layouts in which the real ones are published."""

import io
import pickle
import tarfile
import zipfile

import numpy as np
from PIL import Image
from scipy.io import savemat

WNIDS = ("n02119789", "n01440764", "n02100735")
"""As the development kit numbers them, which is not their sorted order."""


def pixels(number, height, width):
    """Noise in which the channel ``number % 3``, the class, is the brightest."""
    image = np.random.default_rng(number).integers(0, 128, (height, width, 3), dtype=np.uint8)
    image[..., number % 3] += 100
    return image


def jpeg(number, height, width):
    stream = io.BytesIO()
    Image.fromarray(pixels(number, height, width)).save(stream, "JPEG")
    return stream.getvalue()


def packed(path, folder, files):
    """A tar of files in a folder."""
    with tarfile.open(path, "w:gz") as archive:
        for name, content in files.items():
            info = tarfile.TarInfo(f"{folder}/{name}")
            info.size = len(content)
            archive.addfile(info, io.BytesIO(content))


def batch(key, first, count):
    numbers = range(first, first + count)
    data = np.stack([pixels(i, 32, 32).transpose(2, 0, 1).ravel() for i in numbers])
    return pickle.dumps({b"data": data, key: [i % 3 for i in numbers]}, protocol=2)


def names(key, count):
    return pickle.dumps({key: [f"class {i}".encode() for i in range(count)]}, protocol=2)


def cifar10(place):
    files = {f"data_batch_{i}": batch(b"labels", 6 * i, 6) for i in range(1, 6)}
    files |= {"test_batch": batch(b"labels", 0, 6), "batches.meta": names(b"label_names", 10)}
    packed(place / "cifar-10-python.tar.gz", "cifar-10-batches-py", files)


def cifar100(place):
    files = {"train": batch(b"fine_labels", 6, 30), "test": batch(b"fine_labels", 0, 6)}
    files["meta"] = names(b"fine_label_names", 100)
    packed(place / "cifar-100-python.tar.gz", "cifar-100-python", files)


def tiny_imagenet(place):
    files = {f"train/{WNIDS[i % 3]}/images/{WNIDS[i % 3]}_{i}.JPEG": jpeg(i, 64, 64) for i in range(6, 36)}
    files |= {f"val/images/val_{i}.JPEG": jpeg(i, 64, 64) for i in range(6)}
    files["val/val_annotations.txt"] = "".join(
        f"val_{i}.JPEG\t{WNIDS[i % 3]}\t0\t0\t9\t9\n" for i in range(6)
    )
    files["wnids.txt"] = "\n".join(WNIDS)
    with zipfile.ZipFile(place / "tiny-imagenet-200.zip", "w") as archive:
        for name, content in files.items():
            archive.writestr(f"tiny-imagenet-200/{name}", content)


def imagenet(place, labels="devkit"):
    """30 training and 6 validation images, whose ``labels`` are in the devkit, from kaggle, or folders."""
    root = place / "ILSVRC/Data/CLS-LOC" if labels == "kaggle" else place
    val = {f"ILSVRC2012_val_{i + 1:08}": WNIDS[i % 3] for i in range(6)}
    paths = [f"val/{wnid}/{name}" if labels == "folders" else f"val/{name}" for name, wnid in val.items()]
    paths += [f"train/{WNIDS[i % 3]}/{WNIDS[i % 3]}_{i}" for i in range(30)]
    for i, name in enumerate([*paths, "test/ILSVRC2012_test_00000001"]):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / f"{name}.JPEG").write_bytes(jpeg(i, 90 + i, 120))
    if labels == "kaggle":
        rows = [f"{name},{wnid} 1 2 30 40 {wnid} 5 6 70 80 \n" for name, wnid in reversed(val.items())]
        (place / "LOC_val_solution.csv").write_text("ImageId,PredictionString\n" + "".join(rows))
    if labels == "devkit":
        meta, fields = io.BytesIO(), [("ILSVRC2012_ID", object), ("WNID", object)]
        savemat(meta, {"synsets": np.array(list(enumerate(WNIDS, start=1)), fields)}, oned_as="column")
        files = {
            "data/meta.mat": meta.getvalue(),
            "data/ILSVRC2012_validation_ground_truth.txt": b"1\n2\n3\n" * 2,
        }
        packed(place / "ILSVRC2012_devkit_t12.tar.gz", "ILSVRC2012_devkit_t12", files)
