"""Scenarios of what an application controls: batches, commits, seeks, retries, administration and tests."""

import socket
import time
from itertools import pairwise

from .drivers import Driver, Failure, Json, text, wait_for
from .groups import NEVER_MS, SESSION_MS
from .trial import Trial, expect


def lag(trial: Trial) -> int:
    """Returns the records that the trial's group has not committed."""
    return len(trial.stored()) - sum(int(one["current_offset"] or 0) for one in trial.group()["partitions"])


def sizes(member: Driver) -> list[int]:
    """Returns the size of each list that the member has inserted."""
    return [event["size"] for event in member.events("inserted")]


def batches(trial: Trial) -> None:
    """A list has records of several partitions, up to its size. A shorter one comes after the wait."""
    trial.create_topic("--partitions 3")
    values = [f"{number:02}" for number in range(25)]
    trial.fill(values)
    member = trial.start("consume", batch_records=20, batch_wait_ms=NEVER_MS)
    member.wait("inserted")
    expect(sizes(member.stop()), [20], "full lists")
    expect(lag(trial), 5, "the lag")
    last = trial.start("consume", batch_records=20, batch_wait_ms=300, concurrency=2)
    last.wait("finished", 5)
    expect(sorted(member.values() + last.stop().values()), values, "handled records")
    expect(lag(trial), 0, "the lag")


def killed_batch_job(trial: Trial) -> None:
    """A job is killed between its insert and its commit: all records of the insert come again, and no others."""
    trial.create_topic()
    values = [f"{number:02}" for number in range(20)]
    trial.fill(values)
    ways: list[Json] = [{"batch_records": 10, "batch_wait_ms": NEVER_MS}, {"loop": True, "commit_every": 10}]
    for number, way in enumerate(ways):
        options: Json = way | {"group": f"{trial.name}-{number}", "instance_id": "job", "commit_interval_ms": 100}
        killed = trial.start("consume", hangs_after="19", session_timeout_ms=SESSION_MS, **options)
        killed.wait("inserted", 2)

        def committed(group: str = options["group"]) -> list[int]:
            return [one["current_offset"] for one in trial.cluster.json(f"group describe {group}")["partitions"]]

        wait_for("the first insert is committed", lambda: committed() == [10])
        killed.kill()
        again = trial.start("consume", **options)
        again.wait("inserted")
        expect(again.stop().values(), values[10:], "repeated records")
        expect(committed(), [20], "the offset")


def manual_commit(trial: Trial) -> None:
    """Neither time nor a stop commits what the application has not committed. A callback for revoked partitions can."""
    trial.create_topic()
    trial.fill(map(str, range(7)))
    member = trial.start("consume", loop=True, commit_every=5, commit_interval_ms=100)
    member.wait("finished", 7)
    member.stop()
    expect(lag(trial), 2, "the lag after a stop")
    member = trial.start("consume", loop=True, commit_every=5, notices=True)
    member.wait("finished", 2)
    member.stop()
    expect(lag(trial), 0, "the lag after a commit in the callback")


def retries(trial: Trial) -> None:
    """A record of a failed list goes to the dead-letter topic alone. A permanent error skips the further attempts."""
    trial.create_topic()
    trial.create_topic(suffix="-dead")
    trial.fill(["first", "reject", "fail", "last"])
    options: Json = {"dead_letter": f"{trial.name}-dead", "retry_pause_ms": 400}
    member = trial.start("consume", batch_records=4, batch_wait_ms=NEVER_MS, **options)
    member.wait_until("the last record is finished", lambda: "last" in member.values())
    alone = ["first", "reject", "fail", "fail", "fail", "last"]
    expect(member.stop().values("began"), ["first", "reject", *alone], "attempts")
    times = [event["time_ms"] for event in member.events("began") if text(event) == "fail"]
    if any(after - before < least for (before, after), least in zip(pairwise(times), (390, 790), strict=True)):
        raise Failure(f"the attempts came at {times}")
    expect(trial.stored(suffix="-dead"), ["reject", "fail"], "dead letters")

    options["retry_pause_ms"] = NEVER_MS
    waiting = trial.start("consume", group=f"{trial.name}-2", **options)
    waiting.wait("began", 3)
    expect(waiting.stop().values(), ["first"], "finished records after a stop in a pause")


