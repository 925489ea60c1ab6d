# shellcheck shell=bash disable=SC2034,SC2154
# Compares the Rust crates with cargo-semver-checks. Sourced by ../check, which shares its variables.
paths=(.)
# It reads rustdoc's JSON, whose format changes. A new release of Rust may need a new version.
version=0.51.0

has_tool() { [[ $(cargo-semver-checks --version 2>/dev/null) == *" $version" ]]; }

has_tool || PATH=$tools/bin:$PATH
if ! has_tool; then
  # Optimising it would take far longer than the comparisons do.
  CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 \
    cargo install --quiet --locked --root "$tools" --target-dir "$work/install" "cargo-semver-checks@$version"
  rm -rf "$work/install"
fi

# Prints the libraries in the release's table of crates, except the benchmarks and those that promise nothing.
stable_crates() {
  local directory crate
  # shellcheck disable=SC2016
  sed -nE '/not a stable API/d; s/^\| `([a-z/]+)\/` \| `(hqueue[a-z-]*)` \|.*/\1 \2/p' "$released/ARCHITECTURE.md" |
    while read -r directory crate; do
      if [ "$directory" != bench ] && [ -f "$released/$directory/src/lib.rs" ]; then echo "$crate"; fi
    done
}

build() {
  mapfile -t crates < <(stable_crates)
  # The trees share a build directory, in which Cargo tells them apart only by the times of their files.
  find "$1" -name '*.rs' -exec touch {} +
  document "$1"
}

# document TREE: writes the JSON of $crates to TREE/api, with the flags that the tool would use.
# The tool would check the dependencies for each crate and tree. Here they always have the same features, and are checked once.
document() {
  rm -rf "$tools/target/doc" "$1/api"
  RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS="-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow" \
    cargo doc --quiet --locked --lib --no-deps --manifest-path "$1/Cargo.toml" --target-dir "$tools/target" \
    -Zfeature-unification --config 'resolver.feature-unification="workspace"' "${crates[@]/#/--package=}"
  mv "$tools/target/doc" "$1/api"
}

compare() {
  local crate file status=0
  python3 "$here/optional_fields.py" {"$released","$current"}/api/hqueue_protocol.json || return
  for crate in "${crates[@]}"; do
    echo "$crate:"
    file=api/${crate//-/_}.json
    # Judging by the version numbers, the tool would allow any break from 0.1 to 0.2.
    cargo-semver-checks semver-checks --release-type minor --baseline-rustdoc "$released/$file" --current-rustdoc "$current/$file" || status=1
  done
  return "$status"
}

# Rustdoc does not check the bodies of functions, so these need no other edits as long as no dependent crate is built.
plant_breaks() {
  plant protocol/src/id.rs 's/^pub struct MessageId \{/&\npub planted: Option<i64>,/' 'field MessageId.planted'
  plant protocol/src/generated/hqueue.rs 's/^pub struct TMessageID \{/&\npub planted: i64,/' 'field TMessageID.planted'
  plant protocol/src/lib.rs 's/^pub (mod duration;)/\1/' 'mod hqueue_protocol::duration'
  crates=(hqueue-protocol)
  document "$current"
}
