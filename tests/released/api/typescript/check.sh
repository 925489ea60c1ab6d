# shellcheck shell=bash disable=SC2034,SC2154
# Has tsc check that the current declarations of the TypeScript SDK can stand in for the released ones. Sourced by ../check, which shares its variables.
paths=(sdk/typescript/src sdk/typescript/package.json sdk/typescript/tsconfig.json)

# This installs the compiler and Node's types.
sdk/typescript/build
ln -s "$PWD/sdk/typescript/node_modules" "$work/node_modules"
# The scripts use the compiler's JavaScript API, which TypeScript 7 lacks. They have to be next to their own copy.
[ -d "$tools/node_modules/typescript" ] || with_retries npm install --prefix "$tools" --loglevel error --no-audit --no-fund typescript@6.0.3
cp "$here"/*.mjs "$tools"
tsc=$work/node_modules/.bin/tsc

# Only the declarations are needed. The SDK's own build checks the code.
build() { "$tsc" --project "$1/sdk/typescript" --noCheck; }

compare() {
  rm -rf "$work/compared"
  node "$tools/assignments.mjs" "$released/sdk/typescript" "$current/sdk/typescript" "$work/compared" &&
    (cd "$work/compared" && "$tsc" --noEmit --strict --exactOptionalPropertyTypes --skipLibCheck --target es2023 --module preserve --types node ./*.ts)
}

plant_breaks() {
  local source=sdk/typescript/src
  plant $source/index.ts 's/, Reject \}/ }/' "Property 'Reject' does not exist"
  plant $source/client.ts 's/^export interface ClientOptions .*/&\nplanted: string;/' "Property 'planted' is missing"
  plant $source/tasks/task.ts '/^  retryMinMs\?:/d' '"retryMinMs"'
  plant $source/queue.ts 's/^  lag\(subscriber: string/  lag(subscriber: "planted"/' "'string' is not assignable to type '\"planted\"'"
  plant $source/testing/index.ts 's/ start\(options[^)]*\)/ start()/' "BrokerOptions.* is not assignable to type 'never'"
  build "$current"
}
