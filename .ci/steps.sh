#!/usr/bin/env bash
# Runs named steps, continues after failures, and lists them at the end. .ci/test-steps tests this file.
#
# A script declares its steps with `define`, orders them in a function `all_steps`, and calls `main "$@"`.
# Never call these functions in a condition, or before `||` or `&&`. Bash would ignore `set -e` in the steps.

step_names=()
declare -A step_needs=() step_commands=()
# The process id of each background job.
declare -A running=()

# define NAME NEEDS COMMAND...: declares a step. NEEDS names the steps that must pass first.
define() {
    step_names+=("$1")
    step_needs[$1]=$2
    step_commands[$1]=$(printf '%q ' "${@:3}")
}

# Sets `used` to the seconds of CPU time of this shell's children that have ended.
measure() {
    local fields
    read -r -a fields < "/proc/$BASHPID/stat"
    used=$(((fields[15] + fields[16]) / 100))
}

has_passed() { grep --quiet --no-messages --line-regexp passed "$results/$1.result"; }

# Runs a step after those that it needs, and records its result and its times.
run_step() {
    local step=$1 needs need
    read -r -a needs <<< "${step_needs[$step]}"
    run_steps "${needs[@]}"
    for need in "${needs[@]}"; do
        if ! has_passed "$need"; then
            echo "needs $need, which did not pass" > "$results/$step.result"
            return
        fi
    done

    measure
    local began=$SECONDS used_before=$used status
    printf '\n=== %s (after %s s)\n' "$step" "$began"
    echo "did not finish" > "$results/$step.result"
    set +e
    (
        set -e
        eval "${step_commands[$step]}"
    )
    status=$?
    set -e
    if [ "$status" = 0 ]; then
        echo passed > "$results/$step.result"
    else
        echo "failed with status $status" | tee "$results/$step.result"
    fi
    measure
    printf '%5s s %5s s  %s\n' $((SECONDS - began)) $((used - used_before)) "$step" >> "$results/times"
}

# Runs those of these steps that have not run yet.
run_steps() {
    local name
    for name in "$@"; do
        if [ ! -e "$results/$name.result" ]; then
            run_step "$name"
        fi
    done
}

# Runs a test command within a step, and keeps its output for the list of failed tests.
record_failed_tests() { "$@" 2>&1 | tee --append "$results/$step.tests"; }

# Prints the failed tests in a file with the output of Cargo, nextest, the conformance suite or Node.js. The
# line with Cargo's flags also names a test program that has crashed.
failed_tests() {
    sed --regexp-extended --quiet \
        -e 's/\x1b\[[0-9;]*m//g' \
        -e 's/^test (.+) \.\.\. FAILED.*/    \1/p' \
        -e 's/^error: (doc)?test failed, to rerun pass (.+)/    repeat with \2/p' \
        -e 's/^ *(FAIL|FAIL \+ LEAK|TIMEOUT|ABORT|SIG[A-Z]+) \[[^]]*\] (\([^)]*\) )?(.+)/    \3/p' \
        -e 's/^--- (.+ fails with .+)/    \1/p' \
        -e 's/^ *✖ (.+) \([0-9.]+ms\)$/    \1/p' \
        "$1" | awk '!seen[$0]++'
}

# start JOB NICENESS STEP...: runs steps in the background, with their output in target/JOB.log. The job is a
# process group, so that it can be ended. Call `finish` before any other step needs one of these steps.
start() {
    set -m
    (
        renice -n "$2" "$BASHPID" > /dev/null || true
        run_steps "${@:3}"
    ) < /dev/null > "target/$1.log" 2>&1 &
    running[$1]=$!
    set +m
}

# Waits for these background jobs, and prints their output.
finish() {
    local job
    for job in "$@"; do
        wait "${running[$job]}" || echo "the job $job ended early"
        unset "running[$job]"
        cat "target/$job.log"
    done
}

# Prints each step that was due and did not pass, with its failed tests.
list_failures() {
    local name
    for name in "${step_names[@]}"; do
        if [ -e "$results/$name.result" ] && ! has_passed "$name"; then
            echo "$name: $(< "$results/$name.result")"
            [ ! -e "$results/$name.tests" ] || failed_tests "$results/$name.tests"
        fi
    done
}

# Ends the jobs that still run, prints the times and the failures, and sets the exit status.
report() {
    local status=$? job failures
    for job in "${!running[@]}"; do
        kill -- -"${running[$job]}" 2> /dev/null || true
        cat "target/$job.log"
    done
    measure
    printf '%5s s %5s s  in all\n' "$SECONDS" "$used" >> "$results/times"
    printf '\n=== times, and CPU times\n'
    tee target/step-times.txt < "$results/times"
    failures=$(list_failures)
    rm -rf "$results"
    if [ -n "$failures" ] || [ "$status" != 0 ]; then
        printf '\n=== FAILED\n%s\n' "${failures:-the run ended early}"
        exit 1
    fi
    printf '\n=== passed\n'
}

# Lists the steps, runs the named ones, or runs all.
main() {
    local name
    if [ "$*" = --list ]; then
        for name in "${step_names[@]}"; do
            printf '%-20s %s%s\n' "$name" "${step_commands[$name]}" "${step_needs[$name]:+(after ${step_needs[$name]})}"
        done
        return
    fi
    for name in "$@"; do
        if [ -z "$name" ] || [ -z "${step_commands[$name]:-}" ]; then
            echo "no step is named \"$name\"; \`$0 --list\` lists the steps" >&2
            exit 2
        fi
    done

    mkdir -p target
    # Files hold the results, because background jobs cannot set this shell's variables.
    results=$(mktemp -d)
    trap report EXIT
    trap 'exit 1' HUP INT TERM
    if [ $# = 0 ]; then
        all_steps
        # A step runs even if `all_steps` does not name it.
        run_steps "${step_names[@]}"
    else
        run_steps "$@"
    fi
}
