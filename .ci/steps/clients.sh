# shellcheck shell=bash
# Steps that use the program with real clients, other tools and a browser.

# Runs the scripts of tests/clients and the shorter ones of tests/acceptance, and records the answers.
# Run it after a change of the AWS API, or of access control. Needs micromamba or grpcurl.
step_clients() {
  rm -rf "$WORK/recordings/clients"
  MERIDIAN_RECORDINGS=$WORK/recordings/clients run_scripts
}

# Runs the long scripts of tests/acceptance: the README, the runbooks, scenarios, drills, the forecast and
# `keys sync`. Takes 11 min.
# Run it after a change of a command, or of a page whose commands are tested. Needs micromamba or grpcurl.
step_acceptance() { run_scripts --long; }

run_scripts() {
  client_tools
  newest_model
  type ip curl jq openssl >/dev/null 2>&1 || { apt-get update -qq && apt-get install -y -qq iproute2 curl jq openssl; }
  type softhsm2-util pkcs11-tool >/dev/null 2>&1 ||
    { apt-get update -qq && apt-get install -y -qq --no-install-recommends softhsm2 opensc; }
  PATH=$PATH:$(realpath -m "$WORK/grpcurl/bin")
  debug_binary
  MERIDIAN_MODEL=$WORK/model \
    MERIDIAN_PROMTOOL=$WORK/prometheus/usr/bin/promtool MERIDIAN_RCLONE=$WORK/rclone/usr/bin/rclone \
    MERIDIAN_HAPROXY=$(realpath "$WORK/haproxy") MERIDIAN_NGINX=$(realpath "$WORK/nginx") \
    python -m run_scripts "$TARGET/debug/meridian" "$@"
}

# Compares the recorded answers with AWS's own API model, and the result with docs/conformance.md.
# Needs the recordings of the steps test, slow and clients.
step_conformance() {
  python_environment
  local part
  for part in test slow clients; do
    [ -d "$WORK/recordings/$part" ] || { echo "nothing is recorded: run the steps test, slow and clients first"; return 1; }
  done
  python -m clients.conformance --model "$WORK/model" page docs/conformance.md "$WORK/recordings" "$@"
}

# Writes docs/conformance.md, which the step conformance compares.
step_page() { step_conformance --write; }

# Tests the console in headless Chromium, and checks the lint and types of its script.
# Run it after a change of kms-console, or of what it shows.
step_console() {
  browser
  local script=crates/kms-console/assets/console.js
  # A node that is not Debian's build finds Debian's modules only with this path.
  NODE_PATH=/usr/share/nodejs /usr/bin/eslint --format unix --no-eslintrc \
    --config crates/kms-console/eslintrc.json "$script"
  /usr/bin/tsc --allowJs --checkJs --noEmit --strict --target es2020 --lib es2020,dom,dom.iterable "$script"
  debug_binary
  if is_ahead restores; then start_job restores restores; fi
  python -m acceptance.console "$TARGET/debug/meridian"
  python -m acceptance.console.demo "$TARGET/debug/meridian"
}

# Writes the pictures of docs/monitoring.md#the-console and of the chaos report.
step_screenshots() {
  browser
  apt-get install -y -qq --no-install-recommends fonts-inter
  step_release
  python -m acceptance.console.screenshots "$TARGET/release/meridian" docs/images
  python -m acceptance.scenarios "$TARGET/release/meridian" --picture docs/images/chaos-report.png
}

# Runs the pages on Terraform, Kubernetes, buckets, Vault, cosign and sops with those tools.
# Run it after a change of those pages, the IAM API or the Kubernetes plugin. Needs micromamba.
step_tools() {
  python_environment
  step_release
  MERIDIAN_PACKAGES_WORK=$WORK/packages python -m tools "$TARGET/release/meridian"
}
