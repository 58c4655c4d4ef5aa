"""Scenarios of the ways in which a job can end, and of the calls that manage a queue's jobs."""

from .delays import ask
from .drivers import wait_for
from .queues import LIMIT, LOCK, PAUSE, Gate, create, deliveries, once, wait_for_counts
from .trial import Trial, expect

TIMEOUT = "share.job.timeout.ms"


def job_exit(trial: Trial) -> None:
    """The deliveries of a job count although its handler exits or panics, so the job dies."""
    # `process.exit` sends nothing, so its locks must expire.
    create(trial, {LIMIT: 2, PAUSE: 0} | ({LOCK: "3s"} if trial.library == "typescript" else {}))
    trial.fill(["exit"])
    if trial.library in ("go", "rust"):
        workers = [trial.start("work")]
    else:
        workers = [trial.start("work").finish(code=1) for _ in range(2)] + [trial.start("work")]
    wait_for_counts(trial, dead=1)
    trial.fill(["next"])
    workers[-1].wait("finished")
    expect(deliveries(*workers), [("exit", 1), ("exit", 2), ("next", 1)], "deliveries")


def job_blocking(trial: Trial) -> None:
    """A finished job is acknowledged although the next handler blocks its thread or the event loop."""
    create(trial, {})
    first, second = Gate(trial), Gate(trial)
    values = ["quick", first.job(word="block"), second.job(word="block")]
    trial.fill(values)
    worker = trial.start("work", concurrency=3)
    worker.wait("finished")
    wait_for_counts(trial, locked=2)
    first.open()
    wait_for_counts(trial, locked=1)
    second.open()
    wait_for_counts(trial)
    expect(deliveries(worker.stop()), once(values), "deliveries")


def job_timeout(trial: Trial) -> None:
    """The job timeout cancels a handler. If a handler ignores that and succeeds, its late acknowledgement counts."""
    create(trial, {LIMIT: 1, TIMEOUT: "2s"})
    gate = Gate(trial)
    trial.fill(["hang", gate.job(word="block")])
    worker, admin = trial.start("work"), trial.start("commands")
    worker.wait("began", 2)
    wait_for_counts(trial, dead=2)
    reason = ask(admin, "inspect", offset=0)["reason"]
    expect("timed out" in reason, True, f"{reason!r} names the timeout")
    gate.open()
    wait_for_counts(trial, dead=1)
    worker.stop()


def job_stuck(trial: Trial) -> None:
    """A handler that ignores its timeout does not hold up the next job, and a free handler gets its job again."""
    create(trial, {LIMIT: 2, PAUSE: 0, TIMEOUT: "2s"})
    gate = Gate(trial)
    # The Rust SDK cancels a handler unless it blocks its thread. It then counts towards the concurrency.
    stuck, concurrency = (gate.job(word="block"), 3) if trial.library == "rust" else (gate.job(), 1)
    trial.fill([stuck, "next"])
    worker = trial.start("work", concurrency=concurrency)
    worker.wait("finished")
    wait_for_counts(trial, dead=1)
    worker.wait("began", 3)
    gate.open()
    # The late acknowledgement counts, but asyncio has cancelled the handlers.
    wait_for_counts(trial, dead=int(trial.library == "asyncio"))
    expect(deliveries(worker.stop()), [(stuck, 1), (stuck, 2), ("next", 1)], "deliveries")


def job_snooze(trial: Trial) -> None:
    """A snooze does not count as a delivery."""
    create(trial, {LIMIT: 1})
    gate = Gate(trial)
    trial.fill([gate.job(word="snooze")])
    worker = trial.start("work")
    worker.wait("began", 3)
    gate.open()
    worker.wait("finished")
    expect({count for _, count in deliveries(worker.stop())}, {1}, "the counts of the deliveries")
    wait_for_counts(trial)


def queue_pause(trial: Trial) -> None:
    """A paused queue delivers nothing. Its description has the backlog, the totals, and durations as they were set."""
    create(trial, {})
    gate = Gate(trial)
    trial.fill([gate.job(), "retry 0", "reject", "good"])
    worker, admin = trial.start("work"), trial.start("commands")

    def described(*names: str) -> list[object]:
        queue = ask(admin, "describe")
        return [(queue | queue["settings"])[name] for name in names]

    worker.wait("began")
    ask(admin, "pause")
    wait_for("the backlog includes the running job", lambda: described("is_paused", "backlog") == [True, 4])
    gate.open()
    wait_for_counts(trial, waiting=3)
    ask(admin, "configure", settings={PAUSE: "60"}, durations_ms={TIMEOUT: 5_400_000})
    expect(described(PAUSE, TIMEOUT), ["60", "5400000"], "the settings")
    expect(deliveries(worker), once([gate.job()]), "deliveries during the pause")
    ask(admin, "resume")
    wait_for_counts(trial, dead=1)
    expect(described("is_paused", "backlog"), [False, 0], "the queue")
    expect(described("accepted_total", "retried_total", "dead_total", "expired_total"), [3, 1, 1, 0], "the totals")
    admin.finish()

    misspelled = trial.start("commands", group=f"{trial.name}-misspelled")
    misspelled.send([{"command": "pause"}])
    expect(misspelled.error()["code"], "UNKNOWN_GROUP", "the error")


def dead_jobs(trial: Trial) -> None:
    """Single dead jobs can be inspected, retried and discarded. A redrive writes only those that are still dead."""
    trial.create_topic("--partitions 1", "-dead")
    create(trial, {"errors.deadletterqueue.topic.name": f"{trial.name}-dead"})
    values = ["reject retried", "reject discarded", "reject redriven"]
    trial.fill(values)
    worker, admin = trial.start("work", concurrency=3), trial.start("commands")
    worker.wait("began", 3)
    worker.stop()
    wait_for("the letters are written", lambda: trial.cluster.json(f"queue describe {trial.name}")["uncopied"] == 0)
    expect(ask(admin, "dead")["offsets"], [0, 1, 2], "the list")
    dead = ask(admin, "inspect", offset=1)
    expect((dead["text"], dead["reason"]), (values[1], "rejected: on purpose"), "the dead job")
    for offset, command in enumerate(["retry", "discard"]):
        expect([ask(admin, command, offset=offset)["records"] for _ in range(2)], [1, 0], f"two calls of {command}")
    redrives = [ask(admin, "redrive") for _ in range(2)]
    expect([(one["records"], one["refused"]) for one in redrives], [(1, 0), (0, 0)], "two redrives")
    expect(trial.stored(), values, "the records that other readers get")
    wait_for_counts(trial, waiting=2)
