"""Scenarios of consumer groups. A handler sleeps if a value begins with `sleep MILLISECONDS`, and fails at `fail`."""

import signal
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

from .drivers import Driver, Failure, Json, text, wait_for
from .trial import Trial, expect

# A member that is killed keeps its partitions for this long.
SESSION_MS = 6_000
# No commit happens by time.
NEVER_MS = 3_600_000


def jobs(count: int, milliseconds: int, padding: int = 0) -> list[str]:
    """Returns different values that each take so long."""
    return [f"sleep {milliseconds} {number:05}" + " " * padding for number in range(count)]


def handled(*members: Driver) -> list[str]:
    """Returns the values that the members have finished, sorted."""
    return sorted(value for member in members for value in member.values())


def transactions(trial: Trial) -> None:
    """Consume, transform and produce in transactions, with kills and broken connections: each record counts once."""
    trial.create_topic("--partitions 3")
    trial.create_topic("--partitions 3", "-out")
    trial.fill(jobs(900, 10))
    proxy = trial.proxy()
    options: Json = {
        "to": f"{trial.name}-out",
        "transactional_id": trial.name,
        "instance_id": "worker",
        "session_timeout_ms": SESSION_MS,
    }
    for _ in range(2):
        worker = trial.start("transform", proxy.address, **options)
        worker.wait("finished", 150)
        worker.kill()
    worker = trial.start("transform", proxy.address, **options)
    for count in (50, 150, 250):
        worker.wait("finished", count)
        proxy.drop_answers()
        time.sleep(0.7)
        proxy.reset()
    expected = sorted(trial.stored("%p:%s"))
    worker.wait_until("all results count", lambda: len(trial.stored(suffix="-out")) >= len(expected))
    worker.stop()
    expect(sorted(trial.stored("%p:%s", "-out")), expected, "results")


def failed_sends(trial: Trial) -> None:
    """A transformation goes on after a retriable error of a send, whoever gets it. Each record counts once."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    token = Path(trial.stack.enter_context(tempfile.TemporaryDirectory())) / "token"
    token.write_text("token")
    proxy = trial.proxy()
    values: list[str] = []

    def start(transactional_id: str, **more: object) -> Driver:
        options: Json = {"to": f"{trial.name}-out", "transactional_id": transactional_id, "delivery_timeout_ms": 2_000}
        worker = trial.start("transform", proxy.address, {"THALWEG_TOKEN_FILE": str(token)}, **options, **more)
        worker.wait_until("it has its id", lambda: transactional_id in trial.cluster.run("transaction list"))
        return worker

    def fail_once(worker: Driver, value: str, repair: Callable[[], object]) -> None:
        earlier = worker.log().count("a transaction has failed")
        values.append(value)
        trial.fill([value])
        worker.wait_until("a transaction has failed", lambda: worker.log().count("a transaction has failed") > earlier)
        repair()
        worker.wait_until("the result counts", lambda: value in trial.stored(suffix="-out"))

    # The first send looks its topic up, which fails while the token is being renewed.
    for value in ("raised", "ignored"):
        worker = start(f"{trial.name}-{value}", ignores_send_errors=value == "ignored")
        # The Rust SDK goes on with the old token. Its sends fail below, for a missing topic.
        if trial.library != "rust":
            token.write_text("")
            fail_once(worker, value, lambda: token.write_text("token"))
        # The broker writes this record, but only the commit learns that the answer is missing.
        proxy.drop_answers_after(f"unanswered after {value}".encode())
        fail_once(worker, f"unanswered after {value}", proxy.reset)
        worker.stop()
    expect(trial.stored(suffix="-out"), values, "results")

    missing = trial.start("transform", group=f"{trial.name}-2", to=f"{trial.name}-missing", transactional_id=trial.name)
    expect(missing.error()["code"], "HANDLER_FAILED", "the error if the topic does not exist")
    if trial.library == "rust":
        options: Json = {"group": f"{trial.name}-3", "to": f"{trial.name}-missing", "ignores_send_errors": True}
        ignoring = trial.start("transform", transactional_id=trial.name, **options)
        expect(ignoring.error()["code"], "UNKNOWN_TOPIC", "the error if the handler ignores the failed send")
        # That transaction has committed no offset.
        options["to"] = f"{trial.name}-out"
        repaired = trial.start("transform", transactional_id=trial.name, **options)
        repaired.wait_until("the results count", lambda: trial.stored(suffix="-out") == values * 2)
        repaired.stop()


def frozen_transaction(trial: Trial) -> None:
    """Two members transform. One freezes in a transaction until it has lost its partitions: each record counts once."""
    trial.create_topic("--partitions 4")
    trial.create_topic("--partitions 4", "-out")
    trial.fill(jobs(600, 20))
    options: Json = {"to": f"{trial.name}-out", "session_timeout_ms": SESSION_MS}
    proxy = trial.proxy()
    first = trial.start("transform", proxy.address, transactional_id=f"{trial.name}-1", **options)
    first.wait("finished", 10)
    second = trial.start("transform", transactional_id=f"{trial.name}-2", **options)
    second.wait("finished", 10)
    first.child.send_signal(signal.SIGSTOP)
    # The broker sends a member's heartbeats for as long as it has its stream.
    proxy.reset()
    wait_for("the frozen member is removed", lambda: len(trial.group()["members"]) == 1)
    time.sleep(1)
    first.child.send_signal(signal.SIGCONT)
    expected = sorted(trial.stored("%p:%s"))
    second.wait_until("all results count", lambda: len(trial.stored(suffix="-out")) >= len(expected))
    for member in (first, second):
        member.stop()
    expect(sorted(trial.stored("%p:%s", "-out")), expected, "results")


def same_ids(trial: Trial) -> None:
    """A second process starts with the ids of one that runs, as in a rolling update: one of the two goes on."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    options: Json = {"to": f"{trial.name}-out", "transactional_id": trial.name}
    values: list[str] = []

    def check_that_it_works(worker: Driver) -> None:
        values.append(f"order {len(values)}")
        trial.fill(values[-1:])
        worker.wait_until("the result counts", lambda: len(trial.stored(suffix="-out")) >= len(values))

    old = trial.start("transform", instance_id="worker", **options)
    check_that_it_works(old)
    expect(trial.start("transform", instance_id="worker", **options).error()["code"], "FENCED_INSTANCE", "the error")
    check_that_it_works(old)
    old.stop()
    new = trial.start("transform", instance_id="worker", **options)
    check_that_it_works(new)
    new.stop()

    # Without instance ids, the group accepts both, and the transactional id decides.
    options["group"] = f"{trial.name}-dynamic"
    trial.cluster.run(f"group reset-offsets {options['group']} --topic {trial.name} --to-latest --execute")
    old = trial.start("transform", **options)
    check_that_it_works(old)
    new = trial.start("transform", **options)
    wait_for("both are members", lambda: len(trial.cluster.json(f"group describe {options['group']}")["members"]) == 2)
    for _ in range(2):
        check_that_it_works(new)
    expect(trial.stored(suffix="-out"), values, "results")


