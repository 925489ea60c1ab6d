# shellcheck shell=bash
# Installs the SDK and the test tools into $venv, and finds the broker. To be sourced from the repository's root.
. scripts/lib/install.sh

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
venv=$target/sdk-python/venv
HQUEUE_BIN=$(realpath -m "${HQUEUE_BIN:-$target/debug/hqueue}")
export HQUEUE_BIN
[ -x "$HQUEUE_BIN" ] || { echo "there is no broker at $HQUEUE_BIN: build it, or set HQUEUE_BIN" >&2 && exit 1; }

mkdir -p "$target/sdk-python"
(
  flock 9
  wanted=$(pwd && cat sdk/python/requirements-test.txt sdk/python/pyproject.toml)
  [ "$wanted" != "$(cat "$venv/installed" 2>/dev/null)" ] || exit 0
  python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
  python3 -m venv --clear "$venv"
  with_retries "$venv/bin/pip" install --quiet --disable-pip-version-check -r sdk/python/requirements-test.txt --editable sdk/python
  echo "$wanted" >"$venv/installed"
) 9>"$target/sdk-python/lock"
