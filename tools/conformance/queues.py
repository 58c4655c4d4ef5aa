"""Scenarios of queues. The first word of a value tells the handler what to do, such as `hold`, `fail` or `reject`."""

import base64
import signal
import tempfile
import time
from itertools import accumulate
from pathlib import Path

from .drivers import Driver, Json, message, text, wait_for
from .groups import NEVER_MS, handled, jobs
from .trial import Trial, expect

LOCK = "share.record.lock.duration.ms"
LIMIT = "share.delivery.count.limit"
PAUSE = "share.retry.backoff.ms"


class Gate:
    """A file for which handlers wait."""

    def __init__(self, trial: Trial) -> None:
        self._path = Path(trial.stack.enter_context(tempfile.TemporaryDirectory())) / "open"

    def job(self, number: int = 0, word: str = "hold") -> str:
        """Returns a value whose handler waits, blocks or snoozes until the gate is open."""
        return f"{word} {self._path} {number}"

    def open(self) -> None:
        """Lets the handlers finish."""
        self._path.touch()


def create(trial: Trial, settings: Json) -> None:
    """Creates the topic with one partition, and the queue. Locks do not expire, unless a worker chooses a duration."""
    trial.create_topic("--partitions 1")
    flags = " ".join(f"--config {name}={value}" for name, value in ({LOCK: NEVER_MS} | settings).items())
    trial.cluster.run(f"queue configure {trial.name} {flags}")


def wait_for_counts(trial: Trial, **expected: int) -> None:
    """Waits until the queue has so many records in these states, and none in the others."""

    def has_counts() -> bool:
        queue = trial.cluster.json(f"queue describe {trial.name}")
        return all(queue[state] == expected.get(state, 0) for state in ("waiting", "locked", "retrying", "dead"))

    wait_for(f"the queue's records are {expected or 'settled'}", has_counts)


def deliveries(*workers: Driver) -> list[tuple[str, int]]:
    """Returns the value and the count of each delivery that has reached a handler, sorted."""
    return sorted((text(event), event["delivery_count"]) for worker in workers for event in worker.events("began"))


def once(values: list[str]) -> list[tuple[str, int]]:
    """Returns the deliveries of values that never fail."""
    return sorted((value, 1) for value in values)


def queue_sharing(trial: Trial) -> None:
    """Workers share one partition. Each reaches its concurrency and stays within it. Each record is accepted once."""
    create(trial, {})
    gate = Gate(trial)
    values = [*map(gate.job, range(8)), *jobs(200, 5)]
    trial.fill(values)
    workers = {1: trial.start("work")} | {count: trial.start("work", concurrency=count) for count in (3, 4)}
    for concurrency, worker in workers.items():
        worker.wait("began", concurrency)
    wait_for_counts(trial, locked=8, waiting=200)
    gate.open()
    wait_for("all records are handled", lambda: len(handled(*workers.values())) >= len(values))
    for concurrency, worker in workers.items():
        running = accumulate({"began": 1, "finished": -1}.get(event["event"], 0) for event in worker.stop().events())
        expect(max(running), concurrency, "the most jobs at the same time")
    expect(deliveries(*workers.values()), once(values), "deliveries")
    wait_for_counts(trial)


def queue_failures(trial: Trial) -> None:
    """A failed record comes again until it is a dead letter. A handler can reject a record, or choose its pause."""
    trial.create_topic("--partitions 1", "-dead")
    create(trial, {LIMIT: 3, PAUSE: 50, "errors.deadletterqueue.topic.name": f"{trial.name}-dead"})
    values, trace_id = [f"retry {NEVER_MS}", "fail", "reject", "retry 0", "good"], "ab" * 16
    trial.produce([message(value, "key") for value in values], trace_id=trace_id)
    worker = trial.start("work", concurrency=2)
    wait_for_counts(trial, retrying=1, dead=2)
    worker.stop()
    expect(deliveries(worker), sorted([*once(values), ("fail", 2), ("fail", 3), ("retry 0", 2)]), "deliveries")
    expect(handled(worker), ["good", "retry 0"], "finished records")
    last = [(text(event), event["delivery_count"]) for event in worker.events("began") if event["is_last_delivery"]]
    expect(last, [("fail", 3)], "last deliveries")
    expect({event["trace_id"] for event in worker.events("began")}, {trace_id}, "the handlers' traces")

    wait_for("there are two dead letters", lambda: len(trial.stored(suffix="-dead")) >= 2)
    letters = {text(event): event for event in trial.start("read", topic=f"{trial.name}-dead").finish().events()}
    for value, count in (("fail", 3), ("reject", 1)):
        headers = {name: base64.b64decode(data).decode() for name, data in letters[value]["headers"]}
        origin = {"topic": trial.name, "partition": 0, "offset": values.index(value), "group": trial.name}
        for name, expected in (origin | {"deliveries": count}).items():
            expect(headers[f"thalweg-dead-letter-{name}"], str(expected), f"the {name} of the dead letter {value}")
        expect("on purpose" in headers["thalweg-dead-letter-error"], True, f"{headers} has the handler's error")


