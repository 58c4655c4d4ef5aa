"""Scenarios of delayed records, conditional writes and message ids."""

import time
from collections.abc import Callable
from typing import Any

from .drivers import Driver, Json, encode, message, text, wait_for
from .trial import Trial, expect

DAY_MS = 86_400_000


def ask(driver: Driver, command: str, **fields: Any) -> Json:
    """Gives a command to the job `commands`, and waits for its answer."""
    earlier = len(driver.events("answer"))
    driver.send([{"command": command, **fields}])
    return driver.wait("answer", earlier + 1)[earlier]


def write(driver: Driver, *writes: Json, **fields: Any) -> list[Json]:
    """Sends the writes without waiting between them. Returns their results."""
    return list(ask(driver, "write", writes=writes, **fields)["results"])


def several(expected_offset: int, *values: str, key: str | None = None) -> Json:
    """Returns a write of several records with one expected offset."""
    return {"records": [message(value, key) for value in values], "expected_offset": expected_offset}


def outcomes(results: list[Json]) -> list[int | str]:
    """Returns the offset of each write, or a short form of its failure."""

    def outcome(result: Json) -> int | str:
        if "message" not in result:
            return int(result["offset"])
        if result["retriable"]:
            return str(result["message"])
        return f"ends at {result['end_offset']}" if result.get("code") == "OFFSET_CONFLICT" else "refused"

    return [outcome(result) for result in results]


def now_ms() -> int:
    """Returns the milliseconds since the Unix epoch."""
    return time.time_ns() // 10**6


