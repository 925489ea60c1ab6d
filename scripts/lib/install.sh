# Installs Debian, Python and npm packages that are missing. To be sourced.

# need_command COMMAND PACKAGE...: installs the packages unless the command is there.
need_command() {
  command -v "$1" >/dev/null && return
  install_packages "${@:2}"
}

# need_file FILE PACKAGE...: installs the packages unless the file is there.
need_file() {
  [ -e "$1" ] && return
  install_packages "${@:2}"
}

# need_packages PACKAGE...: installs those that are missing, all at once, which takes a fraction of one by one.
need_packages() {
  local package missing=()
  for package; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
  done
  [ "${#missing[@]}" = 0 ] || install_packages "${missing[@]}"
}

# with_retries COMMAND...: runs a program that downloads, up to three times. One lost connection must not fail an hour of tests.
with_retries() {
  local attempt
  for attempt in 1 2; do
    "$@" && return
    echo "attempt $attempt failed, so trying again: $*" >&2
    sleep "$attempt"
  done
  "$@"
}

# need_node_modules DIRECTORY: installs the npm packages in its lock file, unless they are up to date.
need_node_modules() {
  need_command npm npm
  cmp -s "$1/package-lock.json" "$1/node_modules/.installed" && return
  with_retries npm ci --prefix "$1" --loglevel error --ignore-scripts --no-audit --no-fund
  cp "$1/package-lock.json" "$1/node_modules/.installed"
}

# make_venv DIRECTORY PIP-ARGUMENT...: creates a virtual environment anew, and installs into it.
# It gets no pip of its own, because that takes longer to install than most requirements.
make_venv() {
  python3 -m pip --version >/dev/null 2>&1 || install_packages python3-pip
  python3 -m venv --clear --without-pip "$1"
  with_retries python3 -m pip --python "$1/bin/python" install --quiet --disable-pip-version-check --no-compile "${@:2}"
}

# install_packages PACKAGE...: one process at a time; fetches the lists of packages only if these do not do.
install_packages() {
  local as_root=()
  [ "$(id -u)" = 0 ] || as_root=(sudo)
  (
    flock 8
    export DEBIAN_FRONTEND=noninteractive
    install=(apt-get install -y -qq -o DPkg::Lock::Timeout=300 "$@")
    "${as_root[@]}" "${install[@]}" >/dev/null 2>&1 && exit
    with_retries "${as_root[@]}" apt-get update -qq
    with_retries "${as_root[@]}" "${install[@]}" >/dev/null
  ) 8>"${TMPDIR:-/tmp}/hqueue-install.$(id -u).lock"
}
