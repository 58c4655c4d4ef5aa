# Commands for developers. `just` lists them.

# The tests of the whole system, on the build that `just long` uses too.
optimised := "cargo test --release -p thalweg-tests --features planted-bugs"

default:
    @just --list

# Run the static checks that fail most often
check:
    .ci/run check

# Fix formatting and simple clippy warnings
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# Generate the Rust code of the protos, and the stubs of the client libraries
protos:
    cargo run -p thalweg-proto-generator
    tools/client-stubs
    console/build.sh

# Build the web console into src/protocols/http/assets (needs Node.js)
console:
    console/build.sh

# Run a cluster with traffic, a lagging group and a stopped broker, and print the link to its console
console-demo *ARGS:
    cargo build
    tools/console-demo {{ARGS}}

# Build the manual as a site with search, and print the path of its first page
site:
    @tools/site

# Run the quick tests, or those whose names contain a filter: `just test queues`
test *ARGS:
    cargo test --workspace --no-fail-fast {{ARGS}}

# Build and run only one crate's tests, also the slow ones: `just unit thalweg-types queue`
unit crate *FILTER:
    cargo test --tests -p thalweg-unit-build -p {{crate}} -- --include-ignored {{FILTER}}

# Run all that CI runs, or some steps: `just gate clippy slow-tests`, `just gate --list`
gate *STEPS:
    .ci/run {{STEPS}}

# Run the remaining tests on a release build, or some steps: `just long planted-bugs`
long *STEPS:
    .ci/long {{STEPS}}

# Build the optimised program of `just long` for a trial, and print its path
build-optimised:
    @tools/build-optimised

# Run all benchmarks against new servers, or those with these names: `just bench tls groups`
bench *ARGS:
    program="${THALWEG_BINARY:-$(tools/build-optimised)}" && THALWEG_BINARY="$program" tools/bench {{ARGS}}

# Run the micro-benchmarks of record batches, the metadata and the log
micro-bench:
    cargo bench -p thalweg-types -p thalweg-metadata -p thalweg-log -- --quick

# Build the container image and try it (needs Docker)
check-image:
    cargo build --profile image --locked
    tools/check-image target/image/thalweg

# Check the dashboards and alerts with a real Prometheus, or only some causes: `just check-monitoring no-worker`
check-monitoring *ARGS:
    program="${THALWEG_BINARY:-$(tools/build-optimised)}" && tools/check-monitoring "$program" {{ARGS}}

# Run the property tests with other random inputs than CI: `just properties 7`
properties seed:
    PROPTEST_RNG_SEED={{seed}} cargo test --workspace --exclude thalweg-tests --lib --tests -- --include-ignored --skip openssl_tests

# Run a fuzz target (needs a nightly toolchain and cargo-fuzz)
fuzz target="batch_check" seconds="60":
    cargo +nightly fuzz run --fuzz-dir tests/fuzz {{target}} -- -max_total_time={{seconds}}

# Run the Python example against a running broker
python:
    examples/python/run.sh

# Run the simulation with faults for this number of minutes, and print the anomalies
soak minutes="30" first_seed="1000":
    THALWEG_SIM_MINUTES={{minutes}} THALWEG_SIM_FIRST_SEED={{first_seed}} {{optimised}} --test simulation -- --include-ignored --nocapture no_seed_shows_an_anomaly

# Repeat one seed of the simulation and show the log of the services: `just replay 14 debug`
replay seed show="info":
    THALWEG_SIM_SEED={{seed}} THALWEG_SIM_SHOW={{show}} {{optimised}} --test simulation -- --include-ignored --nocapture one_run

# Send real log files through the real program: `just logs ~/logs/*.log`
logs +FILES:
    THALWEG_TEST_LOGS="{{FILES}}" {{optimised}} --test cluster -- --include-ignored --nocapture real_logs

# Kill a broker under load, for this number of rounds
kill-rounds rounds="20":
    THALWEG_KILL_ROUNDS={{rounds}} {{optimised}} --test cluster -- --include-ignored --nocapture kill_rounds

# Measure how long partitions have no leader when brokers and controllers are killed or stopped (needs root)
failover rounds="20":
    THALWEG_FAILOVER_ROUNDS={{rounds}} {{optimised}} --test cluster -- --include-ignored --nocapture replicated::failover

# Kill coordinators and brokers while a consumer group reads, for this number of rounds
group-rounds rounds="20":
    THALWEG_GROUP_KILL_ROUNDS={{rounds}} {{optimised}} --test cluster -- --include-ignored --nocapture groups::kills

# Kill servers, and a program that copies records in transactions, this number of times
transaction-kills kills="20":
    examples/python/run.sh --build
    THALWEG_TRANSACTION_KILLS={{kills}} {{optimised}} --test cluster -- --include-ignored --nocapture transactions::kills

# Measure how long readers wait for this number of open transactions after a kill of their coordinator
transaction-takeover transactions="1000":
    THALWEG_OPEN_TRANSACTIONS={{transactions}} {{optimised}} --test cluster -- --include-ignored --nocapture transactions::takeover

# Measure how long a consumer group has no coordinator after a kill, with this number of offsets in its shard
takeover rounds="20" offsets="100000":
    THALWEG_GROUP_KILL_ROUNDS={{rounds}} THALWEG_GROUP_OFFSETS={{offsets}} {{optimised}} --test cluster -- --include-ignored --nocapture groups::takeover

# Measure the creation, memory and failover of many partitions on three brokers
many partitions="10000":
    THALWEG_MANY_PARTITIONS={{partitions}} {{optimised}} --test cluster -- --include-ignored --nocapture many::

# Grow a cluster under uneven load, lose a broker and shrink it, and print how even the load is
scale:
    {{optimised}} --test cluster -- --include-ignored --nocapture scaling::grow_and_shrink

# Restart every process of a cluster under load, one after the other, for this number of rounds
roll rounds="5":
    THALWEG_ROLL_ROUNDS={{rounds}} {{optimised}} --test cluster -- --include-ignored --nocapture rolling::a_rolling_restart

# Upgrade a cluster under load from the last release: `just upgrade-from path/to/old/thalweg`
upgrade-from old:
    THALWEG_OLD_BINARY={{old}} {{optimised}} --test cluster -- --include-ignored --nocapture rolling::a_rolling_upgrade
