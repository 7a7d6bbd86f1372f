# shellcheck shell=bash
# Steps that measure the release binary.

# Compares a node's instructions per request with the committed counts. Takes 1 min.
# Run it after a change of the path of a request. Needs an idle machine.
step_instructions() {
  command -v valgrind >/dev/null || { apt-get update -qq && apt-get install -y -qq valgrind; }
  python_environment
  step_release
  python -m benchmarks.instructions "$TARGET/release/meridian" "$@"
}

# Writes tests/benchmarks/instructions.json, which the step instructions compares.
step_counts() { step_instructions --write; }

# Runs drills between network namespaces with the delays of continents.
# Run it after a change of timeouts, the lease, or messages between Regions. Needs /dev/net/tun.
step_distance() {
  command -v ip >/dev/null || { apt-get update -qq && apt-get install -y -qq iproute2; }
  python_environment
  step_release
  python -m benchmarks.distance "$TARGET/release/meridian"
}

# Measures a failover in every pattern of broken links, at a round trip of 100 ms. Takes 5 min.
# Run it after a change of elections, relays or `promote`. Needs /dev/net/tun.
step_links() {
  firewall_tools
  python_environment
  step_release
  python -m benchmarks.broken_links "$TARGET/release/meridian"
}

# Operates a cluster with MERIDIAN_KEYS (100000) multi-Region keys. Takes 40 to 50 min.
# Run it after a change of the store, snapshots, or work for every key.
step_size() {
  python_environment
  step_release
  python -m benchmarks.real_size "$TARGET/release/meridian" "${MERIDIAN_KEYS:-100000}"
}

# Sends mixed traffic to small volumes for MERIDIAN_SOAK_MINUTES (30), with a mirror and a failover.
# Takes 40 min.
# Run it after a change of how the audit log or its mirror is stored, or of anything that a node keeps
# for each request.
step_soak() {
  command -v wrk >/dev/null || { apt-get update -qq && apt-get install -y -qq wrk; }
  python_environment
  step_release
  python -m soak "$TARGET/release/meridian"
}

# Measures the external key store at AWS's quota of requests. Takes 1 min.
# Run it after a change of the path of its calls.
step_xks() {
  command -v wrk >/dev/null || { apt-get update -qq && apt-get install -y -qq wrk; }
  python_environment
  step_release
  python -m benchmarks.xks_load "$TARGET/release/meridian"
}

# Floods a surviving Region, and measures another account's calls and a failover. Takes 1.5 min.
# Run it after a change of the path of a request, fair queuing, worker threads or runtimes.
step_floods() {
  python_environment
  step_release
  python -m benchmarks.floods "$TARGET/release/meridian"
}

# Measures the agent beside direct calls, and runs every chaos scenario behind it. Takes 3 min.
# Run it after a change of the path of a call through the agent, or of its choice of a Region.
step_agent() {
  python_environment
  step_release
  python -m benchmarks.agent_cost "$TARGET/release/meridian"
  python -m acceptance.scenarios "$TARGET/release/meridian" --agent
}

# Counts the audit records that an idle agent causes. Takes 65 min, and almost no processor time.
# Run it after a change of the agent's checks or probes.
step_idle() {
  python_environment
  step_release
  python -m benchmarks.agent_idle "$TARGET/release/meridian"
}

# Measures the forecast, `keys diff` and `keys sync`, and compares further seeds and companies with real calls. Takes 35 min.
# Run it after a change of access decisions, audit records of calls, or the forecast.
step_readiness() {
  command -v wrk >/dev/null || { apt-get update -qq && apt-get install -y -qq wrk; }
  python_environment
  step_release
  python -m benchmarks.readiness_cost "$TARGET/release/meridian"
  python -m benchmarks.readiness_grants "$TARGET/release/meridian"
  python -m benchmarks.key_diff_cost "$TARGET/release/meridian"
  python -m benchmarks.grant_sync_cost "$TARGET/release/meridian"
  python -m acceptance.readiness_seeds "$TARGET/release/meridian" {4..33}
  for seed in 2 3 4; do python -m acceptance.readiness_company "$TARGET/release/meridian" "$seed"; done
}

# Measures multi-Region keys beside puts in Debian's etcd. Takes 2 min.
# Run it after a change of how keys are created, rotated, moved or stored.
step_etcd() {
  debian_tool etcd-server
  python_environment
  step_dist
  python -m benchmarks.beside_etcd "$TARGET/dist/meridian" "$WORK/etcd-server/usr/bin/etcd"
}

# Measures Encrypt through every interface and with unusual inputs, and some commands. Takes 2 min.
# Run it after a change of the path of a request.
step_interfaces() {
  command -v wrk >/dev/null || { apt-get update -qq && apt-get install -y -qq wrk; }
  python_environment
  step_dist
  python -m benchmarks.ways_in "$TARGET/dist/meridian"
}

# Measures a node beside Vault, for docs/sizing.md#measurements.
# Run it after a change of the path of a request. Needs Vault on the PATH.
step_vault() {
  command -v vault >/dev/null || { echo "vault is not on the PATH: see tests/benchmarks/README.md"; return 1; }
  command -v wrk >/dev/null || { apt-get update -qq && apt-get install -y -qq wrk; }
  python_environment
  step_dist
  python -m benchmarks.beside_vault "$TARGET/dist/meridian"
}
