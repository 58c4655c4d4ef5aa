"""Suites with logins."""

import os
import secrets
from pathlib import Path

from servers import Cluster, Secured, dev

from .programs import LIMIT, ROOT, java, jvm, run, tool

# The tests of franz-go that need what Thalweg does not serve.
FRANZ_GO_SKIPS = {
    "TestOAuthAuth": "its tokens have no signature",
    "Test848RegexBrokerResolves": "a pattern never matches an internal topic here",
    "TestOptValuesCoversEveryOption": "it reads the source of franz-go, and calls no broker",
}
# The tests of librdkafka for transactions and for new logins on a connection.
LIBRDKAFKA_TESTS = ["0098", "0103", "0129", "0142"]


def java_settings(server: Secured, file: Path, mechanism: str, user: str = "alice") -> Path:
    """Writes the settings of a Java client that logs in with a password."""
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    jaas = f'org.apache.kafka.common.security.{module} required username="{user}" password="{server.password}";'
    lines = ["security.protocol=SASL_SSL", f"sasl.mechanism={mechanism}", f"sasl.jaas.config={jaas}"]
    file.write_text("\n".join([*lines, "ssl.truststore.type=PEM", f"ssl.truststore.location={server.certs}/ca.crt"]))
    return file


def logins(server: Secured, _: Path) -> None:
    """The Java clients and franz-go log in with each mechanism."""
    arguments = [server.cluster.kafka_bootstrap(), str(server.certs)]
    programs = [[*jvm(jars), str(ROOT / "tests/kafka/Logins.java")] for jars in ("kafka-3-jars", "kafka-jars")]
    for program in [*programs, ["go", "run", "-C", str(ROOT / "tests/kafka/logins"), "."]]:
        run([*program, *arguments], "^5 logins$", PASSWORD=server.password, TOKEN=server.token)


def tools(server: Secured, folder: Path) -> None:
    """Kafka's command-line tools for users, ACLs, quotas and transactions."""
    alice = java_settings(server, folder / "alice", "SCRAM-SHA-512")
    bob = java_settings(server, folder / "bob", "SCRAM-SHA-256", "bob")

    def check(main_class: str, arguments: str, *wanted: str, settings: Path = alice) -> None:
        common = f"--bootstrap-server {server.cluster.kafka_bootstrap()} --command-config {settings}"
        run(java(f"tools.{main_class}", f"{common} {arguments}"), *wanted)

    server.cluster.run("topic create t hidden --partitions 1")
    check("ConfigCommand", f"--alter --user bob --add-config SCRAM-SHA-256=[password={server.password}]", "Completed")
    check("ConfigCommand", "--alter --user bob --add-config producer_byte_rate=1000000", "Completed")
    check("ConfigCommand", "--describe --user bob", "SCRAM-SHA-256=iterations=4096", "producer_byte_rate=1000000")
    check("AclCommand", "--add --allow-principal User:bob --producer --idempotent --topic t --transactional-id x")
    check("AclCommand", "--add --allow-principal User:bob --consumer --topic t --group g")
    check("AclCommand", "--list --topic t", r"principal=User:bob, host=\*, operation=WRITE, permissionType=ALLOW")
    check("TopicCommand", "--list", r"\At\n\Z", settings=bob)
    writes = "--topic t --num-records 100 --record-size 10 --throughput -1 --transactional-id x"
    check("ProducerPerformance", writes, "^100 records sent", settings=bob)
    check("TransactionsCommand", "list", r"^x\s.*CompleteCommit")
    check("TransactionsCommand", "describe --transactional-id x", r"\sCompleteCommit\s")
    check("TransactionsCommand", "describe-producers --topic t --partition 0", r"^\d+\s")
    check("TransactionsCommand", "find-hanging --topic t")
    check("AclCommand", "--remove --force --topic t")
    check("TopicCommand", "--list", r"\A\s*\Z", settings=bob)
    check("ConfigCommand", "--alter --user bob --delete-config SCRAM-SHA-256", "Completed")


def franz_go(cluster: Cluster, folder: Path) -> None:
    """The tests of franz-go's client. Some of them cannot use TLS, and those of SCRAM want a second cluster."""
    command = [tool("franz-go-tests"), f"-test.timeout={LIMIT}s", f"-test.skip=^({'|'.join(FRANZ_GO_SKIPS)})$"]
    file, secret = folder / "secret", secrets.token_hex(16)
    file.write_text(secret)
    with dev(cluster.binary, "--access-control=required", f"--admin-token-file={file}") as second:
        second.run(f"user create alice --scram --password-file {file} --token-file {file}")
        scram = {"KGO_TEST_SCRAM_SEEDS": second.kafka_bootstrap(), "KGO_TEST_SCRAM": f"alice:{secret}"}
        run(command, "^PASS$", KGO_SEEDS=cluster.kafka_bootstrap(), KGO_TEST_RECORDS="50000", **scram)


def librdkafka(server: Secured, folder: Path) -> None:
    """Some tests of librdkafka. Build them with `./configure && make libs && make -C tests build`."""
    source = Path(os.environ["LIBRDKAFKA"])
    lines = [f"bootstrap.servers={server.cluster.kafka_bootstrap()}", "security.protocol=SASL_SSL"]
    lines += [f"ssl.ca.location={server.certs}/ca.crt", "sasl.mechanisms=SCRAM-SHA-512", "sasl.username=alice"]
    (folder / "test.conf").write_text("\n".join([*lines, f"sasl.password={server.password}", ""]))
    libraries = f"{source}/src:{source}/src-cpp"
    for test in LIBRDKAFKA_TESTS:
        settings = {"TESTS": test, "RDKAFKA_TEST_CONF": f"{folder}/test.conf", "LD_LIBRARY_PATH": libraries}
        run(["env", "-C", str(folder), f"{source}/tests/test-runner", "-p1"], "ALL TESTS PASSED", **settings)
