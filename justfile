# Commands for developers. `just` lists them.

default:
    @just --list

# Run all static checks, as in CI
check:
    cargo fmt --all -- --check
    cargo clippy --workspace --all-targets --locked -- -D warnings
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked
    buf lint
    for released in tests/released/*.binpb; do buf breaking --against "$released" || exit 1; done
    cargo deny check bans licenses sources

# Fix formatting and simple clippy warnings
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

# Generate the Rust code of the protos
protos:
    cargo run -p thalweg-proto-generator

# Run all tests
test:
    cargo test --workspace

# Send real log files through the real program: `just logs ~/logs/*.log`
logs +FILES:
    cargo build --release
    THALWEG_TEST_LOGS="{{FILES}}" THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --release -- real_logs

# Run the micro-benchmarks, then all benchmarks of docs/reference/performance.md against a new broker
bench:
    cargo bench -p thalweg-core -p thalweg-log -- --quick
    cargo build --release
    scripts/bench

# Run the benchmarks of a replicated cluster against three new controllers and three new brokers
bench-cluster *ARGS:
    cargo build --release
    scripts/bench-cluster "" {{ARGS}}

# Run the property tests with other random inputs than CI: `just properties 7`
properties seed:
    PROPTEST_RNG_SEED={{seed}} cargo test --workspace --lib --tests

# Run the simulation with faults for this number of minutes, and print the anomalies
soak minutes="30" first_seed="1000":
    THALWEG_SIM_MINUTES={{minutes}} THALWEG_SIM_FIRST_SEED={{first_seed}} cargo test -p thalweg-tests --release --test simulation -- --exact no_seed_shows_an_anomaly --nocapture

# Repeat one seed of the simulation and show the log of the services: `just replay 14 debug`
replay seed show="info":
    THALWEG_SIM_SEED={{seed}} THALWEG_SIM_SHOW={{show}} cargo test -p thalweg-tests --test simulation -- --exact one_run --nocapture

# Kill a broker under load, for this number of rounds
kill-rounds rounds="20":
    cargo build --release
    THALWEG_KILL_ROUNDS={{rounds}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --release --test cluster -- kill_rounds --nocapture

# Measure how long partitions have no leader when brokers and controllers are killed or stopped
failover rounds="20":
    cargo build --release
    THALWEG_FAILOVER_ROUNDS={{rounds}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- failover --nocapture

# Kill coordinators and brokers while a consumer group reads, for this number of rounds
group-rounds rounds="20":
    cargo build --release
    THALWEG_GROUP_KILL_ROUNDS={{rounds}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- groups::kills --nocapture

# Kill servers, and a program that copies records in transactions, this number of times
transaction-kills kills="20":
    examples/python/run.sh --build
    cargo build --release
    THALWEG_TRANSACTION_KILLS={{kills}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- transactions::kills --nocapture

# Measure how long readers wait for this number of open transactions after a kill of their coordinator
transaction-takeover transactions="1000":
    cargo build --release
    THALWEG_OPEN_TRANSACTIONS={{transactions}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- transactions::takeover --nocapture

# Measure how long a consumer group has no coordinator after a kill, with this number of offsets in its shard
takeover rounds="20" offsets="100000":
    cargo build --release
    THALWEG_GROUP_KILL_ROUNDS={{rounds}} THALWEG_GROUP_OFFSETS={{offsets}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- groups::takeover --nocapture

# Run the benchmarks of consumer groups against new servers
bench-groups *ARGS:
    cargo build --release
    scripts/bench-groups {{ARGS}}

# Measure how log compaction affects a producer
bench-cleaner *ARGS:
    cargo build --release
    scripts/bench-cleaner {{ARGS}}

# Measure the creation, memory and failover of many partitions on three brokers
many partitions="10000":
    cargo build --release
    THALWEG_MANY_PARTITIONS={{partitions}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- many:: --nocapture

# Run a fuzz target (needs a nightly toolchain and cargo-fuzz)
fuzz target="batch_check" seconds="60":
    cargo +nightly fuzz run --fuzz-dir fuzz {{target}} -- -max_total_time={{seconds}}

# Run the Python example against a running broker
python:
    examples/python/run.sh

# Restart every process of a cluster under load, one after the other, for this number of rounds
roll rounds="5":
    cargo build --release
    THALWEG_ROLL_ROUNDS={{rounds}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- rolling::a_rolling_restart --nocapture

# Upgrade a cluster under load from an older version: `just upgrade-from path/to/old/thalweg`
upgrade-from old:
    cargo build --release
    THALWEG_OLD_BINARY={{old}} THALWEG_TEST_BINARY=target/release/thalweg cargo test -p thalweg-tests --test cluster -- rolling::a_rolling_upgrade --nocapture
