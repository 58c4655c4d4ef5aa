"""Scenarios of tables, and of readers that resume."""

import base64
import signal
import time
from typing import Any

from .backups import Backup
from .delays import ask, write
from .drivers import Driver, Json, encode, message, wait_for
from .groups import NEVER_MS
from .trial import Trial, expect

COMPACT = "--config cleanup.policy=compact"
SHORT_TIMEOUT_MS = 5_000
Entries = dict[str, str]


def decode(data: str) -> str:
    """Returns a key or a value as text, with one character for each byte."""
    return base64.b64decode(data).decode("latin-1")


def entries(answer: Json) -> Entries:
    """Returns the keys and values of a table's answer."""
    expect(answer.get("message"), None, "the table's error")
    return {decode(key): decode(value) for key, value in answer["entries"]}


def put(writer: Driver, values: dict[str, str | None], **fields: str) -> list[Json]:
    """Writes values or tombstones. Returns their positions."""
    return write(writer, *(message(value, key) for key, value in values.items()), **fields)


def expect_state(driver: Driver, answer: Json, expected: Entries, what: str) -> None:
    """Checks the entries, and that the callback has told of exactly the changes that lead to them."""
    expect(entries(answer), expected, what)
    told: dict[str, str] = {}
    for change in driver.events("change"):
        expect(change["previous"], told.pop(change["key"], None), f"{what}: the previous value of a change")
        if change["value"] is not None:
            told[change["key"]] = change["value"]
    expect({decode(key): decode(value) for key, value in told.items()}, expected, f"{what}: the sum of the changes")


def wait_for_write(driver: Driver, position: Json) -> Json:
    """Lets a table wait for a write."""
    return ask(driver, "wait_for", partition=position["partition"], offset=position["offset"])


def start_impatient(trial: Trial, job: str, address: str = "", **options: Any) -> Driver:
    """Starts a table or a reader with a short timeout. On a loaded machine, its start may need another attempt."""
    for _ in range(3):
        driver = trial.start(job, address, timeout_ms=SHORT_TIMEOUT_MS, **options)
        if not wait_for_start(driver).get("retriable"):
            break
    return driver


def wait_for_start(driver: Driver) -> Json:
    """Returns a table's first answer, a reader's first record, or the error."""

    def found() -> list[Json]:
        return [event for event in driver.events() if event["event"] != "change"]

    driver.send([{"command": "list"}])
    driver.wait_until("it has started", found)
    return found()[0]


def table(trial: Trial) -> None:
    """A table loads committed records, applies tombstones, reads its own writes, and follows a trim and a new topic."""
    trial.create_topic("--partitions 1 --config retention.ms=-1")
    writer = trial.start("commands")
    put(writer, {"a": "1", "b": "1", "gone": "1"})
    write(writer, message("no key"), message("", ""), message(b"\xff\x00", b"\xfe\x00"))
    put(writer, {"a": "2", "gone": None, "never": None}, transaction="commit")
    put(writer, {"b": "aborted"}, transaction="abort")
    driver = trial.start("table")
    state = {"a": "2", "b": "1", "": "", "\xfe\x00": "\xff\x00"}
    expect_state(driver, ask(driver, "list"), state, "the loaded table")
    values = [ask(driver, "get", key=encode(key))["value"] for key in (b"a", b"\xfe\x00", b"", b"gone")]
    expect(values, [encode("2"), encode(b"\xff\x00"), "", None], "single values")
    for value in "3", None, "4":
        [position] = put(writer, {"a": value})
        expect(entries(wait_for_write(driver, position)).get("a"), value, "the own write")
    put(writer, {"b": None, "c": "1"}, transaction="commit")
    put(writer, {"c": "aborted"}, transaction="abort")
    state = {"a": "4", "c": "1", "": "", "\xfe\x00": "\xff\x00"}
    expect_state(driver, ask(driver, "catch_up"), state, "after transactions")
    driver.wait_until("it has caught up", lambda: ask(driver, "list")["is_caught_up"])

    trial.cluster.run(f"topic trim {trial.name} --offset {position['offset']}")
    expect_state(driver, ask(driver, "catch_up"), {"a": "4", "c": "1"}, "after a trim")
    [position] = put(writer, {"d": "1"})
    expect(entries(wait_for_write(driver, position)).get("d"), "1", "the write after a trim")
    trial.cluster.run(f"topic trim {trial.name} --offset {position['offset']}")
    expect_state(driver, wait_for_write(driver, position), {"d": "1"}, "after a second trim")

    trial.cluster.run(f"topic delete {trial.name}")
    trial.create_topic(f"--partitions 2 {COMPACT},delete --config retention.ms=-1 --config retention.bytes=1GiB")
    trial.cluster.run(f"produce {trial.name} --partition 0 --key-separator |", "c|new\n")
    expect_state(driver, wait_for_write(driver, {"partition": 0, "offset": 0}), {"c": "new"}, "the new topic")

    trial.cluster.run(f"topic alter {trial.name} --config cleanup.policy=delete")
    driver.wait_until("it refuses the limit of size", lambda: ask(driver, "list").get("code") == "INVALID_CONFIG")
    driver.finish()