def queue_administration(trial: Trial) -> None:
    """A library configures and describes a queue, and sends its dead records back."""
    create(trial, {PAUSE: 50})
    trial.fill(["reject"])
    worker = trial.start("work")
    worker.wait("began")
    wait_for_counts(trial, dead=1)
    [queue] = trial.start("queue_administration").finish().events("queue")
    expect((queue["settings"], queue["dead"], queue["retried"]), ({LIMIT: "7", PAUSE: "1000"}, 1, 1), "the queue")
    worker.wait("began", 2)
    expect(deliveries(worker.stop()), [("reject", 1)] * 2, "deliveries")


def queue_renewal(trial: Trial) -> None:
    """A job that takes longer than its lock is delivered once. New streams renew the lock, and repeat a settlement."""
    create(trial, {PAUSE: 0})
    gate, proxy, lock_seconds = Gate(trial), trial.proxy(), 5
    trial.fill([gate.job()])
    worker = trial.start("work", proxy.address, concurrency=2, lock_ms=lock_seconds * 1000)
    worker.wait("began")
    proxy.reset()
    time.sleep(lock_seconds * 1.5)
    proxy.silence()
    gate.open()
    worker.wait("finished")
    time.sleep(0.2)
    proxy.reset()
    wait_for_counts(trial)
    expect(deliveries(worker.stop()), once([gate.job()]), "deliveries")


def queue_lost_lock(trial: Trial) -> None:
    """The record of a frozen worker goes to another one. The first worker then learns that, and goes on."""
    create(trial, {PAUSE: 0})
    gate = Gate(trial)
    trial.fill([gate.job()])
    frozen = trial.start("work", lock_ms=1_000)
    frozen.wait("began")
    frozen.child.send_signal(signal.SIGSTOP)
    other = trial.start("work")
    expect(other.wait("began")[0]["delivery_count"], 2, "the count of the second delivery")
    frozen.child.send_signal(signal.SIGCONT)
    if trial.library in ("go", "typescript"):
        expect(frozen.wait("lost")[0]["code"], "LOCK_LOST", "the handler's notice")
    gate.open()
    frozen.wait_until("it logs the lost lock", lambda: "is not locked" in frozen.log())
    other.stop()
    trial.fill(["next"])
    frozen.wait_until("it handles the next record", lambda: "next" in frozen.values())
    frozen.stop()


def queue_stop(trial: Trial) -> None:
    """A worker that stops finishes its running job. It gives back the other records without a count or a wait."""
    create(trial, {PAUSE: NEVER_MS})
    gate, later = Gate(trial), jobs(4, 0)
    trial.fill([gate.job()])
    first = trial.start("work", concurrency=3)
    first.wait("began")
    first.child.send_signal(signal.SIGTERM)
    first.wait("stopping")
    # The worker's remaining credit can still lock two of these records.
    trial.fill(later)
    second = trial.start("work")
    second.wait("finished", len(later))
    gate.open()
    expect((deliveries(first.finish()), first.values()), (once([gate.job()]), [gate.job()]), "the first worker's jobs")
    expect(deliveries(second.stop()), once(later), "the second worker's deliveries")
    wait_for_counts(trial)


def queue_order(trial: Trial) -> None:
    """With order by key, a record waits for the earlier ones with its key, also for a retry. Other keys go on."""
    create(trial, {"share.order.by.key": "true"})
    gate = Gate(trial)
    by_key = {"held": [gate.job(), "after"], "retried": ["retry 100", *jobs(5, 1)], "plain": jobs(10, 5)}
    trial.produce(message(value, key) for key, values in by_key.items() for value in values)
    worker = trial.start("work", concurrency=6)
    worker.wait("finished", 16)
    gate.open()
    worker.wait("finished", 18)
    events = [event for event in worker.stop().events() if "key" in event]
    for key, values in by_key.items():
        found = [(event["event"], text(event)) for event in events if base64.b64decode(event["key"]) == key.encode()]
        failed = [("began", values[0])] if key == "retried" else []
        expect(found, failed + [(kind, value) for value in values for kind in ("began", "finished")], f"key {key}")


def queue_mistakes(trial: Trial) -> None:
    """A worker names a topic that is missing, and waits for it. The id of a consumer group ends a worker."""
    worker = trial.start("work", group=f"{trial.name}-queue")
    worker.wait_until("it names the missing topic", lambda: trial.name in worker.log())
    trial.create_topic()
    trial.fill(["late"])
    worker.wait("finished")
    trial.start("consume").wait("finished")
    error = trial.start("work").error()
    expect((error["code"], error["retriable"]), ("WRONG_GROUP_KIND", False), "the error")
    expect(trial.name in error["message"], True, f"{error} names the group")


def queue_restart(trial: Trial) -> None:
    """The server is killed during two jobs. One ends in the outage, and one after it. Each is delivered once."""
    create(trial, {})
    early, late = Gate(trial), Gate(trial)
    trial.fill([early.job(), late.job()])
    worker = trial.start("work", concurrency=2)
    worker.wait("began", 2)
    server = trial.cluster.servers["dev"]
    trial.together(lambda: server.stop(signal.SIGKILL))
    early.open()
    worker.wait("finished")
    trial.together(server.restart)
    trial.fill(["next"])
    worker.wait("finished", 2)
    late.open()
    wait_for_counts(trial)
    expect(deliveries(worker.stop()), once([early.job(), late.job(), "next"]), "deliveries")
