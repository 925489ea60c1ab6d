# shellcheck shell=bash
# Selects a release of Rust other than the default one. To be sourced.

# use_rust VERSION [TARGET]: installs that release with the standard library of TARGET, and makes `cargo` run it.
# It comes from conda-forge if micromamba is installed, which keeps it in the target directory, and otherwise from rustup.
use_rust() {
  local version=$1 host triple prefix
  host=$(rustc --print host-tuple)
  triple=${2:-$host}
  if command -v micromamba >/dev/null; then
    prefix=$(realpath -m "${CARGO_TARGET_DIR:-target}/toolchains/$version-$triple")
    if [ ! -e "$prefix/installed" ]; then
      rm -rf "$prefix"
      # Its dependencies are a second C toolchain.
      micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge --no-deps \
        "rust=$version" "rust-std-$host=$version" "rust-std-$triple=$version" >&2
      touch "$prefix/installed"
    fi
    export PATH=$prefix/bin:$PATH
  elif command -v rustup >/dev/null; then
    rustup toolchain install "$version" --profile minimal --target "$triple" --no-self-update >&2
    export RUSTUP_TOOLCHAIN=$version
  fi
  if [[ $(rustc --version) != "rustc $version"[.\ ]* ]]; then
    echo "this needs Rust $version, or rustup or micromamba to install it" >&2
    return 1
  fi
}

# use_packaging_rust TARGET: the newest release for which conda-forge has the standard libraries of all three packaged platforms.
# It is older than `hqueue-cli` asks for, so that crate cannot use newer features of Rust until this is raised.
use_packaging_rust() { use_rust 1.94.0 "$1"; }