def table_moved_keys(trial: Trial) -> None:
    """After partitions are added, a running and a new table have the latest record of each moved key, or refuse."""
    trial.create_topic(f"--partitions 2 {COMPACT}")
    writer, keys = trial.start("commands"), [f"key {number}" for number in range(24)]
    late = dict.fromkeys((f"late {number}" for number in range(6)), "old")
    before, late_before = put(writer, dict.fromkeys(keys, "old")), put(writer, {**late})
    running = trial.start("table")
    expect(len(entries(ask(running, "list"))), len(keys) + len(late), "the number of keys")
    trial.cluster.run(f"topic alter {trial.name} --partitions 3 --force")
    values: dict[str, str | None] = {key: "new" if at % 2 else None for at, key in enumerate(keys)}
    after = put(writer, values)
    moves = {
        (value, new["partition"] > old["partition"])
        for value, old, new in zip(values.values(), before, after)
        if new["partition"] != old["partition"]
    }
    expect(len(moves), 4, "the kinds of moves: of values and of tombstones, up and down")
    state = dict.fromkeys(keys[1::2], "new") | late
    for driver in running, trial.start("table"):
        expect_state(driver, ask(driver, "catch_up"), state, "the table")

    # These writes are later than their timestamps say, so no table may drop them silently.
    written = trial.produce(message("late", key, timestamp_ms=10**12) for key in late).events("written")
    has_moved = any(one["partition"] != late_before[one["number"]]["partition"] for one in written)
    expect(has_moved, True, "a key with an old timestamp has moved")
    expect(ask(running, "catch_up").get("code"), "INVALID_RECORD", "the error after old timestamps")
    expect_undecided(trial, "write the key again")
    put(writer, {**late})
    running = trial.start("table")
    expect_state(running, ask(running, "list"), state, "after the keys were written again")

    # Some keys now return to their first partition, where their old value is. Only timestamps can tell that it is old.
    trial.cluster.run(f"topic alter {trial.name} --partitions 4 --force")
    refusal = ask(running, "catch_up")
    expect(refusal.get("code"), "INVALID_RECORD", "the error after keys have moved back")
    expect("set message.timestamp.type=LogAppendTime" in refusal["message"], True, f"the remedy in {refusal}")
    trial.cluster.run(f"topic alter {trial.name} --config message.timestamp.type=LogAppendTime")
    expire_tombstones(trial, writer)
    driver = trial.start("table")
    expect_state(driver, ask(driver, "list"), state, "after compaction")

    trial.cluster.run(f"topic alter {trial.name} {COMPACT},delete")
    trial.cluster.run(f"topic trim {trial.name} --partition 2 --all")
    expect_undecided(trial, "first records are deleted")
    trial.cluster.run(f"topic alter {trial.name} --delete-config former.partition.counts")
    expect_undecided(trial, "former.partition.counts")