def unfinished_lists(trial: Trial) -> None:
    """A commit in a list that is handled record by record, and a seek in a list that fails, skip nothing."""
    trial.create_topic()
    trial.create_topic(suffix="-dead")
    trial.fill(["first", "fail", "last"])
    options: Json = {"batch_records": 3, "batch_wait_ms": NEVER_MS, "retry_pause_ms": 1_000}
    member = trial.start("consume", dead_letter=f"{trial.name}-dead", commit_every=1, **options)
    member.wait("inserted")
    member.wait_until("the first record is committed", lambda: lag(trial) < 3)
    member.stop()
    expect(lag(trial), 0 if "last" in member.values() else 2, "the lag")
    trial.name += "-2"
    trial.create_topic()
    trial.fill(["seek 3", "reject", "last"])
    # A group without members and offsets can be removed before its lag is read.
    trial.cluster.run(f"group reset-offsets {trial.name} --topic {trial.name} --to-earliest --execute")
    trial.start("consume", **options).error()
    expect(lag(trial), 3, "the lag after a seek in a list that has failed")
    # Only the first attempt seeks.
    trial.name += "-3"
    trial.create_topic()
    trial.create_topic(suffix="-dead")
    trial.fill(["seek 4", "reject", "third", "fourth", "last"])
    member = trial.start("consume", dead_letter=f"{trial.name}-dead", batch_records=3, batch_wait_ms=300)
    member.wait_until("it has the last record", lambda: "last" in member.values())
    expect(member.stop().values()[-3:], ["third", "fourth", "last"], "finished records after a seek that has failed")


def large_dead_letter(trial: Trial) -> None:
    """A record that does not fit into the dead-letter topic stays uncommitted, until that topic takes all of it."""
    trial.create_topic()
    trial.create_topic("--config max.message.bytes=1000", "-dead")
    value, dead = "reject " + "x" * 2_000, f"{trial.name}-dead"
    trial.fill(["first", value, "last"])
    error = trial.start("consume", dead_letter=dead).error()
    expect((error["code"], f"max.message.bytes of {dead}" in error["message"]), ("MESSAGE_TOO_LARGE", True), str(error))
    expect(lag(trial), 2, "the lag")
    trial.cluster.run(f"topic alter {dead} --config max.message.bytes=10000")
    member = trial.start("consume", dead_letter=dead)
    member.wait("finished")
    member.stop()
    expect(trial.stored(suffix="-dead"), [value], "dead letters")
    expect(lag(trial), 0, "the lag")


def notices(trial: Trial) -> None:
    """Records come only between the callbacks for their partition, also through a rebalance and a broken stream."""
    trial.create_topic("--partitions 4")
    values = [f"sleep 20 {number:03}" for number in range(400)]
    trial.fill(values)
    proxy = trial.proxy()
    # After a broken connection, a member of the Rust SDK keeps its partitions until its session has timed out.
    keeps_partitions = trial.library == "rust"
    options: Json = {"session_timeout_ms": 2_000} if keeps_partitions else {}
    first = trial.start("consume", proxy.address, notices=True, concurrency=2, **options)
    first.wait("finished", 5)
    second = trial.start("consume", notices=True, loop=True)
    second.wait("assigned")
    second.stop()
    first.wait("assigned", 2)
    revoked = len(first.events("revoked"))
    proxy.refuses = keeps_partitions
    proxy.reset()
    if keeps_partitions:
        first.wait("revoked", revoked + 1)
        proxy.refuses = False
    first.wait("assigned", 3)
    first.wait_until("all records are finished", lambda: len({*first.values(), *second.values()}) == len(values))
    finished = first.stop().values() + second.values()
    # The uncommitted records of lost partitions are read again.
    expect(sorted(set(finished) if keeps_partitions else finished), values, "finished records")
    for member in (first, second):
        owned: set[int] = set()
        for event in member.events():
            named = set(event.get("partitions", [event.get("partition")]))
            expect(named & owned, set() if event["event"] == "assigned" else named, f"partitions at {event}")
            owned ^= set(event.get("partitions", ()))
        expect(owned, set(), "partitions after the stop")


