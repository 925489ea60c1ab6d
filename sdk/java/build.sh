# shellcheck shell=bash
# Builds the SDK outside the source tree. To be sourced.
sdk=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
build=${CARGO_TARGET_DIR:-$sdk/../../target}/sdk-java
dependency_plugin=org.apache.maven.plugins:maven-dependency-plugin:3.11.0
# shellcheck source=scripts/lib/install.sh
. "$sdk/../../scripts/lib/install.sh"

# maven NAME ARGUMENT...: runs Maven on the SDK, or on $pom, with its output in $build/NAME.
maven() {
  need_command javac default-jdk-headless
  need_command mvn maven
  mkdir -p "$build/$1"
  # Resumable downloads have a fixed temporary name, on which concurrent builds would collide.
  MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -q -B -ntp -Dstyle.color=never -Daether.connector.resumeDownloads=false \
    -f "${pom:-$sdk/pom.xml}" -Dout="$(realpath "$build/$1")" "${@:2}"
}

# maven_tests NAME REPORTS ARGUMENT...: runs Maven, and prints the slowest tests from the reports in $build/NAME/REPORTS.
maven_tests() {
  local reports=$build/$1/$2 status=0
  rm -rf "$reports"
  maven "$1" "${@:3}" || status=$?
  echo "slowest tests:"
  sed -nE 's/.*<testcase name="([^"(]*)[^"]*" classname="[^"]*\.([^".]*)" time="([0-9.]*)".*/\3 s \2.\1/p' "$reports"/TEST-*.xml | sort -rn | sed -n 1,10p
  return "$status"
}

# build_once NAME FUNCTION INPUT...: calls FUNCTION NAME INPUT... to fill $build/NAME, unless the SDK and the inputs are unchanged.
# Concurrent callers wait for the first.
build_once() {
  mkdir -p "$build"
  (
    flock 9
    sum=$(find "$sdk/pom.xml" "$sdk/src/main" "${@:3}" -type f -print0 | sort -z | xargs -0 cat | sha256sum)
    [ "$sum" != "$(cat "$build/$1/stamp" 2>/dev/null)" ] || exit 0
    rm -rf "${build:?}/$1"
    "$2" "$1" "${@:3}"
    echo "$sum" >"$build/$1/stamp"
  ) 9>"$build/$1.lock"
}

compile_program() {
  maven "$1" -Dmaven.test.skip package "$dependency_plugin:copy-dependencies" -DincludeGroupIds=org.slf4j
  cp "$build/$1"/hqueue-sdk-*.jar "$build/$1/dependency"
  javac -d "$build/$1/program" -cp "$build/$1/dependency/*" "${@:2}"
}

# build_program NAME SOURCE...: compiles a program against the packaged jar.
build_program() { build_once "$1" compile_program "${@:2}"; }

compile_connector() {
  pom=$2 maven "$1" -DskipTests package "$dependency_plugin:build-classpath" -Dmdep.outputFile="$(realpath -m "$build/$1/jars")"
}

# build_connector: builds the Flink connector's jar and tests in $build/flink, where the file `jars` has the class path of a Flink.
build_connector() { build_once flink compile_connector "$sdk/../flink/pom.xml" "$sdk/../flink/src"; }

# class_path NAME: what a built program needs.
class_path() { echo "$build/$1/program:$build/$1/dependency/*"; }
