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
        step: [advisories, acceptance, release, chaos, seeds, disasters, snapshots, upgrades, tools, distance, links, packets, xks, floods, agent, readiness, etcd, standby, size, soak, fuzz, macos, packages]
    uses: ./.github/workflows/step.yml
    with:
      step: ${{ matrix.step }}
      docker: ${{ matrix.step == 'standby' || matrix.step == 'packages' }}

  linux-arm64:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04-arm
    # The same C library as in the image's build, so that the wheel needs no later one.
    container: rust:1.100.1-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: apt-get update -qq && apt-get install -y -qq jq python3-venv
      - run: .ci/portable wheels
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-linux-arm64
          path: wheels
          if-no-files-found: error

  macos:
    if: github.event_name != 'schedule'
    runs-on: macos-15
    timeout-minutes: 60
    env:
      # deploy/wheel names this version in the wheel's tag.
      MACOSX_DEPLOYMENT_TARGET: "11.0"
      HOMEBREW_NO_ANALYTICS: "1"
      HOMEBREW_NO_AUTO_UPDATE: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install the GNU tools of deploy/libraries
        run: |
          brew install bash coreutils findutils gnu-sed
          for tool in coreutils findutils gnu-sed; do echo "$(brew --prefix "$tool")/libexec/gnubin" >>"$GITHUB_PATH"; done
      - run: .ci/portable wheels
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-macos
          path: wheels
          if-no-files-found: error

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
    needs: [checks, linux-arm64, macos, test-release]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: release
      - uses: actions/download-artifact@v7
        with:
          pattern: wheel-*
          merge-multiple: true
          path: wheels
      - run: (cd wheels && sha256sum -- *) >>release/SHA256SUMS && mv wheels/* release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." release/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