def first_commit(trial: Trial) -> None:
    """A reconnect before the first commit skips nothing."""
    trial.create_topic("--partitions 2")
    proxy = trial.proxy()
    member = trial.start("consume", proxy.address, latest=True, commit_interval_ms=NEVER_MS)

    def has_started() -> bool:
        trial.cluster.run(f"produce {trial.name} --partition 0", "probe\n")
        return bool(member.values())

    member.wait_until("it reads", has_started)
    proxy.refuses = True
    proxy.reset()
    trial.cluster.run(f"produce {trial.name} --partition 1", "while away\n")
    proxy.refuses = False
    member.wait_until("it has the record", lambda: "while away" in member.values())


def slow_jobs(trial: Trial) -> None:
    """Jobs outlast the session timeout, and together the poll limit. A job that hangs goes to another member."""
    trial.create_topic()
    values = jobs(1, SESSION_MS + 1_000) + jobs(8, 800)
    trial.fill(values)
    options: Json = {"job_timeout_ms": 11_000, "session_timeout_ms": SESSION_MS, "commit_interval_ms": NEVER_MS}
    first = trial.start("consume", **options)
    first.wait("began")
    second = trial.start("consume", **options)
    first.wait_until("all jobs are finished", lambda: len(handled(first, second)) >= len(values))
    expect(sorted(second.stop().values("began") + first.stop().values("began")), sorted(values), "begun jobs")

    trial.fill(jobs(1, NEVER_MS))
    trial.start("consume", job_timeout_ms=2_000).wait("began")
    expect(trial.start("consume").wait("began")[0]["offset"], len(values), "the offset of the next member")


