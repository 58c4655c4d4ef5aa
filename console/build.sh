#!/usr/bin/env bash
# Checks the types of the console, and builds it into src/protocols/http/assets. With --check, fails if the committed files differ.
# With --install, only installs the packages and the stubs.
set -euo pipefail
cd "$(dirname "$0")"

if [ ! -d node_modules ] || [ package-lock.json -nt node_modules ]; then
    npm ci --silent --ignore-scripts
    touch node_modules
fi
# A copy, so that the stubs use the packages of this folder.
rm -rf gen
cp -R ../clients/typescript/src/gen/thalweg/v1 gen
[ "${1:-}" != --install ] || exit 0
npx tsc

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
npx esbuild src/app.tsx src/app.css --bundle --minify --format=esm --target=es2023 --legal-comments=none --log-level=warning --outdir="$out"
cp src/index.html src/icon.svg "$out"
{
    echo "The console contains these libraries."
    printf '\n@bufbuild/protobuf, Copyright Buf Technologies, Inc.\n'
    printf '@connectrpc/connect and @connectrpc/connect-web, Copyright The Connect Authors\n\n'
    cat ../LICENSE
    printf '\nThe varint code of @bufbuild/protobuf\n\n'
    sed -n '/^\/\/ Copyright 2008 Google/,/^\/\/ support library is itself/s#^// *##p' node_modules/@bufbuild/protobuf/dist/esm/wire/varint.js
    printf '\npreact\n\n'
    cat node_modules/preact/LICENSE
} > "$out/licenses.txt"

assets=../src/protocols/http/assets
if [ "${1:-}" != --check ]; then
    mkdir -p $assets
    cp "$out"/* $assets
elif ! diff --recursive --brief "$out" $assets; then
    echo "failed: the files in src/protocols/http/assets are not current; run \`just console\`"
    exit 1
fi
