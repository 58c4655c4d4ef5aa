#!/usr/bin/env bash
# The parts that .ci/run and .ci/long share.

# The commits of the releases that upgrades and programs are tested with, from the first to the latest.
releases=(6632d19 d6024d5 d9270c01)
# shellcheck disable=SC2034  # The scripts that load this file use it.
latest_release=${releases[-1]}

# More tests run at the same time than there are processors, because many wait.
export RUST_TEST_THREADS=$((2 * $(nproc)))
export NEXTEST_TEST_THREADS=$RUST_TEST_THREADS

mkdir -p target
times=$PWD/target/step-times.txt
: > "$times"

# Runs a command as a step with a name, and records its time.
step() {
    local name=$1 began=$SECONDS
    shift
    printf '\n=== %s (after %s s)\n' "$name" "$began"
    "$@"
    printf '%5s s  %s\n' $((SECONDS - began)) "$name" >> "$times"
}

# Prints the time of each step.
print_times() {
    printf '\n=== times\n'
    cat "$times"
    printf '%5s s  in all\n' "$SECONDS"
}

nextest() { "$(scripts/tool cargo-nextest)" nextest run --locked "$@"; }