def expect_undecided(trial: Trial, words: str) -> None:
    """Checks that a new table refuses the topic's moved keys, with these words."""
    refusal = trial.start("table").error()
    expect(refusal["code"], "INVALID_RECORD", "the error of a new table")
    expect(words in refusal["message"], True, f"`{words}` is in `{refusal['message']}`")


def expire_tombstones(trial: Trial, writer: Driver) -> None:
    """Lets compaction pass the tombstones of all four partitions twice, after which they would be gone."""
    keys = [f"filler {number}" for number in range(12)]
    settings = "delete.retention.ms=0", "segment.ms=1", "min.cleanable.dirty.ratio=0"
    trial.cluster.run(f"topic alter {trial.name}" + "".join(f" --config {one}" for one in settings))
    positions = put(writer, dict.fromkeys(keys, "first"))
    expect(len({one["partition"] for one in positions}), 4, "the partitions with fillers")

    def has_replaced(old: str, new: str) -> bool:
        put(writer, dict.fromkeys(keys, new))
        return old not in trial.stored()

    wait_for("the first compaction", lambda: has_replaced("first", "second"))
    wait_for("the second compaction", lambda: has_replaced("second", "third"))
    trial.cluster.run(f"topic alter {trial.name} --config delete.retention.ms=1d")
    put(writer, dict.fromkeys(keys))


def table_failures(trial: Trial) -> None:
    """A table that is full, or whose callback fails, fails each read with the cause. A default topic is refused."""
    expect(trial.start("table").error()["code"], "UNKNOWN_TOPIC", "without a topic")
    trial.create_topic()
    refusal = trial.start("table").error()
    expect((refusal["code"], refusal["retriable"]), ("INVALID_CONFIG", False), "with the default retention")
    for remedy in "cleanup.policy=compact", "retention.ms=-1":
        expect(remedy in refusal["message"], True, f"the refusal names {remedy}")
    trial.cluster.run(f"topic alter {trial.name} {COMPACT}")
    writer = trial.start("commands")
    small, failing = trial.start("table", max_bytes=10_000), trial.start("table")
    for _ in range(5):
        put(writer, {"a": "x" * 6_000})
    for driver in small, failing:
        expect(list(entries(ask(driver, "catch_up"))), ["a"], "the keys, whose old values do not count")
    put(writer, {"b": "x" * 6_000})
    for command in "catch_up", "list", "get":
        expect(ask(small, command, key=encode("a")).get("code"), "TABLE_FULL", f"{command} of a full table")
    refusal = trial.start("table", max_bytes=10_000).error()
    expect(refusal["code"], "TABLE_FULL", "a load above the limit")
    for words in "tombstones", "compact,delete together with retention.ms=-1":
        expect(words in refusal["message"], True, f"the refusal names {words}")
    put(writer, {"a": "fail"})
    for command in "catch_up", "list", "get":
        expect(ask(failing, command, key=encode("a")).get("code"), "HANDLER_FAILED", f"{command} after a callback")


def table_transaction(trial: Trial) -> None:
    """A table has not caught up while an open transaction hides acknowledged records. It fails without its topic."""
    trial.create_topic()
    trial.create_topic("--config cleanup.policy=", "-out")
    out = f"{trial.name}-out"
    driver = start_impatient(trial, "table", topic=out)
    expect(entries(ask(driver, "list")), {}, "the empty table")
    trial.fill([f"sleep {NEVER_MS}"])
    worker = trial.start("transform", to=out, transactional_id=trial.name)
    uncommitted = f"consume {out} --from-beginning --until-end --isolation read_uncommitted"
    wait_for("the transaction has written", lambda: trial.cluster.run(uncommitted))
    trial.cluster.run(f"produce {out} --key-separator |", "a|behind\n")
    expect(ask(driver, "catch_up").get("code"), "WAIT_TIMED_OUT", "the error")
    worker.kill()
    # A producer with the same transactional id aborts it.
    trial.start("transactions").finish()
    driver.wait_until("it has caught up", lambda: "code" not in ask(driver, "catch_up"))
    expect_state(driver, ask(driver, "list"), {"a": "behind"}, "the table")
    trial.cluster.run(f"topic delete {out}")
    driver.wait_until("it has failed", lambda: ask(driver, "list").get("code") == "UNKNOWN_TOPIC")


