# shellcheck shell=bash
# Steps that run the Rust tests, the simulations and the fuzzer.

readonly CARGO_FUZZ=cargo-fuzz@0.13.2

# Runs `cargo test --workspace`, the command of the README.
# Run it after any change.
step_test() {
  rm -rf "$WORK/recordings/test"
  MERIDIAN_RECORDINGS=$(realpath -m "$WORK/recordings/test") cargo test --workspace
}

# Runs the other end-to-end tests, 1,000 seeds, and the explorations at their full depth.
# Run it after a change of a node or a command.
step_slow() {
  rm -rf "$WORK/recordings/slow"
  cargo test --workspace --features slow --test e2e --no-run
  compile_ahead
  MERIDIAN_RECORDINGS=$(realpath -m "$WORK/recordings/slow") cargo test --workspace --features slow --test e2e
  MERIDIAN_SEEDS=1000 MERIDIAN_DEPTH=7 cargo test --workspace --test suite -- seeds:: explore::
  wait
  trap - EXIT
}

# Compiles for later steps while the tests wait for their clusters. The compiler gets only the processor time that no test
# wants, so the tests keep their timing. Errors show in those steps, which run the same commands.
compile_ahead() {
  # Job control gives the job a process group, so that a failed test ends all its compilers.
  set -m
  (
    chrt --idle --pid 0 "$BASHPID"
    if [[ " ${steps[*]} " =~ \ (release|clients|console|faults|restores)\  ]]; then step_release; fi
    if [[ " ${steps[*]} " == *" lint "* ]]; then lint_rust; fi
  ) </dev/null >"$WORK/ahead.log" 2>&1 &
  set +m
  ahead=$!
  trap 'kill -- "-$ahead" 2>/dev/null || true' EXIT
}

# Runs the simulation with MERIDIAN_SEEDS (20000) seeds.
# Run it after a change of kms-core.
step_seeds() { MERIDIAN_SEEDS=${MERIDIAN_SEEDS:-20000} cargo test --workspace --test suite seeds::; }

# Runs each fuzz target for MERIDIAN_FUZZ_SECONDS (600).
# Run it after a change of a parser. Needs a C++ compiler.
step_fuzz() {
  local fuzz corpus target
  fuzz=$(realpath -m "$WORK/fuzz") corpus=$fuzz/corpus
  command -v c++ >/dev/null || { apt-get update -qq && apt-get install -y -qq g++; }
  cargo install --quiet --locked --debug --root "$fuzz" --target-dir "$fuzz/tool" "$CARGO_FUZZ"
  MERIDIAN_FUZZ_CORPUS=$corpus cargo test --workspace --test fuzz_seeds
  cp Cargo.lock tests/fuzz/Cargo.lock
  # Sanitizers need a nightly compiler, and Meridian's crates have no unsafe code. Overflow checks are on.
  local options=(--fuzz-dir tests/fuzz --target-dir "$fuzz/target" --sanitizer none)
  "$fuzz/bin/cargo-fuzz" build "${options[@]}"
  for target in $("$fuzz/bin/cargo-fuzz" list --fuzz-dir tests/fuzz); do
    echo "-- $target"
    "$fuzz/bin/cargo-fuzz" run "${options[@]}" "$target" "$corpus/$target" -- \
      -max_total_time="${MERIDIAN_FUZZ_SECONDS:-600}" -max_len=16384 -timeout=30 -verbosity=0 -print_final_stats=1
  done
}
