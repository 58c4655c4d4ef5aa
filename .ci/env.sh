# shellcheck shell=bash
# The build settings that the gate and daily work share. The scripts in .ci and the justfile load this file.
# In a shell, run `source .ci/env.sh`. Write only one plain assignment on each line, so that `just` can read it.

# A little optimisation saves more time in the tests than it costs in the build (ADR 24). Assertions and
# overflow checks stay on.
export CARGO_PROFILE_DEV_OPT_LEVEL=1
export CARGO_PROFILE_DEV_LTO=off
