#!/usr/bin/env bash
# The parts that .ci/run and .ci/long share.

# The commits of the releases that upgrades and programs are tested with, from the first to the latest.
releases=(6632d19 d6024d5 d9270c01)
# shellcheck disable=SC2034  # The scripts that load this file use it.
latest_release=${releases[-1]}

# More tests run at the same time than there are processors, because many wait.
export RUST_TEST_THREADS=$((2 * $(nproc)))
export NEXTEST_TEST_THREADS=$RUST_TEST_THREADS

# The suites start Python hundreds of times. It must be able to keep compiled modules, whatever the machine's settings are.
export PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$PWD/target/pycache

mkdir -p target
times=$PWD/target/step-times.txt
: > "$times"

# Sets `used` to the seconds of processor time of this shell's children that have ended.
measure() {
    local fields
    read -r -a fields < "/proc/$BASHPID/stat"
    used=$(((fields[15] + fields[16]) / 100))
}

# Runs a command as a step with a name, and records its time and its processor time.
step() {
    measure
    local name=$1 began=$SECONDS used_before=$used
    shift
    printf '\n=== %s (after %s s)\n' "$name" "$began"
    "$@"
    measure
    printf '%5s s %5s s  %s\n' $((SECONDS - began)) $((used - used_before)) "$name" >> "$times"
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
    printf '\n=== times, and processor times\n'
    cat "$times"
    measure
    printf '%5s s %5s s  in all\n' "$SECONDS" "$used"
}
trap end_all EXIT

nextest() { "$(scripts/tool cargo-nextest)" nextest run --locked "$@"; }
