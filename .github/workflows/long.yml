name: Long tests

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests mount file systems.
    container:
      image: python:3.15-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/languages
      - uses: actions-rust-lang/setup-rust-toolchain@v1
        with:
          toolchain: "1.100"
      - run: .ci/install
      - run: npm run suite long
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: mutants
          path: build/mutants.md

  # A job can run for only six hours, so this is not part of the suite.
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm ci
      - run: npm run torture -- --soak 120 --seed "$GITHUB_RUN_NUMBER"
