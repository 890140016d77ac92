"""The result of `stopgrad finetune` in words. No HTML."""

from collections.abc import Iterator

from stopgrad._utils.files import JsonObject

NO_ACCURACY = "For the accuracy, run stopgrad classify. It tests the network on the withheld labels."


def headline(about: JsonObject) -> str:
    """Say which encoder a fine-tuning has delivered. ``about`` is the summary's entry ``finetuned``."""
    if about["delivered"] == "network":
        return f"A network of {about['megabytes']:.1f} MB was trained on your classes."
    return "The fine-tuned network does not match its teacher, so the teacher's encoder was kept."


def sentences(about: JsonObject) -> Iterator[str]:
    """Say what the network has learned from, and how it compares with its teacher."""
    labels, compared = about["labels"], about["comparison"]
    other = ""
    if about["other_images"]:
        other = f", and on {about['other_images']:,} of another folder with {labels['taught_other']:,} labels"
    yield f"It was trained on {about['images']:,} images with {labels['taught']:,} labels{other}."
    aside = f", of which {labels['set_aside']:,} were set aside for this" if labels["set_aside"] else ""
    yield f"Labels withheld to test it: {labels['withheld']:,}{aside}."
    yield (
        f"Of {compared['images']:,} images that it was not trained on, it disagrees with its teacher on "
        f"{100 * compared['differing']:.0f} %. The teacher expects to be wrong on "
        f"{100 * compared['doubted']:.0f} %."
    )
    if compared.get("overruled"):
        yield (
            f"Where they differ, the teacher is the surer one in "
            f"{100 * compared['overruled'] / compared['differing']:.0f} % of the cases."
        )
    if compared["labels"]:
        yield (
            f"Of {compared['labels']:,} withheld labels, the network gets {compared['network_right']:,} "
            f"right and the teacher {compared['teacher_right']:,}."
        )
    if about.get("window", 1) < 1:
        yield (
            f"It sees a square in the middle, {100 * about['window']:.0f} % of the shorter side, where the "
            "classes show best. To show it whole images, add --set encoder.resize.fit=squeeze."
        )
    if about["unreadable"]:
        yield f"Images that could not be read: {about['unreadable']:,}."
    for note in about["notes"]:
        yield f"Note: {note}."
