#!/usr/bin/env bash
# Runs an example: ./run.sh [HOST:PORT] [publish_and_read|produce|consume|exactly_once|reminder|account|stubs/PROGRAM] [ARGS]
# ./run.sh --build only installs the dependencies, and generates the stubs for the programs in stubs/.
set -euo pipefail
folder=$(cd "$(dirname "$0")" && pwd)
cd "$folder"

if ! cmp -s requirements.txt .venv/installed; then
    python3 -m venv .venv
    .venv/bin/pip install --quiet --disable-pip-version-check -r requirements.txt
    cp requirements.txt .venv/installed
fi
# Only what is new: examples that run already read the stubs.
if [ ! -d gen ] || [ -n "$(find ../../proto/thalweg/v1 .venv/installed -newer gen)" ]; then
    rm -rf gen && mkdir gen
    .venv/bin/python -m grpc_tools.protoc -I ../../proto --python_out=gen --grpc_python_out=gen ../../proto/thalweg/v1/*.proto
    touch gen
fi
[ "${1:-}" != --build ] || exit 0

endpoint=127.0.0.1:9292
case ${1:-} in *:*) endpoint=$1 && shift ;; esac
program=${1:-publish_and_read}
shift || true
cd "$OLDPWD" # relative paths, such as that of THALWEG_TOKEN_FILE, begin where the caller is
[ -e "$folder/$program.py" ] || program=stubs/$program
case $program in
stubs/*) export PYTHONPATH=$folder/gen ;;
*) export PYTHONPATH=$folder/../../clients/python/src ;;
esac
exec "$folder/.venv/bin/python" "$folder/$program.py" "$endpoint" "$@"
