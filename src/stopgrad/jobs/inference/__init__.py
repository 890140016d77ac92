"""How the images of a folder get their vectors, classes and neighbours: in full, or by a cascade."""

from stopgrad.jobs.images import ImageSource
from stopgrad.jobs.inference.cascade import CascadedInference, suits
from stopgrad.jobs.inference.full import Inference
from stopgrad.jobs.model_files import SavedModel


def inference_for(source: ImageSource, saved: SavedModel | None = None) -> Inference:
    """Return the quickest way for these images, and for the ``saved`` model if one is to be applied."""
    return CascadedInference(source) if suits(source, saved) else Inference(source)
