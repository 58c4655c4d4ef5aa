#!/usr/bin/env bash
# One consumer of each language, all in one group, on a topic of 6 partitions: ./run-all.sh HOST:PORT [LANGUAGE...]
# Each must get partitions, and together they must see every record once. ./run-all.sh --build only builds the examples.
set -euo pipefail
examples=$(dirname "$0")
endpoint=${1:?"usage: run-all.sh HOST:PORT|--build [LANGUAGE...]"}
shift
[ $# -gt 0 ] || set -- python go java node
languages=("$@")
records=3000 # of each language's producer, before and after the group is complete
topic=examples-$$-$RANDOM
group=$topic
patience=60 # seconds

out=$(mktemp -d)
declare -A consumer=()
stop_all() {
    for pid in "${consumer[@]}"; do kill "$pid" 2> /dev/null || true; done
    wait
    rm -rf "$out"
}
trap stop_all EXIT

fail() {
    echo "failed: $1"
    for log in "$out"/*.log; do [ ! -e "$log" ] || sed "s/^/$(basename "$log" .log) says: /" "$log"; done
    exit 1
}

# Waits until the command succeeds.
wait_for() {
    local what=$1 deadline=$((SECONDS + patience))
    shift
    until "$@"; do
        [ $SECONDS -lt $deadline ] || fail "$what, even after $patience s"
        sleep 0.2
    done
}

seen() { cat "$out"/*.records | wc -l; }
saw_all() {
    for language in "${!consumer[@]}"; do
        kill -0 "${consumer[$language]}" 2> /dev/null || fail "the consumer in $language has ended"
    done
    [ "$(seen)" -ge "$(wc -l < "$out/sent")" ]
}

# Writes records with the producer of a language: produce LANGUAGE PREFIX COUNT
produce() {
    "$examples/$1/run.sh" "$endpoint" produce --topic "$topic" --partitions 6 --records "$3" --prefix "$2" > /dev/null ||
        fail "the producer in $1 ended badly"
    seq -f "$2-%.0f" 0 $(($3 - 1)) >> "$out/sent"
}
# Writes to all partitions, and succeeds if each consumer gets some of these records.
probes=0
everyone_has_partitions() {
    produce "${languages[0]}" "probe$((++probes))" 100
    wait_for "they have not seen all records" saw_all
    for language in "${languages[@]}"; do
        grep -q $'\t'"probe$probes-" "$out/$language.records" || return 1
    done
}

declare -A needs=([python]="python3" [go]="go" [java]="javac mvn" [node]="node npm")
for language in "${languages[@]}"; do
    [ -n "${needs[$language]:-}" ] || fail "there is no example in $language"
    for tool in ${needs[$language]}; do
        command -v "$tool" > /dev/null || fail "$tool is missing, which the example in $language needs"
    done
done
for language in "${languages[@]}"; do "$examples/$language/run.sh" --build; done
[ "$endpoint" != --build ] || exit 0

produce_all() {
    for language in "${languages[@]}"; do produce "$language" "$1-$language" $records; done
}
produce_all early
for language in "${languages[@]}"; do
    touch "$out/$language.records" "$out/$language.log"
    "$examples/$language/run.sh" "$endpoint" consume --topic "$topic" --group "$group" > "$out/$language.records" 2> "$out/$language.log" &
    consumer[$language]=$!
done
wait_for "not every consumer has partitions" everyone_has_partitions
produce_all late
wait_for "they have not seen all records" saw_all

# A graceful end, as by Ctrl-C: each commits, leaves and exits with 0.
for language in "${languages[@]}"; do
    kill -TERM "${consumer[$language]}"
    wait "${consumer[$language]}" || fail "the consumer in $language ended badly"
    unset "consumer[$language]"
done

for language in "${languages[@]}"; do
    echo "$language saw $(wc -l < "$out/$language.records") records," \
        "$(grep -c $'\t'late- "$out/$language.records" || true) of them from when the group was complete"
    grep -q $'\t'late- "$out/$language.records" || fail "$language saw none of the late records"
done
cut -f 3 "$out"/*.records | sort > "$out/seen"
sort "$out/sent" | diff - "$out/seen" > "$out/difference" || fail "not every record was seen once: $(head -5 "$out/difference")"
echo "each of $(seen) records was seen once"
