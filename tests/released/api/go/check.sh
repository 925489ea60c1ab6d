# shellcheck shell=bash disable=SC2034,SC2154
# Compares the Go SDK with apidiff. Sourced by ../check, which shares its variables.
paths=(sdk/go)

. sdk/go/environment.sh
go build -C "$here" -buildvcs=false -o "$tools/breaks" .

# The program compiles the packages when it loads them. With -trimpath, Go's cache recognises them in any directory.
build() { :; }

compare() { GOFLAGS="-trimpath -buildvcs=false" "$tools/breaks" "$released/sdk/go" "$current/sdk/go"; }

plant_breaks() {
  plant sdk/go/handler.go 's/^(func Busy\(.*)\) error/\1, planted ...int) error/' 'Busy: changed'
  plant sdk/go/message.go 's/^type Filter struct \{/&\nPlanted int/' 'Filter: can be written without field names'
}
