# shellcheck shell=bash
# Installs Go if it is missing. To be sourced.
# shellcheck source=scripts/lib/install.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../scripts/lib/install.sh"

need_command go golang-go
# Since 1.21, Go downloads a newer toolchain if go.mod asks for one.
export GOTOOLCHAIN=auto
if ! go list -C "$(dirname "${BASH_SOURCE[0]}")" -m >/dev/null; then
  echo "the Go SDK needs Go 1.27 or newer: https://go.dev/dl" >&2
  exit 1
fi
