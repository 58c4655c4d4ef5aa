"""Scenarios of filters, priorities and fairness."""

from .delays import ask
from .drivers import wait_for
from .queues import create, wait_for_counts
from .trial import Trial, expect


def queue_selection(trial: Trial) -> None:
    """A library sets a queue's filter, priorities and fairness, and describes their effects. Workers need no option."""
    create(trial, {})
    trial.create_topic("--partitions 1", "-urgent")
    for tenant, values in ("big", "b1\nb2\nb3"), ("other", "skipped"), ("small", "s1"):
        trial.cluster.run(f"produce {trial.name} --header tenant={tenant}", values)
    admin = trial.start("commands")

    def described(*names: str) -> list[object]:
        queue = ask(admin, "describe")
        return [queue[name] for name in names]

    wanted = "header.tenant=big OR header.tenant=small"
    expect(ask(admin, "filter_queue", filter=wanted)["offsets"], [], "the starts in a new queue")
    settings = {"share.priority": f"{trial.name}-urgent:9,{trial.name}:1", "share.fair.by": "header.tenant"}
    ask(admin, "configure", settings=settings, durations_ms={})
    trial.cluster.run(f"queue configure {trial.name} --topic {trial.name}")
    wait_for("the tenants are known", lambda: described("tenants") == [[["big", 3], ["small", 1]]])
    expect(described("backlog", "skipped_total", "priority", "is_lookahead_full"), [4, 1, 2, False], "the queue")

    worker = trial.start("work")
    worker.wait("finished", 4)
    wait_for_counts(trial)
    expect(sorted(worker.stop().values()), ["b1", "b2", "b3", "s1"], "finished jobs")
    expect(ask(admin, "filter_queue", filter=None)["offsets"], [5, 0], "the starts of the change")
    expect(ask(admin, "describe")["settings"]["share.filter"], "", "the filter")
    admin.send([{"command": "filter_queue", "filter": "(key=1"}])
    expect(admin.error()["code"], "INVALID_CONFIG", "the error")


def group_filter(trial: Trial) -> None:
    """A library sets a group's filter. Members get only matching records, and commit the skipped ones too."""
    trial.create_topic("--partitions 1")
    trial.fill(["before", "first", "skipped", "second", "skipped"])
    trial.cluster.run(f"group reset-offsets {trial.name} --topic {trial.name} --to-offset 1 --execute")
    admin, wanted = trial.start("commands"), "NOT value=skipped"
    expect(ask(admin, "filter_group", filter=wanted)["offsets"], [1], "the starts")
    expect(ask(admin, "group_filter")["filter"], wanted, "the filter")
    member = trial.start("consume", commit_interval_ms=100)
    if trial.library == "rust":
        # It fetches whole batches.
        expect("has a filter" in member.error()["message"], True, "the refusal names the filter")
    else:
        wait_for("the group has no lag", lambda: trial.group()["lag"] == 0)
        expect(member.stop().values(), ["first", "second"], "finished records")
    ask(admin, "filter_group", filter=None)
    expect(ask(admin, "group_filter")["filter"], "", "the filter after its removal")
    admin.finish()


def filter_commits(trial: Trial) -> None:
    """Manual commits and transactions include skipped records, but never pass a record that is not committed."""
    trial.create_topic("--partitions 1")
    trial.create_topic("--partitions 1", "-copy")
    trial.cluster.run(f"group configure {trial.name} --filter value!=skipped")

    def committed() -> list[int]:
        return [one["current_offset"] for one in trial.group()["partitions"]]

    def write_and_wait(values: list[str], offset: int) -> None:
        trial.fill(values)
        wait_for(f"the offset {offset} is committed", lambda: committed() == [offset])

    member = trial.start("consume", loop=True, commit_every=2, commit_interval_ms=100)
    write_and_wait(["skipped"], 1)
    write_and_wait(["first", "second", "skipped"], 4)
    write_and_wait(["skipped"], 5)
    trial.fill(["uncommitted", "skipped"])
    member.wait("finished", 3)
    member.stop()
    expect(committed(), [5], "the offset before a record that the application has not committed")

    member = trial.start("transform", to=f"{trial.name}-copy", transactional_id=trial.name)
    wait_for("the transaction is committed", lambda: committed() == [7])
    write_and_wait(["skipped"], 8)
    expect(member.stop().values(), ["uncommitted"], "transformed records")


def read_filter(trial: Trial) -> None:
    """A reader gets only matching records, and reaches the end although the last records are skipped."""
    trial.create_topic("--partitions 2")
    trial.fill(f"value {number}" for number in range(20))
    found = trial.start("read", filter="key=3 OR key=12").finish().values("record")
    expect(sorted(found), ["value 12", "value 3"], "records")
    expect(trial.start("read", filter="key=none").finish().values("record"), [], "records without a match")
    expect(trial.start("read", filter="(key=3").error()["code"], "INVALID_REQUEST", "the error")
