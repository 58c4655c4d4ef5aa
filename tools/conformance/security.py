"""Scenarios of TLS, tokens and access control."""

import tempfile
from pathlib import Path

from .drivers import message, text
from .proxies import FaultProxy
from .trial import Trial, expect

TRACE_ID = "0af7651916cd43dd8448eb211c80319c"


def log_in(trial: Trial, rights: str) -> Path:
    """Gives the trial's user rights on its topic and group. Returns a file with the user's token."""
    trial.cluster.run(f"acl add {trial.name} {rights} {trial.name}*")
    trial.cluster.run(f"acl add {trial.name} read group:{trial.name}")
    file = Path(trial.stack.enter_context(tempfile.TemporaryDirectory())) / "token"
    # Windows PowerShell saves text in this way.
    file.write_text(trial.cluster.run(f"token create {trial.name}"), encoding="utf-16", newline="\r\n")
    return file


def named_errors(trial: Trial) -> None:
    """An unknown topic, a missing right and a missing token are named."""
    trial.create_topic()
    variables = {"THALWEG_TOKEN_FILE": str(log_in(trial, "read"))}
    missing = f"{trial.name}-missing"

    def refusal(job: str, topic: str, variables: dict[str, str]) -> tuple[str, bool, bool]:
        driver = trial.start(job, variables=variables, topic=topic, bulk=True)
        if job == "produce":
            driver.send([message("value")])
        error = driver.error()
        return error["code"], error["retriable"], topic in error["message"]

    for job in ("produce", "read"):
        expect(refusal(job, missing, variables), ("UNKNOWN_TOPIC", True, True), f"{job} with an unknown topic")
    expect(refusal("produce", trial.name, variables), ("PERMISSION_DENIED", False, True), "produce without the right")
    expect(refusal("consume", "secret", variables), ("PERMISSION_DENIED", False, True), "consume without the right")
    expect(refusal("work", "secret", variables), ("PERMISSION_DENIED", False, True), "work without the right")
    expect(refusal("consume", trial.name, {})[:2], ("UNAUTHENTICATED", False), "consume without a token")
    member = trial.start("consume", variables=variables, topic=missing)
    member.wait_until("it names the missing topic", lambda: missing in member.log())
    trial.create_topic(suffix="-missing")
    trial.cluster.run(f"produce {missing}", "late\n")
    member.wait("finished")


def credentials(trial: Trial) -> None:
    """TLS works, a renewed token is used, and a handler continues the producer's trace."""
    trial.create_topic()
    file = log_in(trial, "read,write")
    variables = {"THALWEG_TOKEN_FILE": str(file)}
    producer = trial.start("produce", variables=variables, trace_id=TRACE_ID)
    consumer = trial.start("consume", variables=variables)
    producer.send([message("old token")])
    [record] = consumer.wait("finished")
    parent = text({"value": dict(record["headers"])["traceparent"]})
    expect(
        (parent[:35], record["trace_id"]), (f"00-{TRACE_ID}", TRACE_ID), "the trace of the header and of the handler"
    )

    [old] = trial.cluster.json(f"token list {trial.name}")
    renewed = file.with_name("renewed")
    renewed.write_text(trial.cluster.run(f"token create {trial.name}"))
    renewed.replace(file)
    trial.cluster.run(f"token delete {old['id']}")
    producer.send([message("new token")])
    expect(producer.finish().events("failed"), [], "failures")
    consumer.wait("finished", 2)
    expect(consumer.stop().values(), ["old token", "new token"], "handled records")


def plaintext_credentials(trial: Trial) -> None:
    """Without TLS, a client has a token only if all its addresses are loopback, or if it is told to accept that."""
    trial.create_topic()
    with tempfile.NamedTemporaryFile("w") as token:
        print("secret", file=token, flush=True)
        variables, allow = {"THALWEG_TOKEN_FILE": token.name}, "THALWEG_ALLOW_PLAINTEXT_CREDENTIALS"
        trial.start("read", trial.stage.address.replace("127.0.0.1", "localhost"), variables).finish()
        # The first address works, so no client connects to the second one.
        addresses = f"{trial.stage.address},broker.invalid:9292"
        refused = trial.start("read", addresses, variables).finish(code=1)
        expect(allow in f"{refused.events()} {refused.log()}", True, "the error names the remedy")
        trial.start("read", addresses, variables | {allow: "true"}).finish()
        trial.start("read", addresses).finish()


def ip_address(trial: Trial) -> None:
    """TLS works with an IP address that the certificate has, and not with another one."""
    trial.create_topic()
    with tempfile.NamedTemporaryFile("w") as token:
        trial.cluster.run(f"acl add {trial.name} read {trial.name}")
        print(trial.cluster.run(f"token create {trial.name}"), file=token, flush=True)
        variables, address = {"THALWEG_TOKEN_FILE": token.name}, trial.stage.address.replace("localhost", "127.0.0.1")
        # Node.js warns if the address is sent as the server's name.
        expect(trial.start("read", address, variables).finish().log(), "", "the log")
        other = trial.stack.enter_context(FaultProxy(address, "127.0.0.2"))
        expect(trial.start("read", other.address, variables, timeout_ms=2_000).error()["retriable"], True, "the error")