def delays(trial: Trial) -> None:
    """Delayed records come once, in order and not early. They can be listed and cancelled. A mistake fails alone."""
    trial.create_topic("--partitions 1")
    driver, worker = trial.start("commands"), trial.start("work")
    tomorrow = now_ms() + DAY_MS
    # They are left from an earlier delay, and must not count.
    old = [["thalweg-delay", encode("1")], ["thalweg-delay-id", encode("mine")]]
    results = write(
        driver,
        message("chosen", deliver_at_ms=tomorrow + 1, delay_id="mine"),
        message("too far", delay_ms=367 * DAY_MS),
        message("seconds", deliver_at_ms=tomorrow // 1000),
        message("no time", delay_id="mine"),
        message("long id", delay_ms=1, delay_id="x" * 250),
        message("condition", delay_ms=1, expected_offset=0),
        message("plain"),
        message("generated", deliver_at_ms=tomorrow),
        message("kept", deliver_at_ms=tomorrow + 2, headers=old),
    )
    expect(outcomes(results), [-1, *["refused"] * 5, 0, -1, -1], "results")
    generated, kept = (one["delay_id"] for one in results[-2:])
    expect(results[0]["delay_id"], "mine", "the chosen id")

    def listed() -> list[tuple[str, str, int]]:
        return [(text(one), one["id"], one["due_ms"] - tomorrow) for one in ask(driver, "list")["records"]]

    expect(listed(), [("generated", generated, 0), ("chosen", "mine", 1), ("kept", kept, 2)], "the list")
    expect(ask(driver, "count")["records"], 3, "the count")
    cancellation = ask(driver, "cancel", ids=["mine", generated])
    expect((cancellation["cancelled"], cancellation["too_late"]), (2, 0), "cancelled and too late")
    expect(listed(), [("kept", kept, 2)], "the list after the cancellation")

    worker.wait("finished")
    due, values = now_ms() + 700, [str(number) for number in range(10)]
    equal = [message(value, "key", deliver_at_ms=due) for value in values]
    expect(outcomes(write(driver, *equal, message("last", "key", delay_ms=700))), [-1] * 11, "results")
    began = worker.wait("began", 12)
    expect([text(one) for one in began[1:] if one["time_ms"] < due], [], "early records")
    expect(trial.stored(), ["plain", *values, "last"], "stored records")
    expect(sorted(worker.stop().values()), sorted(["plain", *values, "last"]), "handled records")
    driver.finish()


def rescheduling(trial: Trial) -> None:
    """A cancellation and a rescheduling reach the records that the client has just sent, also during their linger."""
    trial.create_topic("--partitions 3")
    driver, due = trial.start("commands", linger_ms=60_000), now_ms() + 2 * DAY_MS

    def reminder(name: str) -> list[Json]:
        return [message(name, delay_ms=DAY_MS, delay_id=name)]

    def failure(command: str, **fields: Any) -> str:
        other = trial.start("commands")
        other.send([{"command": command, **fields}])
        return str(other.error()["code"])

    for _ in range(3):
        expect(ask(driver, "cancel", writes=reminder("paid"), ids=["paid"])["cancelled"], 1, "cancelled")
    moved = ask(driver, "reschedule", writes=reminder("cart"), id="cart", to={"deliver_at_ms": due})
    expect((moved["rescheduled"], moved["too_late"]), (1, 0), "rescheduled and too late")
    expect([(one["id"], one["due_ms"]) for one in ask(driver, "list")["records"]], [("cart", due)], "the list")
    expect(failure("reschedule", id="paid", to={"delay_ms": 0}), "RECORD_NOT_PENDING", "the error if nothing waits")
    # The missing ids fill the first request, and the waiting record is in the second one. The Rust SDK makes only one.
    missing_count = 999 if trial.library == "rust" else 1_000
    ids = [*(f"unknown-{number}" for number in range(missing_count)), "other"]
    expect(failure("cancel", writes=reminder("other"), ids=ids), "RECORD_NOT_PENDING", "the error for unknown ids")
    expect(ask(driver, "reschedule", id="cart", to={"delay_ms": 0})["rescheduled"], 1, "rescheduled")
    wait_for("no record waits", lambda: ask(driver, "count")["records"] == 0)
    expect(trial.stored(), ["cart"], "stored records")
    driver.finish()


def replacing(trial: Trial) -> None:
    """One write replaces a reminder, and a cancelled one can be set again. An old write is refused."""
    trial.create_topic("--partitions 3")
    driver = trial.start("commands")

    def reminder(value: str, **fields: Any) -> Json:
        return message(value, "parcel", delay_ms=DAY_MS, message_id="remind", **fields)

    def waiting_after(*writes: Json) -> list[str]:
        expect(outcomes(write(driver, *writes)), [-1] * len(writes), "results")
        return [text(one) for one in ask(driver, "list")["records"]]

    expect(waiting_after(reminder("A"), reminder("B", replace=True)), ["B"], "records after a replacement")
    expect(ask(driver, "cancel", ids=["remind"])["cancelled"], 1, "cancelled")
    for ended in (reminder("A"), reminder("B", replace=True)):
        expect(outcomes(write(driver, ended)), ["refused"], "the result of an old write")
    expect(ask(driver, "count")["records"], 0, "records after the old writes")
    expect(waiting_after(reminder("C")), ["C"], "records after a new write")
    without_key = message("no key", delay_ms=DAY_MS, delay_id="remind", replace=True)
    without_id = message("no id", "parcel", delay_ms=DAY_MS, replace=True)
    by_delay_id = message("D", "parcel", delay_ms=1, delay_id="remind", replace=True)
    for one, outcome in (without_key, "refused"), (without_id, "refused"), (by_delay_id, -1):
        expect(outcomes(write(driver, one)), [outcome], "the result")
    wait_for("no record waits", lambda: ask(driver, "count")["records"] == 0)
    expect(trial.stored(), ["D"], "stored records")
    driver.finish()


def message_ids(trial: Trial) -> None:
    """A repeat gets the first position and is not stored: in its batch, from another process, and in a transaction."""
    trial.create_topic("--partitions 3")
    first, second = trial.start("commands"), trial.start("commands")
    places: dict[str, tuple[int, int]] = {}

    def send(driver: Driver, ids: str, **fields: Any) -> None:
        for name, result in zip(ids, write(driver, *(message(one, message_id=one) for one in ids), **fields)):
            expect(result.get("repeat", False), name in places, f"{result} is a repeat of {name}")
            place = result["partition"], result["offset"]
            expect(place, places.setdefault(name, place), f"the position of {name}")

    send(first, "abacdef")
    send(second, "fgeahdicb")
    send(second, "aj", transaction="commit")
    expect(outcomes(write(first, message("long id", message_id="x" * 250))), ["refused"], "results")
    wait_for("the commit is visible", lambda: "j" in trial.stored())
    expected = [f"{name}:{partition}:{offset}" for name, (partition, offset) in sorted(places.items())]
    expect(sorted(trial.stored("%s:%p:%o")), expected, "stored records")
    as_headers = [message(name, headers=[["thalweg-message-id", encode(name)]]) for name in places]
    results = trial.produce(as_headers).events("written")
    expect({(one["partition"], one["offset"]) for one in results}, set(places.values()), "ids that are headers")
    later = [write(driver, message("later", delay_ms=DAY_MS, message_id="later"))[0] for driver in (first, second)]
    expect(([one["delay_id"] for one in later], ask(first, "count")["records"]), (["later"] * 2, 1), "a delayed repeat")
    if trial.library != "rust":
        expect([one.get("repeat", False) for one in later], [False, True], "which delayed record is a repeat")
    # All clients must choose the same partition for an id.
    keyed = write(first, *(message("keyed", name) for name in places))
    expect([one["partition"] for one in keyed], [place[0] for place in places.values()], "the partitions of the ids")


def delay_transactions(trial: Trial) -> None:
    """A delayed record counts only if its transaction commits."""
    trial.create_topic("--partitions 1")
    driver = trial.start("commands")
    for outcome in ("abort", "commit"):
        writes = message(f"{outcome} now"), message(f"{outcome} later", delay_ms=100)
        results = write(driver, *writes, message(outcome, delay_ms=DAY_MS), transaction=outcome)
        expect(outcomes(results)[1:], [-1, -1], "results")
    # This transaction writes to no partition.
    write(driver, message("alone", delay_ms=100), transaction="commit")
    wait_for("the records are delivered", lambda: len(trial.stored()) >= 3)
    wait_for("one record waits", lambda: ask(driver, "count")["records"] == 1)
    expect([text(one) for one in ask(driver, "list")["records"]], ["commit"], "the list")
    expect(sorted(trial.stored()), ["alone", "commit later", "commit now"], "stored records")
    driver.finish()


def conditions(trial: Trial) -> None:
    """A conditional write lands at its offset, or fails with the partition's end. The producer goes on."""
    trial.create_topic("--partitions 1 --config max.message.bytes=20000")
    driver = trial.start("commands")
    results = write(
        driver,
        message("a", expected_offset=0),
        message("behind", expected_offset=0),
        message("b"),
        several(1, "behind", "behind"),
        several(2, "c", "d", "e"),
        message("ahead", expected_offset=6),
        several(5, "small", "x" * 30_000),
        message("f"),
    )
    expect(outcomes(results), [0, "ends at 1", 1, "ends at 2", 2, "ends at 5", "refused", 5], "results")
    results = write(driver, *[message("behind", expected_offset=0)] * 30)
    expect(outcomes(results), ["ends at 6"] * 30, "conflicts in a row")
    expect(outcomes(write(driver, several(5, "behind"), transaction="commit")), ["ends at 6"], "in a transaction")
    expect(outcomes(write(driver, several(6, "g", "h"), transaction="commit"))[0] in (6, 7), True, "in a transaction")
    write(driver, message("aborted"), transaction="abort")
    # A plain reader learns this offset. The markers and the aborted record after it do not count.
    wait_for("the commit is visible", lambda: "h" in trial.stored())
    after = int(trial.stored("%o")[-1]) + 1
    wait_for("the abort is complete", lambda: "offset" in write(driver, message("i", expected_offset=after))[0])
    expect(trial.stored(), list("abcdefghi"), "stored records")
    expect("OFFSET_CONFLICT" in driver.finish().log(), False, "the log has a conflict")


def lost_conditions(trial: Trial) -> None:
    """After a lost answer, a conditional write has its true result, and a delayed record is stored once."""
    trial.create_topic("--partitions 3")
    proxy = trial.proxy()
    driver, observer = trial.start("commands", proxy.address), trial.start("commands")
    results = write(driver, message("no key", expected_offset=0), several(0, "a", "b", key="key"))
    expect(outcomes(results), ["refused", 0], "results")
    write(driver, message("first", "key", delay_ms=DAY_MS))

    def lose_answer(sent: Json, value: str, has_arrived: Callable[[], bool]) -> Json:
        earlier = len(driver.events("answer"))
        proxy.drop_answers_after(value.encode())
        driver.send([{"command": "write", "writes": [sent]}])
        wait_for("the answer is lost", lambda: proxy.has_dropped and has_arrived())
        proxy.reset()
        return dict(driver.wait("answer", earlier + 1)[earlier]["results"][0])

    won = lose_answer(several(2, "lost 1", "c", key="key"), "lost 1", lambda: "c" in trial.stored())
    behind = lose_answer(several(2, "lost 2", key="key"), "lost 2", lambda: True)
    expect(outcomes([won, behind]), [2, "ends at 4"], "results after a retry")
    later = message("lost 3", "key", delay_ms=DAY_MS)
    delayed = lose_answer(later, "lost 3", lambda: ask(observer, "count")["records"] == 2)
    expect(outcomes(write(driver, message("d", "key", expected_offset=4))), [4], "the next write")
    waiting = ask(driver, "list")["records"]
    expect([text(one) for one in waiting], ["first", "lost 3"], "the list")
    expect(waiting[1]["id"], delayed.get("delay_id"), "the id after the retry")
    expect(trial.stored(), ["a", "b", "lost 1", "c", "d"], "stored records")
    driver.finish()
