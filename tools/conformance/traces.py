"""Scenarios of the spans that the libraries make for OpenTelemetry."""

from .drivers import Json, encode, message, otel_sdk, text
from .groups import NEVER_MS
from .queues import LIMIT, Gate, create
from .trial import Trial, expect

SENDER = "cd" * 8
TRACEPARENT = f"00-{'ab' * 16}-{SENDER}-01"


def spans(trial: Trial) -> None:
    """With OpenTelemetry, sending and handling have spans of one trace. The span of a list links to its records."""
    trial.create_topic()
    variables = otel_sdk(trial.library)
    sent = trial.produce([message("first"), message("reject")], spans=True, variables=variables).events("span")
    sent.sort(key=lambda span: span["attributes"]["thalweg.offset"])
    member = trial.start("consume", spans=True, variables=variables)
    member.error()
    common = {"messaging.system": "thalweg", "messaging.destination.name": trial.name}
    host, _, port = trial.stage.address.rpartition(":")
    server: Json = {"server.address": host, "server.port": int(port)}
    expect(len(member.events("span")), 2, "spans of the handler")
    for offset, (send, process) in enumerate(zip(sent, member.events("span"), strict=True)):
        for span, operation, kind in (send, "send", "producer"), (process, "process", "consumer"):
            expect((span["name"], span["kind"]), (f"{operation} {trial.name}", kind), "the span")
            own = {"messaging.operation.type": operation, "messaging.destination.partition.id": "0"}
            expect(
                span["attributes"] | common | server | own | {"thalweg.offset": offset},
                span["attributes"],
                "attributes",
            )
        expect(
            (process["parent"], "error.type" in process["attributes"]), (send["id"], offset == 1), "the handler's span"
        )
    options: Json = {"group": f"{trial.name}-2", "batch_records": 2, "batch_wait_ms": NEVER_MS}
    member = trial.start("consume", spans=True, variables=variables, **options)
    member.error()
    [span] = member.events("span")
    found = span["links"], span["attributes"]["messaging.batch.message_count"]
    expect(found, ([one["id"] for one in sent], 2), "the span of a list")


def job_spans(trial: Trial) -> None:
    """A send links to the context that its record has. A job continues that trace, or after a long wait links to it."""
    create(trial, {LIMIT: 1})
    variables = otel_sdk(trial.library)
    headers = [["traceparent", encode(TRACEPARENT)]]
    messages = [
        message("fail", headers=headers),
        message("old", headers=headers, timestamp_ms=10**12),
        message("redriven", headers=[*headers, ["thalweg-redrive-group", encode(trial.name)]]),
    ]
    sent = trial.produce(messages, spans=True, variables=variables).events("span")
    expect([span["links"] for span in sent], [[SENDER]] * 3, "the links of the sends")
    snoozing = Gate(trial).job(word="snooze")
    trial.cluster.run(f"produce {trial.name} --delay 10ms -H traceparent={TRACEPARENT}", f"{snoozing}\n")

    worker = trial.start("work", spans=True, variables=variables)
    worker.wait("span", 4)
    handled = worker.stop().events("span")[:4]
    expect([span["attributes"]["thalweg.offset"] for span in handled], [0, 1, 2, 3], "the offsets")
    expect([span["links"] for span in handled], [[SENDER]] * 4, "the links of the jobs")
    expect([span.get("parent") == SENDER for span in handled], [True, False, False, False], "the sender's children")
    expect(["error.type" in span["attributes"] for span in handled], [True, False, False, False], "the failures")
    expect({span["attributes"]["thalweg.delivery_count"] for span in handled}, {1}, "the counts of the deliveries")


def baggage(trial: Trial) -> None:
    """The configured propagators carry baggage to the handler: with and without spans, and also after a long wait."""
    create(trial, {})
    messages = [
        message("new"),
        message("old", timestamp_ms=10**12),
        message("own trace", headers=[["traceparent", encode(TRACEPARENT)]]),
        message("own baggage", headers=[["baggage", encode("tenant=own")]]),
    ]
    trial.produce(messages, baggage=True, tenant="small")
    trial.cluster.run(f"produce {trial.name}", "none\n")
    expected = {"new": "small", "old": "small", "own trace": "small", "own baggage": "own", "none": None}
    with_spans: Json = {"spans": True, "variables": otel_sdk(trial.library)}
    ways: list[tuple[str, Json]] = [("work", {}), ("consume", {})]
    # The driver of the Rust SDK always makes spans.
    if trial.library != "rust":
        ways += [("work", with_spans), ("consume", with_spans)]
    for number, (job, options) in enumerate(ways):
        driver = trial.start(job, baggage=True, group=f"{trial.name}-{number}", **options)
        tenants = {text(event): event.get("tenant") or None for event in driver.wait("finished", len(expected))}
        driver.stop()
        expect(tenants, expected, f"the baggage in the job {job} with {list(options)}")
