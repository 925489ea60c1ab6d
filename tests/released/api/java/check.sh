# shellcheck shell=bash disable=SC2034,SC2154
# Compares the Java SDK and the Flink connector with japicmp. Sourced by ../check, which shares its variables.
paths=(sdk/java/pom.xml sdk/java/src/main sdk/flink/pom.xml sdk/flink/src/main)

. sdk/java/build.sh
# `maven` writes here.
build=$work/maven
pom=$here/pom.xml maven japicmp "$dependency_plugin:build-classpath" -Dmdep.outputFile="$tools/class-path"

# The connector's build includes the SDK.
build() {
  local name=${1##*/}
  pom=$1/sdk/flink/pom.xml maven "$name" -Dmaven.test.skip compile "$dependency_plugin:build-classpath" -Dmdep.outputFile="$1/class-path"
  jar --create --file "$1/api.jar" -C "$build/$name/classes" .
}

compare() {
  java -XX:TieredStopAtLevel=1 -cp "$(cat "$tools/class-path")" japicmp.JApiCmp \
    --only-incompatible --error-on-binary-incompatibility --error-on-source-incompatibility \
    --old "$released/api.jar" --old-classpath "$(cat "$released/class-path")" \
    --new "$current/api.jar" --new-classpath "$(cat "$current/class-path")"
}

plant_breaks() {
  local package=src/main/java/com/etao/hadoop/hbase/queue
  plant sdk/java/$package/Lag.java 's/public (boolean isExact)/\1/' '!.*isExact'
  plant sdk/flink/$package/flink/HQueueSink.java 's/HQueueSink<T> of\(/Sink<T> of(/' '!.*HQueueSink.* of\('
  build "$current"
}
