name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 1 * * *"

permissions:
  contents: read

jobs:
  checks:
    if: github.event_name != 'schedule'
    uses: ./.github/workflows/step.yml

  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        step: [advisories, chaos, seeds, disasters, upgrades, tools, distance, xks, floods, agent, readiness, etcd, standby, size, soak, fuzz, packages]
    uses: ./.github/workflows/step.yml
    with:
      step: ${{ matrix.step }}
      docker: ${{ matrix.step == 'standby' || matrix.step == 'packages' }}

  build-release:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: release
          create-args: -c conda-forge mdbook=0.5.2 kubernetes-helm=4.2.0
      - run: micromamba run --name release deploy/release "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: ${{ runner.temp }}/release
          if-no-files-found: error

  test-release:
    needs: build-release
    uses: ./.github/workflows/step.yml
    with:
      step: artefacts
      docker: true

  draft-release:
    needs: [checks, test-release]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." release/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
