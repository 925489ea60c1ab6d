# shellcheck shell=bash
# What the scenarios with a Python driver need. To be sourced from the repository's root.
. scripts/lib/install.sh

cache=$(realpath -m "${HQUEUE_BENCH_CACHE:-target/bench-peers}")

# need_broker: exports HQUEUE_BIN, which is the build of the packages unless it is set.
need_broker() {
  if [ -z "${HQUEUE_BIN:-}" ]; then
    cargo build --quiet --locked --profile dist -p hqueue-cli
    HQUEUE_BIN=${CARGO_TARGET_DIR:-target}/dist/hqueue
  fi
  HQUEUE_BIN=$(realpath -m "$HQUEUE_BIN")
  export HQUEUE_BIN
  [ -x "$HQUEUE_BIN" ] || { echo "there is no broker at $HQUEUE_BIN" >&2 && exit 1; }
}

# need_python SCENARIO: installs the scenario's requirements.txt into $cache/SCENARIO/venv, and lets Python find this checkout's SDK.
need_python() {
  local venv=$cache/$1/venv
  local requirements=bench/$1/requirements.txt
  export PYTHONPATH=$PWD/sdk/python/src
  export PYTHONPYCACHEPREFIX=$cache/$1/bytecode
  cmp -s "$requirements" "$venv/installed" && return
  python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
  python3 -m venv --clear "$venv"
  with_retries "$venv/bin/pip" install --quiet --disable-pip-version-check -r "$requirements"
  cp "$requirements" "$venv/installed"
}
