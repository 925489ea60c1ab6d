# shellcheck shell=bash disable=SC2034,SC2154
# Compares the Python SDK with Griffe. Sourced by ../check, which shares its variables.
paths=(sdk/python/src)

if ! cmp -s "$here/requirements.txt" "$tools/requirements.txt"; then
  make_venv "$tools/venv" -r "$here/requirements.txt"
  cp "$here/requirements.txt" "$tools"
fi

# Griffe reads the sources.
build() { :; }

compare() { "$tools/venv/bin/python" "$here/breaks.py" "$released/sdk/python/src" "$current/sdk/python/src"; }

plant_breaks() {
  local package=sdk/python/src/hqueue_sdk
  plant $package/_blocking.py 's/def ensure_queue\(/def planted(/' 'ensure_queue.*removed'
  plant $package/tasks/_tasks.py 's/def stop\(self/&, planted: int/' 'stop\(planted\).*added as required'
}
