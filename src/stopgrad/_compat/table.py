"""Everything public that an earlier release had under another name or in another form.

Addresses are ``module`` or ``module:name``, relative to `stopgrad`. Adapters are relative to `restored/`.
`tests/compat/test_interface.py` tells which rows are missing.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

RESTORED = "_compat.restored."

# Old module or package at the top of the tree -> where it is now, with all modules below it. A package whose
# modules went to several places lists these, and the first that has the module is taken.
MOVED = {
    "answers": "classifiers",
    "collection": "jobs.classifying jobs.labelling jobs",
    "parts": "methods",
    "record": "labels",
    "run": "stored.run",
    "_caller": "_utils.caller",
    **{name: f"methods.{name}" for name in ("catalog", "citations", "losses", "method")},
    **{name: f"_utils.{name}" for name in ("devices", "files", "frozen", "progress", "ranks")},
    **{name: f"_utils.{name}" for name in ("resize", "results", "shell", "yaml_files")},
}

# Old module -> {new module: names}. "Old=New" renames. "*" is everything else of a module that is gone.
# "()=new" is for a function whose name now belongs to this module.
NAMES: dict[str, dict[str, str]] = {
    # Changed in 0.5.0
    "jobs": {"jobs.new_runs": "log"},
    "jobs.encoders": {"jobs.exporting": "*", "jobs.loading": "load_encoder"},
    "jobs.vectors": {"jobs.embedding": "*", "jobs.probing": "Accuracies probe"},
    "collection.similar": {"jobs.searching": "*", "jobs.duplicates.duplicates": "Duplicates duplicates"},
    # Changed in 0.4.0
    "collection.labelling": {"jobs.labelling.suggest": "suggest"},
    "training.build": {"runs.build": "*", "runs.loading": "LoadedRun load_run"},
    "training.fabric": {"runs.fabric": "*"},
    "training.folder": {"training.metrics_log": "*", "runs.folder": "run_logger"},
    "training.memory": {"runs.memory": "*"},
    "training.probes": {"evaluation.probes": "*"},
    "training.published": {"evaluation.published": "*"},
    "training.run_data": {"runs.images": "*"},
    "training.signals": {"runs.signals": "*"},
    "training.start": {"starting_weights": "*"},
    "data.sources.archives": {"data.sources.standard.archives": "*"},
    "data.sources.checks": {"data.sources.caches.file_checks": "*"},
    "data.sources.cifar": {"data.sources.standard.cifar": "*"},
    "data.sources.contents": {"data.sources.decoding.choose_reading": "*"},
    "data.sources.decode": {"data.sources.decoding.decode": "*"},
    "data.sources.digits": {"data.sources.standard.digits": "*"},
    "data.sources.earlier": {"data.sources.splits.legacy_rules": "*"},
    "data.sources.file_names": {"data.sources.labels.match_files": "*"},
    "data.sources.folder": {"data.sources.finding.folder": "*"},
    "data.sources.formats": {"data.sources.decoding.formats": "*"},
    "data.sources.formats.arrays": {"data.sources.decoding.formats.arrays": "*"},
    "data.sources.formats.dicom": {"data.sources.decoding.formats.dicom": "*"},
    "data.sources.formats.pillow": {"data.sources.decoding.formats.pillow": "*"},
    "data.sources.formats.raster": {"data.sources.decoding.formats.raster": "*"},
    "data.sources.formats.tiff": {"data.sources.decoding.formats.tiff": "*"},
    "data.sources.holdout": {"data.sources.splits.holdout": "*"},
    "data.sources.huggingface": {"data.sources.finding.huggingface": "*"},
    "data.sources.index": {
        "data.sources.finding.folder_index": "*",
        "data.sources.finding.folder_files": "HEIC SYSTEM",
    },
    "data.sources.kept": {"data.sources.splits.splits_file": "*"},
    "data.sources.label_table": {"data.sources.labels.label_table": "*"},
    "data.sources.layout": {"data.sources.labels.folder_layout": "*"},
    "data.sources.partition": {"data.sources.splits.partition": "*"},
    "data.sources.parts": {
        "data.sources.dataset": "Dataset Loaded",
        "data.sources.skipped": "summarise",
        "data.sources.stores": "Files Held",
    },
    "data.sources.places": {"data.sources.finding.data_names": "*"},
    "data.sources.ranges": {"data.sources.decoding.ranges": "*"},
    "data.sources.reading": {"data.sources.decoding.reading": "*"},
    "data.sources.safe_pickle": {"data.sources.standard.safe_pickle": "*"},
    "data.sources.shrunk": {"data.sources.caches.resized_images": "*"},
    "data.sources.spreadsheet": {"data.sources.labels.spreadsheet": "*"},
    "data.sources.stl10": {"data.sources.standard.stl10": "*"},
    "data.sources.tiny_imagenet": {"data.sources.standard.tiny_imagenet": "*"},
    "data.sources.webdataset": {"data.sources.finding.webdataset": "*"},
    "data.sources.words": {"data.sources.labels.usual_names": "*"},
    # Changed in 0.3.0
    "training.settings": {
        "config.schema": "*",
        "config.resolve": "resolve",
        "config.parse": "merge read_yaml assignment NAMED",
        "config.messages": "describe SCALARS",
        "config.layers": "KINDS",
        "config.flags": "Compile",
    },
    "training.recipes": {"config.recipes": "*", "config.auto": "*"},
    "training.distributed": {
        "training.batch_norm": "join_batch_norm JointBatchNorm",
        "runs.processes": "cluster connect launch make_fabric peers restartable started_by_torchrun",
    },
    "networks.weight_files": {"networks.hub": "HUB locate"},
    "training.flags": {"config.flags": "*"},
    "training.reference": {"config.reference": "*"},
    "training.adapted": {"config.adapt": "AdaptSettings"},
    "training.optimizer": {
        "config.optimizer": "OptimizerSettings PredictorOptimizerSettings ScheduleSettings"
    },
    "training.checkpoint": {"stored.checkpoint": "*"},
    # Changed in 0.2.0
    "diagnostics": {
        "diagnostics.diagnosis": "Evidence Fix Verdict",
        "diagnostics.decomposition": "ExtraCosines Parts",
        RESTORED + "gradients": "GradientNoise gradient_noise_of_parts gradient_noise_scale gradient_norms",
        RESTORED + "intervals": "Interval interval",
        RESTORED + "statistics": "GroupStatistics PairStatistics",
        RESTORED
        + "weights": "commutator_norm eigenspace_alignment parameter_distance predictor_optimality_gap",
    },
    "diagnostics.doctor": {
        "diagnostics.rules": """CONE CONSTANT CONSTANT_OVER DEAD_GRADIENT DEAD_ROWS FALLEN FALLEN_OVER GROWING
            GROWTH HUGE IDENTICAL LEAK MISSING OVERFLOW PREDICTED RISEN RUNAWAY SETTLED STILL UNIFORM
            both_modes measure_of Losses=LossHistory""",
        RESTORED + "diagnostics": "Course",
    },
    "diagnostics.gradients": {RESTORED + "gradients": "*"},
    "diagnostics.intervals": {RESTORED + "intervals": "*"},
    "diagnostics.monitor": {RESTORED + "diagnostics": "FOLLOWED"},
    "diagnostics.spectrum": {
        "diagnostics.spectra": "*",
        RESTORED + "diagnostics": "ALPHA_FIRST ALPHA_LAST",
        RESTORED + "statistics": "lidar_of",
    },
    "diagnostics.statistics": {RESTORED + "statistics": "GroupStatistics PairStatistics"},
    "diagnostics.weights": {
        RESTORED
        + "weights": "commutator_norm eigenspace_alignment parameter_distance predictor_optimality_gap"
    },
    "experiments": {},
    "experiments.demo": {"lab.demo": "*"},
    "experiments.exact": {},
    "experiments.exact.counterpart": {"lab.ledger.prediction": "*"},
    "experiments.exact.tian2021": {
        **{f"lab.papers.tian2021.fig{n}": f"figure{n}" for n in (3, 4, 5, 7, 8, 9, 10)},
        **{f"lab.papers.tian2021.thm{n}": f"theorem{n}" for n in (1, 2, 3)},
        **{f"lab.papers.tian2021.{name}": name for name in ("decoupled", "integral", "lemma1")},
        RESTORED + "ledger": "figure2",
        "lab.papers.tian2021.appd": "appendix_d",
        "lab.papers.tian2021.nopred": "without_predictor",
        "lab.papers.tian2021.obs": "observations",
    },
    "experiments.ledger": {"lab.ledger.rows": "* row=read_row"},
    "experiments.main_job": {RESTORED + "main_job": "*"},
    "experiments.page": {},
    "experiments.page.__main__": {"lab.page.__main__": "*"},
    "experiments.page.beside": {
        "lab.page.theory_vs_runs.pairs": "Collected Pair=PredictedRun collect matrix overlap spectra",
        RESTORED + "ledger": "agreement markdown sections settled spectrum_figure target_of time_figure",
    },
    "experiments.papers": {"lab.papers": "EXPERIMENTS"},
    "experiments.rules": {"lab.ledger.rules": "* Rule=DecisionRule"},
    "experiments.runner": {"lab.ledger.runner": "* Outcome=Attempt"},
    "experiments.scale": {"lab.ledger.scale": "*"},
    "experiments.schema": {"lab.ledger.schema": "*"},
    "experiments.statistics": {"lab.ledger.statistics": "* Summary=MeanAndStd"},
    "experiments.store": {"lab.ledger.store": "* Store=TrialStore"},
    "exports": {RESTORED + "runs": "load_exported", "exports.checks": "TOLERANCE ADAPTED_TOLERANCE"},
    "data.raw_input": {"exports.raw_input": "*"},
    "parts.distances.sharpened": {"methods.distances.pairwise": "*"},
    "parts.distances.whitening": {"methods.distances.redundancy": "*"},
    "parts.predictors": {
        "methods.predictors.learned": "BiasPredictor IdentityPredictor LinearPredictor MlpPredictor",
        "methods.predictors.optimal": "OptimalPredictor",
    },
    "parts.predictors.bias": {"methods.predictors.learned": "*"},
    "parts.predictors.fc": {
        "methods.predictors.learned": "*",
        RESTORED + "parts": "InPlaceTanhPredictor TanhWeightPredictor",
    },
    "parts.predictors.identity": {"methods.predictors.learned": "*"},
    "parts.predictors.linear": {"methods.predictors.learned": "*"},
    "parts.predictors.mlp": {"methods.predictors.learned": "*"},
    "parts.predictors.partitioned": {RESTORED + "parts": "PartitionMeanPredictor PartitionSumPredictor"},
    "report.figures": {
        "report.figures.bars": "threshold_bars",
        "report.figures.curves": "COMPARED MEASURES NODES comparison decomposition loss measure",
        "report.figures.eigenvalues": "Eigenvalues",
        "report.figures.embedding": "embedding_map",
        "report.figures.evidence": "evidence_figure",
        "report.figures.spectra": "cumulative_spectrum spectrum",
        "report.figures.style": "as_number",
        RESTORED + "report": "accuracy learning_rate throughput",
    },
    "report.figures.eigenvalues": {
        "report.figures.eigenvalues": "()=draw_eigenvalues eigenvalues=draw_eigenvalues"
    },
    "theory.decomposition": {RESTORED + "theory": "infonce_weights mirror"},
    "theory.figures": {
        "lab.figures": "FIGURES Figure check_suffix make_figure make_sketch write_figure",
        "theory.figures.sketch": "Sketch",
    },
    "theory.flow.theorem2": {"theory.flow.model": "*"},
    "theory.matrix_solver": {"theory.solver": "*"},
    "theory.nonisotropic": {RESTORED + "theory": "decoupled_modes"},
    "theory.reduced": {RESTORED + "theory": "alignment_matrix"},
    "theory.regimes": {RESTORED + "theory": "Regime"},
    "theory.representation": {
        "theory.representation": "Course=WeightTrajectory",
        RESTORED + "theory": "halvagal2023_fig4 halvagal2023_fig5",
    },
    "theory.statistics": {"theory.statistics": "Moments=ViewMoments"},
    "theory.triplet": {
        "theory.triplet": "Triplet=WeightTriplet",
        RESTORED + "triplet": "Plane TripletPoint tian2021_fig10 triplet_fixed_points",
    },
}

# Old attribute, or method with "()", at today's address of its class -> its new name, or its restored code
MEMBERS = {
    "config.schema:RunSettings.sentence": "full_method",
    "data.augment.draws:Draws.normal()": "data:normal",
    "diagnostics.decomposition:ExtraCosines.o_e_o_p": "diagnostics:without_predictions",
    "diagnostics.spectra:Scatter.merge()": "statistics:merge_scatter",
    "diagnostics.spectra:Scatter.moment()": "statistics:moment",
    "diagnostics.spectra:Scatter.reduce()": "statistics:reduce_scatter",
    "diagnostics.statistics:VectorStatistics.merge()": "statistics:merge_vectors",
    "diagnostics.statistics:VectorStatistics.reduce()": "statistics:reduce_vectors",
    "lab.ledger.store:TrialStore.latest()": "get",
    "methods.distances.distance:Distance.pull()": "gradient_parts",
    "theory.figures.sketch:Sketch.add_contour()": "report:add_contour",
    "theory.figures.sketch:Sketch.add_heatmap()": "report:add_heatmap",
    "theory.figures.sketch:Sketch.add_scatter()": "report:add_scatter",
    "theory.modes:Modes.expand()": "theory:expand",
    "theory.predict.data:DataStatistics.from_matrices()": "theory:from_matrices",
    "theory.statistics:ViewMoments.all_reduced()": "theory:all_reduced",
}

Test = Callable[[tuple[Any, ...], dict[str, Any]], bool]


class Call(NamedTuple):
    """How to recognise an old call of a function, and what to do with it.

    Attributes:
        adapter: is called with today's function, followed by the old arguments.
        keywords: the arguments that only old calls name.
        instead: what the warning recommends.
        also: tells from ``args`` (with ``self``) and ``kwargs`` whether a call without these keywords is old.
    """

    adapter: str
    keywords: str
    instead: str = ""
    also: Test = lambda args, kwargs: False


def _more_than(count: int) -> Test:
    return lambda args, kwargs: len(args) > count


def _without_settings(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    return "settings" not in kwargs and not hasattr(args[-1], "kind")


CALLS = {
    "data.batches:Batches.__init__": Call("data:batches", "each", "map_views"),
    "data.sources.dataset:Dataset.__init__": Call(
        "data:dataset",
        "skipped",
        "probe_rows and left_out",
        lambda args, kwargs: isinstance(args[10], tuple | list) if args[10:] else "probe_rows" not in kwargs,
    ),
    "diagnostics.decomposition:ExtraCosines.__new__": Call(
        "diagnostics:three_cosines", "o_e_o_p", also=_more_than(3)
    ),
    "diagnostics.decomposition:extra_cosines": Call("diagnostics:extra_cosines", "p", also=_more_than(2)),
    "diagnostics.monitor:Monitor.__init__": Call(
        "diagnostics:monitor", "first", "step(at=...)", _more_than(6)
    ),
    "diagnostics.monitor:Monitor.step": Call("diagnostics:step", "scalars"),
    "diagnostics.spectra:alpha_of": Call("diagnostics:alpha_of", "first last", also=_more_than(1)),
    "diagnostics.spectra:alpha_req": Call("diagnostics:alpha_req", "first last", also=_more_than(1)),
    "evaluation.linear:ProbeResult.__init__": Call(
        "runs:probe_result",
        "",
        "four fields, with top5",
        lambda args, kwargs: len(args) + len(kwargs) == 4 and "top5" not in kwargs,
    ),
    "jobs.pretraining:pretrain": Call(
        "runs:pretrain", "init_from show_progress", "weights for init_from, and quiet for show_progress"
    ),
    "lab.ledger.rows:read_row": Call("ledger:read_row", "any_source"),
    "methods.predictors.learned:BiasPredictor.__init__": Call(
        "parts:bias", "normalise", "Bias(...).build(dim)", _without_settings
    ),
    "methods.predictors.learned:LinearPredictor.__init__": Call(
        "parts:linear", "bias symmetric init", "Linear(...).build(dim)", _without_settings
    ),
    "methods.predictors.learned:MlpPredictor.__init__": Call(
        "parts:mlp", "hidden bn affine bias symmetric", "Mlp(...).build(dim)", _without_settings
    ),
    "methods.predictors.learned:TwoFcPredictor.__init__": Call(
        "parts:two_fc", "hidden normalise", "TwoFc(...).build(dim)", _without_settings
    ),
    "report.html:write_report": Call(
        "report:write_report",
        "diagnosis series",
        also=lambda args, kwargs: len(args) + len(kwargs) > 2 or any(hasattr(x, "verdict") for x in args),
    ),
    "theory.predict:predict": Call("theory:predict", "network"),
    "theory.regimes:regime": Call("theory:regime", "modes fate", "regime(mode) and fate(mode)"),
    "theory.representation:euclidean_rates": Call(
        "theory:euclidean_rates",
        "z",
        "z * euclidean_rates(lam)",
        lambda args, kwargs: not isinstance(args[1], str) if args[1:] else bool(args) and "lam" in kwargs,
    ),
    "theory.statistics:ViewMoments.empty": Call("theory:empty_moments", "device"),
    "theory.statistics:estimate": Call(
        "theory:estimate",
        "images device",
        "a part of a data set",
        lambda args, kwargs: bool(args) and hasattr(args[0], "ndim"),
    ),
}

# The same call had another result in 0.1.0 -> an adapter whose result can be used in both ways
RESULTS = {
    "explorer.runs:Given.describe": "json_keys:listed_run",
    "explorer.runs:Given.run": "json_keys:named_run",
    "explorer.runs:Shown.report": "json_keys:shown_run",
    "postmortem.diagnosed:Diagnosed.document": "json_keys:diagnosis",
    "theory.modes:Modes.state": "results:state",
    "theory.regimes:regime": "results:regime",
    "theory.triplet:triplet_stability": "triplet:with_point",
}


class Flag(NamedTuple):
    """An old flag, whose value becomes an old argument of a function in `CALLS`."""

    function: str
    argument: str
    instead: str


FLAGS = {"pretrain --init-from": Flag("jobs.pretraining:pretrain", "init_from", "--weights")}

# Path of a setting -> {old value: new value}
SETTINGS = {"recipe": {"folder": "photographs"}}

# Old route of the explorer -> the route that answers it
ROUTES = {"/api/runs/{name}/outline": "/api/runs/{name}"}
