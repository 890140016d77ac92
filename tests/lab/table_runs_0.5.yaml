# The settings that the stored runs of the table of release 0.5 wrote, with the seed 1.
shared:
  recipe: one-core-0.5
  data:
    stack: auto
    decoder: 2
    bands_are_slices: false
    name: folder
    image_size: 32
    download: false
    label_kind: auto
    layout: auto
    exclude: []
    rules: 2
    split: train
    streaming: false
    empty_spread: 0.0
    most_nodata: 0.1
    most_glass: 0.9
    label_cover: 0.5
    label_boxes: true
  views: reduced
  view_size: 32
  encoder:
    name: convnet-m
    stem: auto
    stem_init: he
    zero_init_residual: true
    first_layer: random
    last_layer: trained
    batch_norm: batch
    resize:
      interpolation: bilinear
      crop: 1.0
      fit: crop
      trim: [0, 0, 0, 0]
  schedule: {name: cosine, warmup_epochs: 1.0, final: 0.0, interval: step}
  epochs: 32
  batch_size: 128
  accumulate: 1
  seed: 1
  device: auto
  precision: fp32
  threads: 1
  compile: none
  on_collapse: warn
  stop_when_flat: false
  evaluation: {every: 4, images: 4096, knn_k: 20, knn_temperature: 0.07, control: false, calibrated: false,
    raw: false, hold_out: true}
  checkpoint_minutes: 10.0
  drop_registers: false
  frozen_stages: 0
byol:
  method: byol
  target: {kind: ema, tau: 0.95, schedule: constant, init: copy, buffers: own}
  predictor: {kind: mlp, hidden: 256, bn: true, affine: true, bias: true, symmetric: false}
  gradient: {kind: exact}
  pairing:
  - {query: p1, key: t2, weight: 0.5}
  - {query: p2, key: t1, weight: 0.5}
  distance: {kind: cosine}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.03
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
directpred:
  method: directpred
  target: {kind: ema, tau: 0.95, schedule: constant, init: copy, buffers: own}
  predictor: {kind: spectral, eps: 0.1, eps_form: code, exponent: 0.5, offset: 0.0, floor: 0.0001, solver: auto,
    rho: 0.3, freq: 1, centred: false, noise: 0.0, timing: after-step}
  gradient: {kind: exact}
  pairing:
  - {query: p1, key: t2, weight: 0.5}
  - {query: p2, key: t1, weight: 0.5}
  distance: {kind: cosine}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.01
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
isoloss:
  method: isoloss
  target: {kind: ema, tau: 0.95, schedule: constant, init: copy, buffers: own}
  predictor: {kind: spectral, eps: 0.1, eps_form: code, exponent: 0.5, offset: 0.0, floor: 0.0001, solver: auto,
    rho: 0.3, freq: 1, centred: false, noise: 0.0, timing: after-step}
  gradient: {kind: straight-through}
  pairing:
  - {query: p1, key: t2, weight: 0.5}
  - {query: p2, key: t1, weight: 0.5}
  distance: {kind: cosine}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.03
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
raft:
  method: raft
  target: {kind: ema, tau: 0.95, schedule: constant, init: copy, buffers: own}
  predictor: {kind: mlp, hidden: 256, bn: true, affine: true, bias: true, symmetric: false}
  gradient: {kind: exact}
  pairing:
  - {query: p1, key: p2, weight: 1.0}
  - {query: p1, key: t1, weight: -0.5}
  - {query: p2, key: t2, weight: -0.5}
  distance: {kind: squared-l2}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.03
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
simclr:
  method: simclr
  target: {kind: same, stop_gradient: false}
  predictor: {kind: identity}
  gradient: {kind: exact}
  pairing:
  - {query: z1, key: z2, weight: 1.0}
  distance: {kind: nt-xent, temperature: 0.5}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.1
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
simsiam:
  method: simsiam
  target: {kind: same, stop_gradient: true}
  predictor: {kind: mlp, hidden: 256, bn: true, affine: true, bias: true, symmetric: false}
  gradient: {kind: exact}
  pairing:
  - {query: p1, key: t2, weight: 0.5}
  - {query: p2, key: t1, weight: 0.5}
  distance: {kind: cosine}
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: plain
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.03
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
supervised:
  method: supervised
  projector:
    kind: mlp
    hidden: [256]
    out: 64
    final_bn: none
    hidden_affine: true
    bias: true
  optimizer:
    name: muon
    lr: 0.03
    momentum: 0.9
    weight_decay: 0.05
    decay_all: true
    trust_coefficient: 0.001
    trust_clip: false
    predictor: {lr_scale: 4.0, decay: theory, constant_lr: false}
