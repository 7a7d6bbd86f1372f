# shellcheck shell=bash
# Steps that check the sources, the libraries and the pages without running the program.

# Checks the format of the Rust code.
# Run it before a commit.
step_format() {
  cargo fmt --all --check
  rustfmt --check --edition 2024 tests/fuzz/fuzz_targets/*.rs
}

# Checks that `cargo build` and `cargo test --workspace` share their libraries, and that no feature or
# crate for tests reaches the binary. Compiles nothing.
# Run it after a change of a Cargo.toml or of Cargo.lock.
step_features() { python3 .ci/features.py; }

# Runs Clippy, shellcheck, ruff and mypy, and builds the crates' documentation.
# Run it before a commit.
step_lint() {
  command -v shellcheck >/dev/null || { apt-get update -qq && apt-get install -y -qq shellcheck; }
  shellcheck .ci/{run,portable} .ci/*.sh .ci/steps/*.sh examples/container/app.sh deploy/{libraries,release,wheel} \
    deploy/debian/{build,postinst,prerm,postrm} deploy/compose/{env,meridian,mirror-setup,operator,setup} \
    deploy/helm/meridian/files/copy-to-bucket tests/kubelet/one-node-kubernetes
  await_job ahead
  lint_rust
  python_environment
  "$WORK/venv/bin/ruff" check --no-cache .ci deploy examples tests
  "$WORK/venv/bin/ruff" format --no-cache --check .ci deploy examples tests
  # boto3 has no type information.
  "$WORK/venv/bin/mypy" --strict --disable-error-code import-untyped --cache-dir "$WORK/mypy" .ci/*.py deploy examples
}

lint_rust() {
  cargo clippy --workspace --all-targets --all-features -- -D warnings
  RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps
}

# Checks the libraries' licences, sources, bans and advisories.
# Run it after a change of Cargo.lock.
step_dependencies() {
  python_environment
  "$WORK/venv/bin/cargo-deny" --all-features check bans licenses sources
  step_advisories
  python -m packages.advisories
}

# Checks the libraries against RustSec's database. The step dependencies includes this.
# The database is a Git repository. Only a machine outside GitHub may be without access to it.
step_advisories() {
  python_environment
  if timeout 120 "$WORK/venv/bin/cargo-deny" fetch db >"$WORK/advisories.log" 2>&1; then
    cargo fetch --locked --quiet
    "$WORK/venv/bin/cargo-deny" --all-features --offline check advisories
  else
    echo "advisories NOT checked: the RustSec database cannot be fetched here ($(head -c 200 "$WORK/advisories.log"))"
    [ -z "${GITHUB_ACTIONS:-}" ]
  fi
}

# Builds the manual as a site, follows its links, and checks the workflow.
# Run it after a change of a page or the workflow. Needs micromamba.
step_manual() {
  python_environment
  MERIDIAN_PACKAGES_WORK=$WORK/packages python -m packages.manual
}

# Checks that the program compiles for macOS on arm64. Takes 8 min the first time.
# Run it after a change of a system call or a dependency. Needs rustup.
step_macos() {
  local tools
  tools=$(realpath -m "$WORK/macos")
  if [ ! -x "$tools/zig/bin/cargo-zigbuild" ]; then
    rm -rf "$tools"
    python3 -m venv "$tools/zig"
    "$tools/zig/bin/pip" install --quiet --disable-pip-version-check ziglang==0.17.1 cargo-zigbuild==0.24.1
  fi
  rustup target add aarch64-apple-darwin
  # Zig compiles the libraries' C code, because it has the headers of macOS. Nothing is linked or run.
  PATH=$tools/zig/bin:$PATH CARGO_TARGET_DIR=$tools/target \
    cargo-zigbuild check --locked --target aarch64-apple-darwin
}
