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

# The process id of each function that runs in the background.
declare -A running=()

# Starts a function with this niceness in the background. It is a process group, so that it can be ended.
start() {
    set -m
    (renice -n "$2" "$BASHPID" > /dev/null; "$1") < /dev/null > "target/$1.log" 2>&1 &
    running[$1]=$!
    set +m
}

# Waits for these functions, and prints their output.
finish() {
    local name
    for name in "$@"; do
        wait "${running[$name]}"
        unset "running[$name]"
        cat "target/$name.log"
    done
}

# Ends the functions that still run, and prints the time of each step.
end_all() {
    local name
    for name in "${!running[@]}"; do
        kill -- -"${running[$name]}" 2> /dev/null || true
        cat "target/$name.log"
    done
    printf '\n=== times\n'
    cat "$times"
    printf '%5s s  in all\n' "$SECONDS"
}
trap end_all EXIT

nextest() { "$(scripts/tool cargo-nextest)" nextest run --locked "$@"; }