def long_outage(trial: Trial) -> None:
    """A reader resumes, and outlasts its timeout. A table outlasts its tombstones, and then a loss of records."""
    backup = Backup(trial, signal.SIGKILL)

    def cut_off() -> None:
        proxy.refuses = True
        proxy.reset()

    settings = "delete.retention.ms=1000", "segment.ms=100", "min.cleanable.dirty.ratio=0"
    trial.create_topic(COMPACT + "".join(f" --config {one}" for one in settings))
    log = f"{trial.name}-log"
    trial.create_topic("--partitions 3", "-log")
    for partition in range(3):
        trial.cluster.run(f"produce {log} --partition {partition}", f"{partition}a\n{partition}b\n")
    log_id = trial.cluster.json(f"topic describe {log}")["topic_id"]
    writer, proxy = trial.start("commands"), trial.proxy()
    put(writer, {"kept": "1", "gone": "1"})
    driver = start_impatient(trial, "table", proxy.address)
    reader = start_impatient(trial, "resume", proxy.address, topic=log, topic_id=log_id, offsets={0: 1, 1: 2})
    expect(entries(ask(driver, "list")), {"kept": "1", "gone": "1"}, "the loaded table")
    reader.wait("record", 3)

    cut_off()
    began = time.monotonic()
    driver.wait_until("it tells of the outage", lambda: not ask(driver, "list")["is_caught_up"])
    put(writer, {"gone": None})

    def is_compacted() -> bool:
        put(writer, {"busy": "1"})
        return "gone" not in trial.stored("%k")

    wait_for("the tombstone is removed", is_compacted)
    # The table must go by the shorter setting. With the longer one, its new load may take any time.
    trial.cluster.run(f"topic alter {trial.name} --config delete.retention.ms=1d")
    trial.cluster.run(f"produce {log} --partition 1", "1c\n")
    backup.save()
    time.sleep(max(began + 1.5 * SHORT_TIMEOUT_MS / 1000 - time.monotonic(), 0))
    expect(entries(ask(driver, "list")), {"kept": "1", "gone": "1"}, "the table in the outage")
    proxy.refuses = False
    reader.wait("record", 4)
    expect(sorted(reader.values("record")), ["0b", "1c", "2a", "2b"], "the records of the reader")
    reader.kill()
    driver.wait_until("it has caught up", lambda: ask(driver, "list")["is_caught_up"])
    expect_state(driver, ask(driver, "list"), {"kept": "1", "busy": "1"}, "after the outage")

    put(writer, {"kept": "lost", "lost": "1"})
    driver.wait_until("it has the records", lambda: len(entries(ask(driver, "list"))) == 3)
    cut_off()
    backup.restore()
    proxy.refuses = False
    driver.wait_until("it has caught up", lambda: "code" not in ask(driver, "catch_up"))
    expect_state(driver, ask(driver, "list"), {"kept": "1", "busy": "1"}, "after a loss of records")

    def expect_refusal(offsets: dict[int, int], code: str) -> None:
        refused = trial.start("resume", topic=log, topic_id=log_id, offsets=offsets)
        expect(refused.error()["code"], code, f"resuming at {offsets}")

    expect_refusal({3: 0}, "UNKNOWN_PARTITION")
    expect_refusal({0: 9}, "OFFSET_OUT_OF_RANGE")
    if trial.library != "rust":
        # The restarts have ended the epoch 0 at offset 2, so this record replaces one that the bookmark has passed.
        trial.cluster.run(f"produce {log} --partition 0", "0c\n")
        replaced = trial.start("read", topic=log, bookmark={"topic_id": log_id, "offsets": {0: 3}, "epochs": {0: 0}})
        expect(replaced.error()["code"], "OFFSET_OUT_OF_RANGE", "resuming after replaced records")
    trial.cluster.run(f"topic delete {log}")
    trial.create_topic("--partitions 1", "-log")
    trial.cluster.run(f"produce {log}", "a\nb\n")
    expect_refusal({0: 1}, "OFFSET_OUT_OF_RANGE")
