# shellcheck shell=bash
# Steps that build and test what is shipped.

# Builds the release binary, which most benchmarks and other steps on request use.
step_release() { cargo build --release; }

# Builds the binary as it is published, which the steps vault, etcd and interfaces measure.
step_dist() { cargo build --profile dist; }

# Builds what deploy/ describes from the last commit, and uses it. Takes 20 to 30 min.
# Run it after a change of deploy/, or of a `bash` block of the pages on installation, operations and
# security. Needs root, Docker and micromamba.
step_packages() {
  python_environment
  MERIDIAN_PACKAGES_WORK=$WORK/packages python -m packages
}

# Uses the files that deploy/release has written to MERIDIAN_RELEASE. Takes 1 min.
# Run it after a change of deploy/release. Needs root and Docker.
step_artefacts() {
  command -v ip >/dev/null || { apt-get update -qq && apt-get install -y -qq iproute2; }
  python_environment
  MERIDIAN_RELEASE=${MERIDIAN_RELEASE:?must name the directory of the files} python -m packages.release
}

# Installs the chart on a Kubernetes with a real kubelet, and follows its runbooks. Takes 13 min after
# the builds of the image and of 0.6. Run it after a change of the chart, the agent, or a runbook.
# Needs root, Docker, micromamba and Debian 12. It is tested with cgroup v1 only.
step_kubernetes() {
  python_environment
  MERIDIAN_PACKAGES_WORK=$WORK/packages python -m kubelet
}
