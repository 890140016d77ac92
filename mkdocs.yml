# The documentation as a site that needs no net: `make docs` writes it to site/.
site_name: stopgrad
site_description: Pretraining without negative pairs, its collapse, and its theory
docs_dir: docs
site_dir: site
use_directory_urls: false # pages open from the disk
strict: true
theme:
  name: material
  font: false # those of the reader's machine
  features: [navigation.indexes, navigation.tracking, toc.follow, content.code.copy]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/brightness-7, name: Dark}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/brightness-4, name: Light}
extra:
  generator: false
  polyfills: [assets/iframe-worker.js] # in place of the one that the plugin `offline` asks the net for
extra_css: [assets/tables.css]
hooks: [docs/hooks.py]
exclude_docs: |
  hooks.py
  results/ledger.html
plugins:
  - search
  - offline # the search works from the disk too
  - mkdocstrings:
      handlers:
        python:
          paths: [src]
          options:
            docstring_style: google
            docstring_options: {warn_unknown_params: false, warn_missing_types: false}
            show_root_heading: true
            show_source: false
            members_order: source
            separate_signature: true
            show_signature_annotations: true
            heading_level: 2
            filters: ["!^_"]
markdown_extensions:
  - admonition
  - attr_list
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.inlinehilite
  - pymdownx.superfences
validation:
  links: {not_found: warn, anchors: warn, unrecognized_links: warn}
  nav: {omitted_files: warn}
nav:
  - Start: index.md
  - Tutorials:
      - Your images in five minutes: tutorials/your_images.md
      - From pretrained weights to your own photographs: tutorials/pretrained.md
      - Why did SimSiam collapse?: tutorials/collapse.md
      - Theory beside practice: tutorials/theory_beside_practice.md
      - Bring your own predictor: tutorials/own_predictor.md
      - The doctor in your loop: tutorials/doctor_in_your_loop.md
      - From one core to many GPUs: many_gpus.md
  - Which method, how long: how_long.md
  - Which run is better: which_run.md
  - Methods: methods.md
  - Data: data.md
  - Use the vectors: use_the_vectors.md
  - In your own loop: your_loop.md
  - The doctor: doctor.md
  - The explorer: explorer.md
  - Coming from solo-learn or lightly: migrating.md
  - Theory:
      - theory/README.md
      - The modes: theory/modes.md
      - Matrices, reduced: theory/reduced.md
      - Matrices, whole: theory/flow.md
      - Data that are not isotropic: theory/nonisotropic.md
      - Training from pretrained weights: theory/continuing.md
      - Representations: theory/representation.md
      - Decomposition of gradients: theory/decomposition.md
      - Predictions: theory/predict.md
      - Figures: theory/figures.md
  - The papers:
      - "Tian et al. 2021: DirectPred": papers/tian2021.md
      - "Halvagal et al. 2023: IsoLoss": papers/halvagal2023.md
      - "Shi et al. 2020: RAFT": papers/raft2021.md
      - "Zhang et al. 2022: SimSiam's analysis": papers/zhang2022.md
  - Results:
      - The ledger of claims: results/ledger.md
      - The claims on photographs: results/photographs.md
      - Will I get the same numbers?: results/repeating.md
      - The ledger at two commits: benchmarks/ledger_changes.md
      - The ledger's verdicts at two commits: benchmarks/ledger_verdicts.md
      - Accuracy for time: benchmarks/speedrun.md
      - From pretrained weights: benchmarks/starts.md
      - Other ways to continue: benchmarks/fine_tuning.md
      - The doctor on photographs: benchmarks/doctor_photographs.md
      - The doctor on digits: benchmarks/doctor.md
      - Judging runs without labels: benchmarks/quality.md
      - Rescues: benchmarks/rescue.md
      - The batch solver: benchmarks/theory.md
      - Decoding: benchmarks/decode.md
      - The time of the claims on photographs: benchmarks/ledger_time_cpu.md
  - Findings:
      - The predictor aligns with the directions in use: findings/alignment.md
      - A symmetric predictor can collapse suddenly: findings/symmetric.md
      - A collapse that the projections do not show: findings/hidden-collapse.md
      - A moving average can replace the predictor: findings/moving-average.md
      - A predictor of one layer loses most of the rank: findings/one-layer.md
      - The predictor's bias and its random start: findings/learned-bias.md
      - IsoLoss and DirectPred without EMA: findings/isoloss.md
      - An untrained encoder can look uniform: findings/uniformity.md
      - A slow target hides the collapse: findings/no-predictor.md
      - A large beta delays the collapse: findings/delayed-collapse.md
      - Uniformity of untrained encoders, all values: benchmarks/untrained.md
  - Reference:
      - For your loop: reference/loop.md
      - Diagnostics: reference/diagnostics.md
      - Theory: reference/theory.md
      - Settings: reference/settings.md
  - Architecture: architecture.md
