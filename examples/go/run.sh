#!/usr/bin/env bash
# Compiles and runs an example: ./run.sh [HOST:PORT] [produce|consume|stubs/consume] [ARGS]
# ./run.sh --build only compiles, and generates the stubs for the program in stubs/. Nothing but Go is needed.
set -euo pipefail
folder=$(cd "$(dirname "$0")" && pwd)
cd "$folder"

if [ ! -d gen ] || [ -n "$(find ../../proto/thalweg/v1 tools go.sum -newer gen)" ]; then
    rm -rf gen
    go run ./tools/stubs ../../proto $(cd ../../proto && ls thalweg/v1/*.proto)
    touch gen
fi
go build -o bin/ ./produce ./consume
go build -o bin/stubs/ ./stubs/consume
[ "${1:-}" != --build ] || exit 0

endpoint=127.0.0.1:9292
case ${1:-} in *:*) endpoint=$1 && shift ;; esac
program=${1:-produce}
shift || true
cd "$OLDPWD" # relative paths, such as that of THALWEG_TOKEN_FILE, begin where the caller is
exec "$folder/bin/$program" --endpoint "$endpoint" "$@"
