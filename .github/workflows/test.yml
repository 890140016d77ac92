# actionlint accepts this workflow, but it has not run on GitHub yet.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  suite:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [docs, test, test-ci, test-browser, test-lowest, test-slow]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make ${{ matrix.target }}
        env:
          PIP_NO_CACHE_DIR: "1" # PyTorch's GPU libraries would be on the disk twice

  # The suite needs Linux. This job installs and uses the package as a user does.
  package:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: python -m pip install build
      - run: python -m build # makes the wheel from the source distribution
      - run: python -m pip install --constraint constraints.txt dist/*.whl
      - run: stopgrad selftest --device cpu
      - run: stopgrad pretrain --recipe digits-smoke --device cpu --out runs/smoke
      - run: stopgrad embed runs/smoke --device cpu --out vectors.npz
