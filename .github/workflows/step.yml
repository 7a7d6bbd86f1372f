name: A step of .ci/run

on:
  workflow_call:
    inputs:
      step:
        description: The step; all default steps if empty.
        type: string
        default: ""
      docker:
        description: Whether the step starts containers.
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    # The steps install Debian's packages, make namespaces, and mount FUSE file systems and loop devices.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /dev:/dev
        - docker:/var/lib/docker
    timeout-minutes: 240
    env:
      CARGO_TARGET_DIR: /var/cache/meridian-ci
      MERIDIAN_RELEASE: ${{ inputs.step == 'artefacts' && '/var/tmp/release' || '' }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - name: Install what the image lacks of an ordinary Debian
        run: apt-get update -qq && apt-get install -y -qq iproute2 jq procps python3-venv zstd
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none

      # The tests mount this container's own files, which the runner's Docker cannot see.
      - name: Start Docker
        if: inputs.docker
        run: |
          apt-get install -y -qq docker.io
          micromamba create --yes --quiet --prefix /opt/compose --channel conda-forge docker-compose
          install -D "$(find /opt/compose -type f -name docker-compose -print -quit)" /usr/local/lib/docker/cli-plugins/docker-compose
          export DOCKER_HOST=unix:///run/own-docker.sock
          echo "DOCKER_HOST=$DOCKER_HOST" >>"$GITHUB_ENV"
          setsid --fork dockerd --host "$DOCKER_HOST" >/var/log/dockerd.log 2>&1
          timeout 60 sh -c 'until docker info; do sleep 1; done' || { cat /var/log/dockerd.log; exit 1; }

      - if: inputs.step == 'artefacts'
        uses: actions/download-artifact@v7
        with:
          name: release
          path: ${{ env.MERIDIAN_RELEASE }}

      # All jobs share one cache of the libraries. A cache for each would exceed GitHub's quota.
      - id: cache
        uses: actions/cache/restore@v5
        with:
          key: libraries-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
          restore-keys: libraries-
          path: |
            /usr/local/cargo/registry
            /var/cache/meridian-ci/debug
            /var/cache/meridian-ci/release

      - run: .ci/run ${{ inputs.step }}

      - id: trim
        if: inputs.step == '' && github.ref == 'refs/heads/main' && steps.cache.outputs.cache-hit != 'true'
        # The default steps make no release build, but the daily jobs need its libraries.
        run: .ci/run release && cargo clean --workspace && cargo clean --workspace --release
      - if: steps.trim.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          key: ${{ steps.cache.outputs.cache-primary-key }}
          path: |
            /usr/local/cargo/registry
            /var/cache/meridian-ci/debug
            /var/cache/meridian-ci/release
