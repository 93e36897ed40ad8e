name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$(.ci/run --list)
          echo "parts=$parts" >> "$GITHUB_OUTPUT"

  test:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    # Longer than each stage of .ci/run, which prints its log after a timeout.
    timeout-minutes: 70
    # .ci/run installs Debian packages as root, and its tests create network namespaces.
    container:
      image: python:3.15-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, so git rejects it for root.
      - run: git config --system --add safe.directory '*'
      - uses: ./.github/actions/languages
      # .ci/run uses micromamba to install actionlint and grpcurl.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
