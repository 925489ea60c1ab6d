# shellcheck shell=bash
# Builds the SDK outside the source tree. To be sourced.
sdk=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
build=${CARGO_TARGET_DIR:-$sdk/../../target}/sdk-java
# shellcheck source=scripts/lib/install.sh
. "$sdk/../../scripts/lib/install.sh"

# maven NAME ARGUMENT...: runs Maven on the SDK, or on $pom, with its output in $build/NAME.
maven() {
  need_command javac default-jdk-headless
  need_command mvn maven
  mkdir -p "$build/$1"
  MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -q -B -ntp -Dstyle.color=never -f "${pom:-$sdk/pom.xml}" -Dout="$(realpath "$build/$1")" "${@:2}"
}

# build_program NAME SOURCE: compiles a program against the packaged jar, unless nothing has changed.
build_program() {
  local dir=$build/$1 sum
  sum=$(find "$sdk/pom.xml" "$sdk/src/main" "$2" -type f -print0 | sort -z | xargs -0 cat | sha256sum)
  [ "$sum" != "$(cat "$dir/stamp" 2>/dev/null)" ] || return 0
  rm -rf "$dir"
  maven "$1" -Dmaven.test.skip package org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies -DincludeGroupIds=org.slf4j
  cp "$dir"/hqueue-sdk-*.jar "$dir/dependency"
  javac -d "$dir/program" -cp "$dir/dependency/*" "$2"
  echo "$sum" >"$dir/stamp"
}

# class_path NAME: what a built program needs.
class_path() { echo "$build/$1/program:$build/$1/dependency/*"; }