def rebalance(trial: Trial) -> None:
    """Members join and leave during jobs: no two jobs of a partition overlap, and no credit is lost."""
    trial.create_topic("--partitions 4 --replication-factor 1")
    # The records are larger than a member's credit.
    values = jobs(500, 60, padding=40_000)
    trial.fill(values)
    members = [trial.start("consume", concurrency=2)]
    members[0].wait("finished", 5)
    members.append(trial.start("consume", concurrency=2))
    members[1].wait("finished", 5)
    members[1].stop()
    members[0].wait_until("all jobs are finished", lambda: len(handled(*members)) >= len(values))
    members[0].stop()
    expect(handled(*members), [value.rstrip() for value in values], "finished jobs")
    times = defaultdict(list)
    for event in (event for member in members for kind in ("began", "finished") for event in member.events(kind)):
        times[event["partition"]].append((event["offset"], event["event"], event["time_ms"]))
    for partition, steps in times.items():
        for before, after in pairwise(sorted(steps)):
            if after[2] < before[2]:
                raise Failure(f"in partition {partition}, {after} came before {before}")


def signals(trial: Trial) -> None:
    """SIGTERM repeats nothing, and SIGKILL loses nothing."""
    trial.create_topic("--partitions 2")
    values = jobs(150, 50)
    trial.fill(values)
    stopped = []
    for is_loop in (True, False):
        member = trial.start("consume", loop=is_loop, concurrency=2, commit_interval_ms=NEVER_MS)
        member.wait("finished", 5)
        expect(sorted(member.stop().values("began")), handled(member), "begun jobs")
        expect(trial.group()["members"], [], "members after a stop")
        stopped.append(member)
    killed = trial.start("consume", session_timeout_ms=SESSION_MS, commit_interval_ms=200)
    killed.wait("finished", 15)
    killed.kill()
    last = trial.start("consume", concurrency=2)
    last.wait_until("all jobs are finished", lambda: set(handled(*stopped, killed, last)) == set(values))
    again = set(handled(killed, last))
    expect(handled(*stopped), [value for value in values if value not in again], "jobs of the stopped members")


def failing_handler(trial: Trial) -> None:
    """A record that fails is never skipped. It is committed only after the dead-letter topic has it."""
    trial.create_topic()
    trial.create_topic(suffix="-dead")
    trial.fill(["first", "fail" + " " * 2_000, "last"])
    member = trial.start("consume")
    expect(member.error()["code"], "HANDLER_FAILED", "the error")
    expect(member.values("began"), ["first", "fail", "fail", "fail"], "attempts")
    member = trial.start("consume", loop=True)
    member.error()
    expect(member.values("began"), ["fail"], "attempts of a loop")
    member = trial.start("consume", dead_letter=f"{trial.name}-missing")
    expect(member.error()["code"], "UNKNOWN_TOPIC", "the error if the dead letter is refused")
    member = trial.start("consume", dead_letter=f"{trial.name}-dead")
    member.wait("finished")
    expect(member.stop().values("began"), ["fail", "fail", "fail", "last"], "attempts with a dead-letter topic")
    [dead] = trial.start("read", topic=f"{trial.name}-dead").finish().events("record")
    origin = {name.removeprefix("thalweg-dead-letter-"): text({"value": value}) for name, value in dead["headers"]}
    found = text(dead), origin["topic"], origin["partition"], origin["offset"], "on purpose" in origin["error"]
    expect(found, ("fail", trial.name, "0", "1", True), "the dead letter")
    expect([one["lag"] for one in trial.group()["partitions"]], [0], "lag")


def broken_stream(trial: Trial) -> None:
    """A member reconnects after a reset and after silence. It does not repeat the job that was running."""
    trial.create_topic()
    proxy = trial.proxy()
    member = trial.start("consume", proxy.address, commit_interval_ms=NEVER_MS)
    values = ["first", *jobs(1, 2_000), "after the reset", "after the silence"]
    trial.fill(values[:2])
    member.wait("began", 2)
    for fault, count in (proxy.reset, 3), (proxy.silence, 4):
        fault()
        trial.fill([values[count - 1]])
        member.wait("finished", count)
    expect(member.stop().values(), values, "finished jobs")


def slow_partition(trial: Trial) -> None:
    """With two handlers, a partition with a slow job and a large backlog does not stop another partition."""
    trial.create_topic("--partitions 2 --replication-factor 1")
    backlog = jobs(1, NEVER_MS) + jobs(200, 0, padding=100_000)
    trial.cluster.run(f"produce {trial.name} --partition 0", "\n".join(backlog))
    member = trial.start("consume", concurrency=2)
    member.wait("began")
    for count in range(1, 4):
        time.sleep(1)
        trial.cluster.run(f"produce {trial.name} --partition 1", "quick\n")
        member.wait("finished", count)
