# shellcheck shell=bash
# Steps that run the Rust tests, the simulations and the fuzzer.

readonly CARGO_FUZZ=cargo-fuzz@0.13.2

# Runs `cargo test --workspace`, the command of the README, and checks that it shares the binary's build.
# Run it after any change.
step_test() {
  start_job tools install_ahead
  build_once
  await_job tools

  if is_ahead slow; then start_job build when_idle build_slow_tests; fi
  recorded_tests test
  await_job build
}

# Installs tools for later steps while the compiler runs.
install_ahead() {
  if is_ahead clients; then client_tools; fi
  if is_ahead console; then browser; fi
}

# Builds the debug binary once in a run. Another call of Cargo would wait for a job's lock.
debug_binary() {
  [ -n "${has_debug_binary:-}" ] || cargo build
  has_debug_binary=1
}

# Builds the binary and the tests. Cargo has other reasons than features to compile a library again, so this compares the files.
build_once() {
  local again
  time libraries_of build >"$WORK/libraries-of-binary"
  time libraries_of test --workspace --no-run >"$WORK/libraries-of-tests"

  again=$(comm -23 "$WORK/libraries-of-binary" "$WORK/libraries-of-tests")
  [ -z "$again" ] || { printf 'the tests compile these libraries of the binary again:\n%s\n' "$again"; return 1; }
}

# Runs Cargo, and prints the files of the libraries that it has built or reused.
libraries_of() { cargo "$@" --message-format json-render-diagnostics | grep -oE 'build/[^"]+\.(rlib|so)' | sort -u; }

# Runs the other end-to-end tests, and whole Raft clusters on a paused clock.
# Run it after a change of a node or a command.
step_slow() {
  build_slow_tests
  raft_tests

  if is_ahead lint; then start_job ahead when_idle compile_ahead; fi
  # A test waits for its cluster about a third of the time.
  recorded_tests slow --features slow --test e2e -- --test-threads=$(($(nproc) + 1))
}

# Runs `cargo test`, and records the answers for the step conformance: recorded_tests NAME ARGUMENT...
recorded_tests() {
  rm -rf "$WORK/recordings/$1"
  # With a given binary no test calls `cargo build`, which would wait for a job's lock.
  MERIDIAN_TEST_BINARY=$(realpath "$TARGET/debug/meridian") MERIDIAN_RECORDINGS=$(realpath -m "$WORK/recordings/$1") \
    cargo test --workspace "${@:2}"
}

raft_tests() { cargo test --workspace --features kms-control/paused-clock --test raft "$@"; }

# Runs 1,000 seeds of the simulation, and the explorations at their full depth.
# Run it after a change of kms-core.
step_simulations() {
  if is_started simulations; then await_job simulations; else simulations; fi
}

simulations() { MERIDIAN_SEEDS=1000 MERIDIAN_DEPTH=7 cargo test --workspace --test suite -- seeds:: explore::; }

build_slow_tests() {
  debug_binary
  cargo test --workspace --test suite --no-run
  cargo test --workspace --features slow --test e2e --no-run
  raft_tests --no-run
}

# Compiles for later steps, which then find their work done.
compile_ahead() {
  if is_ahead faults; then cargo test --workspace --features slow --test chaos --test power_cut --no-run; fi
  lint_rust
}

# Runs the simulation with MERIDIAN_SEEDS (20000) seeds.
# Run it after a change of kms-core.
step_seeds() { MERIDIAN_SEEDS=${MERIDIAN_SEEDS:-20000} cargo test --workspace --test suite seeds::; }

# Runs each fuzz target for MERIDIAN_FUZZ_SECONDS (600).
# Run it after a change of a parser. Needs a C++ compiler.
step_fuzz() {
  local fuzz corpus name
  fuzz=$(realpath -m "$WORK/fuzz") corpus=$fuzz/corpus
  command -v c++ >/dev/null || { apt-get update -qq && apt-get install -y -qq g++; }
  cargo install --quiet --locked --debug --root "$fuzz" --target-dir "$fuzz/tool" "$CARGO_FUZZ"
  MERIDIAN_FUZZ_CORPUS=$corpus cargo test --workspace --test fuzz_seeds
  cp Cargo.lock tests/fuzz/Cargo.lock
  # Sanitizers need a nightly compiler, and Meridian's crates have no unsafe code. Overflow checks are on.
  local options=(--fuzz-dir tests/fuzz --target-dir "$fuzz/target" --sanitizer none)
  "$fuzz/bin/cargo-fuzz" build "${options[@]}"
  for name in $("$fuzz/bin/cargo-fuzz" list --fuzz-dir tests/fuzz); do
    echo "-- $name"
    "$fuzz/bin/cargo-fuzz" run "${options[@]}" "$name" "$corpus/$name" -- \
      -max_total_time="${MERIDIAN_FUZZ_SECONDS:-600}" -max_len=16384 -timeout=30 -verbosity=0 -print_final_stats=1
  done
}
