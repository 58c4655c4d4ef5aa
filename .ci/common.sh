#!/usr/bin/env bash
# The parts that .ci/run and .ci/long share.
source .ci/steps.sh

# The commit of the release that upgrades and programs are tested with. tests/stored has the data of all releases.
# shellcheck disable=SC2034  # The scripts that load this file use it.
latest_release=a20ef8d2

# More tests run at the same time than there are processors, because many wait.
export RUST_TEST_THREADS=$((2 * $(nproc)))
export NEXTEST_TEST_THREADS=$RUST_TEST_THREADS

# The suites start Python hundreds of times. It must be able to keep compiled modules, whatever the machine's settings are.
export PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$PWD/target/pycache

# Maven ends before the JVM's optimising compiler pays off.
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"

# Runs tests with nextest, and records those that fail.
nextest() {
    local program
    program=$(tools/tool cargo-nextest)
    record_failed_tests "$program" nextest run "$@"
}
