#!/usr/bin/env bash
# Compiles and runs an example: ./run.sh [HOST:PORT] [produce|consume|stubs/consume] [ARGS]
# ./run.sh --build only compiles, and generates the stubs for the program in stubs/.
set -euo pipefail
folder=$(cd "$(dirname "$0")" && pwd)
cd "$folder"

library=../../clients/typescript
if [ ! -e $library/dist/index.js ] || [ -n "$(find $library/src $library/package-lock.json -newer $library/dist/index.js)" ]; then
    (cd $library && npm run --silent prepare)
fi
if [ ! -d node_modules ] || [ package-lock.json -nt node_modules ]; then
    npm ci --silent --ignore-scripts
    touch node_modules
fi
if [ ! -d gen ] || [ -n "$(find ../../proto/thalweg/v1 node_modules package.json buf.gen.yaml -maxdepth 1 -newer gen)" ]; then
    npm run --silent generate
    touch gen
fi
if [ ! -e dist/consume.js ] || [ -n "$(find ./*.ts -newer dist/consume.js)" ]; then
    npx tsc
fi
[ "${1:-}" != --build ] || exit 0

endpoint=127.0.0.1:9292
case ${1:-} in *:*) endpoint=$1 && shift ;; esac
program=${1:-produce}
shift || true
cd "$OLDPWD" # relative paths, such as that of THALWEG_TOKEN_FILE, begin where the caller is
[ -e "$folder/$program.js" ] || program=dist/$program
exec node "$folder/$program.js" --endpoint "$endpoint" "$@"
