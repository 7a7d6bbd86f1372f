# shellcheck shell=bash
# Steps that put clusters through faults, disasters and upgrades.

# Runs the power cuts and the shorter tests of the step chaos, with fewer rounds.
# Run it after a change of Raft, the store, backups or the audit log. Needs FUSE.
step_faults() {
  debug_binary
  if is_ahead simulations; then start_job simulations when_idle simulations; fi
  MERIDIAN_ROUNDS=30 fault_suite debug power_cut --skip the_cleaner
  MERIDIAN_ROUNDS=10 fault_suite debug power_cut the_cleaner
  MERIDIAN_ROUNDS=20 fault_suite debug chaos durability::
  MERIDIAN_ROUNDS=12 fault_suite debug chaos partitions::
  fault_suite debug chaos backup_folder:: outage::
}

# Runs all fault tests with all their rounds. Takes 10 min.
# Run it after a change of Raft, the members of a cluster, the authority or the root key. Needs FUSE.
step_chaos() {
  step_release
  fault_suite release power_cut
  fault_suite release chaos
}

# Runs a suite against the binary of a profile: fault_suite PROFILE SUITE [FILTER...]
fault_suite() {
  if ! type fusermount3 faketime softhsm2-util pkcs11-tool >/dev/null 2>&1; then
    apt-get update -qq && apt-get install -y -qq --no-install-recommends fuse3 faketime softhsm2 opensc
  fi
  MERIDIAN_TEST_BINARY=$(realpath "$TARGET/$1/meridian") \
    cargo test --workspace --features slow --test "$2" -- --nocapture --test-threads=1 "${@:3}"
}

# Drops large packets between Regions with nftables, in network namespaces. Takes 2 min.
# Run it after a change of elections, or of messages between Regions. Needs /dev/net/tun.
step_packets() {
  firewall_tools
  python_environment
  debug_binary
  python -m acceptance.large_packets "$TARGET/debug/meridian"
}

firewall_tools() {
  type ip nft >/dev/null 2>&1 || { apt-get update -qq && apt-get install -y -qq --no-install-recommends iproute2 nftables; }
}

# Runs three short seeds of the step disasters: with `backup.self_restore`, without it, and with a
# control log that goes back.
# Run it after a change of Raft, the store, backups or the audit log.
step_restores() {
  if is_started restores; then await_job restores; else restores; fi
}

restores() {
  python_environment
  python -m unittest disasters.test_ledger
  debug_binary
  python -m disasters "$TARGET/debug/meridian" --seeds 1-2 --disasters 2 \
    --only lost_disk --only lost_machine --only older_copy --only older_machine
  python -m disasters "$TARGET/debug/meridian" --seeds 5 --disasters 1 --only restored_cluster
}

# Runs random disasters on real clusters. Takes 1 to 2 min for each seed. MERIDIAN_DISASTERS has the
# options (tests/README.md).
# Run it after a change of backups, restores, or the members of a cluster.
step_disasters() {
  local options
  read -ra options <<<"${MERIDIAN_DISASTERS:-}"
  python_environment
  python -m unittest disasters.test_ledger
  step_release
  python -m disasters "$TARGET/release/meridian" "${options[@]}"
}

# Puts back snapshots with memory of a Region in QEMU, also with its folder on NFS. Takes 11 min.
# Run it after a change of the backup folder. Needs Debian 12 on x86-64, but no KVM.
step_snapshots() {
  python_environment
  virtual_machine
  step_release
  MERIDIAN_VM_ROOT=$WORK/qemu-system-x86 python -m snapshots "$TARGET/release/meridian"
}

# Upgrades a cluster of the previous release under load, and migrates the saved clusters of earlier ones. Takes
# 12 min, and 8 min for the first build of that release.
# Run it after a change of a stored format, or of a message between Regions. Needs the repository's
# history.
step_upgrades() {
  step_release
  MERIDIAN_TEST_BINARY=$(realpath "$TARGET/release/meridian") \
    cargo test --workspace --features slow --test upgrades -- --nocapture --test-threads=1
}

# Kills machines under Pacemaker, freezes volumes, and runs a shipper. Takes 35 min.
# Run it after a change of the disk watch, deploy/standby or the audit mirror. Needs root and Docker.
step_standby() {
  type pacemakerd modprobe fuser rsyslogd faketime dbus-daemon zstdcat >/dev/null 2>&1 || { apt-get update -qq && apt-get install -y -qq \
    --no-install-recommends pacemaker corosync pacemaker-cli-utils resource-agents kmod psmisc systemd dbus rsyslog faketime zstd; }
  type softhsm2-util pkcs11-tool >/dev/null 2>&1 ||
    { apt-get update -qq && apt-get install -y -qq --no-install-recommends softhsm2 opensc; }
  python_environment
  step_release
  python -m standby "$TARGET/release/meridian"
}
