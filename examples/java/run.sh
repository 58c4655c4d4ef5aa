#!/usr/bin/env bash
# Generates the stubs from proto/, compiles and runs an example: ./run.sh [HOST:PORT] [PROGRAM] [--NAME VALUE]...
# PROGRAM is produce, consume, work, use_schema or exactly_once. Each flag becomes a system property.
# ./run.sh --build generates and compiles only. Needs JDK 25 and Maven 3.10, or newer.
set -euo pipefail
folder=$(cd "$(dirname "$0")" && pwd)
cd "$folder"

if [ ! -e target/built ] || [ -n "$(find ../../proto/thalweg/v1 src pom.xml -newer target/built)" ]; then
    MAVEN_OPTS="-Djansi.mode=strip ${MAVEN_OPTS:-}" mvn --batch-mode --quiet -Dstyle.color=never process-classes
    touch target/built
fi
[ "${1:-}" != --build ] || exit 0

case ${1:-} in *:*) export THALWEG_BOOTSTRAP=$1 && shift ;; esac
program=${1:-produce}
[ "$program" != exactly_once ] || program=ExactlyOnce
[ "$program" != use_schema ] || program=UseSchema
shift || true
properties=()
while [ $# -gt 0 ]; do
    [[ $1 == --* && $# -gt 1 ]] || { echo "flags are pairs of --NAME VALUE, not $1" >&2 && exit 2; }
    properties+=("-D${1#--}=$2")
    shift 2
done
cd "$OLDPWD" # relative paths, such as that of THALWEG_TOKEN_FILE, begin where the caller is
# Netty loads a native library. The quick compiler alone shortens the start.
exec java --enable-native-access=ALL-UNNAMED -XX:TieredStopAtLevel=1 -cp "$folder/target/classes:$folder/target/lib/*" \
    "${properties[@]}" "${program^}"