def stop_in_rebalance(trial: Trial) -> None:
    """A member with callbacks stops while it gets the partitions of another one that has just stopped."""
    trial.create_topic("--partitions 2")
    for pause in (0, 0.05, 0.1):
        members = [trial.start("consume", notices=True) for _ in range(2)]
        for member in members:
            member.wait("assigned")
        members[0].child.terminate()
        time.sleep(pause)
        members[1].stop()
        members[0].finish()


def seek(trial: Trial) -> None:
    """A member seeks when it gets a partition, and in a handler. The queued records are dropped.

    A seek beyond the end fails, and neither repeats a record nor moves the group.
    """
    trial.create_topic()
    trial.fill(["0", "1", "2", "seek 1", "4", "seek 7", "6", "7"])
    member = trial.start("consume", notices=True, seek_to=2)
    member.wait_until("it has the last record", lambda: "7" in member.values())
    expect([event["offset"] for event in member.stop().events("finished")], [2, 3, 1, 2, 3, 4, 5, 7], "offsets")
    expect(lag(trial), 0, "the lag")
    beyond = trial.start("consume", notices=True, seek_to=100, commit_interval_ms=NEVER_MS)
    expect((beyond.error()["code"], beyond.values("began")), ("OFFSET_OUT_OF_RANGE", []), "a seek beyond the end")
    expect(lag(trial), 0, "the lag")


def health(trial: Trial) -> None:
    """A member is healthy only while it is in its group, and otherwise names the cause."""
    trial.create_topic("--partitions 2")
    proxy = trial.proxy()
    member = trial.start("consume", proxy.address, health=True)
    for is_down in (False, True, False):
        proxy.refuses = is_down
        if is_down:
            proxy.reset()

        def is_reported(is_down: bool = is_down) -> bool:
            last = (member.events("health") or [{"problem": "", "partitions": 0}])[-1]
            return (
                proxy.address in (last["problem"] or "")
                if is_down
                else (last["problem"], last["partitions"]) == (None, 2)
            )

        member.wait_until("it reports its health", is_reported)
    member.stop()


def administration(trial: Trial) -> None:
    """A client adds partitions, changes settings, resets a group, reads its lag, and uses stubs."""
    trial.create_topic("--config segment.ms=600000")
    trial.fill(map(str, range(5)))
    driver = trial.start("administration").finish()
    expect([one["lags"] for one in driver.events("lag")], [[5], [2], [0], [5]], "the lags after the resets")
    refusals = [driver.wait(kind)[0]["code"] for kind in ("unforced", "beyond")]
    expect(refusals, ["FORCE_REQUIRED", "OFFSET_OUT_OF_RANGE"], "growth without force, and a reset beyond the end")
    [seen] = driver.events("topic")
    expected = {"partitions": 3, "retention": "5000000", "segment": "604800000", "stub": trial.name}
    expect({name: seen[name] for name in expected}, expected, "the topic")


def test_helpers(trial: Trial) -> None:
    """One call starts a server that ends with the test, and another one makes a record."""
    driver = trial.start("testing", variables={"THALWEG_BINARY": str(trial.cluster.binary)}).finish()
    expect(driver.values(), ["made"], "the record")
    [server] = driver.events("server")
    expect(server["topics"], 0, "topics")
    with socket.socket() as probe:
        expect(probe.connect_ex(("127.0.0.1", int(server["address"].rpartition(":")[2]))) != 0, True, "it has ended")
