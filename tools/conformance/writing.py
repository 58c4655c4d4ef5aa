"""Scenarios of producers, readers and topics."""

import itertools
import signal
import time
from contextlib import suppress
from dataclasses import replace
from threading import Thread

import servers

from .delays import write
from .drivers import ROOT, Driver, Failure, Json, encode, message, wait_for
from .groups import NEVER_MS
from .trial import Trial, expect


def fields(trial: Trial) -> None:
    """Null, empty and binary fields survive."""
    trial.create_topic()
    headers = [["a", None], ["a", encode(b"")], ["grüße", encode(b"\x00\xff")]]
    sent = [
        message(None, None),
        message(b"", b""),
        message(bytes(range(256)), b"\xff\x00", headers=headers, timestamp_ms=1_700_000_000_123),
        message(None, "key"),
    ]
    offsets = {event["number"]: event["offset"] for event in trial.produce(sent).events("written")}
    expect(offsets, {0: 0, 1: 1, 2: 2, 3: 3}, "offsets")
    expect(trial.stored("%K/%S"), ["-1/-1", "0/0", "2/256", "3/-1"], "stored lengths")
    for driver, kind in (trial.start("read").finish(), "record"), (trial.start("consume", loop=True), "finished"):
        records = driver.wait(kind, len(sent))
        expect([{name: one[name] for name in given} for one, given in zip(records, sent)], sent, "records")


def keys(trial: Trial) -> None:
    """Keys get the partitions of the test vectors."""
    trial.create_topic("--partitions 12")
    lines = (ROOT / "clients/partitioner-vectors.csv").read_text().splitlines()[1:]
    vectors = [(bytes.fromhex(key), int(partition)) for key, _, _, partition, _ in (line.split(",") for line in lines)]
    trial.produce(message(str(number), key) for number, (key, _) in enumerate(vectors))
    expected = [f"{number}:{partition}" for number, (_, partition) in enumerate(vectors)]
    expect(sorted(trial.stored("%s:%p")), sorted(expected), "partitions")


def lost_answer(trial: Trial) -> None:
    """A record whose answer is lost is written once, also if the topic grows meanwhile."""
    trial.create_topic("--partitions 2")
    proxy, values = trial.proxy(), [str(number) for number in range(40)]
    producer = trial.start("produce", proxy.address)
    producer.send(message(value, value) for value in values[:20])
    producer.wait("written", 20)
    proxy.drop_answers()
    producer.send(message(value, value) for value in values[20:])
    wait_for("the broker has records without an answer", lambda: len(trial.stored()) > 20)
    trial.cluster.run(f"topic alter {trial.name} --partitions 5 --force")
    proxy.reset()
    reported = [f"{one['number']}:{one['partition']}:{one['offset']}" for one in producer.finish().events("written")]
    expect(len(reported), len(values), "acknowledged records")
    expect(sorted(trial.stored("%s:%p:%o")), sorted(reported), "stored records")


def added_partitions(trial: Trial) -> None:
    """The first write after partitions were added uses their new number: also when idle, and in a transaction."""
    trial.create_topic("--partitions 3")
    names = [str(number) for number in range(20)]
    keyed, with_ids = [message("keyed", name) for name in names], [message("id", message_id=name) for name in names]
    ways: list[tuple[list[Json], Json]] = [(keyed, {}), (with_ids, {}), (keyed, {"transaction": "commit"})]
    producers = [trial.start("commands") for _ in ways]
    for producer, (_, fields) in zip(producers, ways):
        write(producer, message("before", "key"), **fields)
    trial.cluster.run(f"topic alter {trial.name} --partitions 7 --force")
    results = [write(producer, *writes, **fields) for producer, (writes, fields) in zip(producers, ways)]
    expected = [one["partition"] for one in write(trial.start("commands"), *keyed)]
    expect(max(expected) >= 3, True, "a new producer uses the new partitions")
    expect([[one["partition"] for one in result] for result in results], [expected] * len(ways), "partitions")


def added_in_outage(trial: Trial) -> None:
    """Records with keys wait for the number of partitions while the cluster is away, and keep their order."""
    trial.create_topic("--partitions 1")
    proxy, keys = trial.proxy(), [str(number % 10) for number in range(40)]
    producer = trial.start("produce", proxy.address)
    producer.send([message("before", "key")])
    producer.wait("written")
    proxy.refuses = True
    proxy.reset()
    trial.cluster.run(f"topic alter {trial.name} --partitions 5 --force")
    producer.send(message(str(number), key) for number, key in enumerate(keys))
    time.sleep(1)
    proxy.refuses = False
    expect(producer.finish().events("failed"), [], "failures")
    trial.produce(message("last", key) for key in set(keys))
    stored = [line.split(":") for line in trial.stored("%k:%p:%s")]
    for key in set(keys):
        partitions, values = zip(*((partition, value) for own, partition, value in stored if own == key))
        expected = [*map(str, range(int(key), len(keys), 10)), "last"]
        expect((len(set(partitions)), list(values)), (1, expected), f"the partitions and values of key {key}")


def cut_off_broker(trial: Trial) -> None:
    """The old number of partitions of a broker without controllers moves no key back, and stops no write."""
    cluster, keyed = trial.cluster, [message("value", str(number)) for number in range(40)]
    outdated = trial.stage.address.split(",")[1]

    def partitions(producer: Driver, writes: list[Json]) -> list[int]:
        return [one["partition"] for one in write(producer, *writes)]

    def cut_off() -> None:
        assert trial.stage.controller_proxy
        trial.stage.controller_proxy.refuses = True
        trial.stage.controller_proxy.reset()

    # All partitions of the trial's topic are on the first broker.
    trial.together(lambda: cluster.run("broker drain 2"))
    trial.create_topic("--partitions 2 --replication-factor 1")
    current = trial.proxy()
    producer = trial.start("commands", f"{outdated},{current.address}")
    before = partitions(producer, keyed)
    trial.together(cut_off)
    wait_for("the broker is fenced", lambda: any(one["fenced"] for one in cluster.json("broker list")))
    cluster.run(f"topic alter {trial.name} --partitions 5 --force")
    after = partitions(trial.start("commands", cluster.bootstrap), keyed)
    expect(partitions(producer, keyed), after, "partitions while another broker is current")

    current.refuses = True
    current.reset()
    # The lease ends.
    time.sleep(2.1)
    # The outdated broker can forward only to the partitions that it knows.
    moved = [at for at in range(len(keyed)) if after[at] in (0, 1) and after[at] != before[at]]
    expect(len(moved) > 0, True, "keys have moved between the old partitions")
    found = partitions(producer, [keyed[at] for at in moved])
    expect(found, [after[at] for at in moved], "partitions while only the outdated broker answers")


def dead_address(trial: Trial) -> None:
    """The first address is dead, and the advertised ones are closed."""
    trial.create_topic("--partitions 3")
    address = f"{trial.stack.enter_context(servers.closed_address())},{trial.stage.address}"
    values = sorted(str(number) for number in range(30))
    trial.produce((message(value, value) for value in values), address=address)
    expect(sorted(trial.start("read", address).finish().values("record")), values, "read records")
    consumer = trial.start("consume", address)
    consumer.wait("finished", len(values))
    expect(sorted(consumer.stop().values()), values, "handled records")


def cluster_down(trial: Trial) -> None:
    """While the cluster is down, the buffer is bounded and records fail in time. Afterwards the producer goes on."""
    trial.create_topic()
    size, buffer_bytes = 10_000, 1 << 20
    options: Json = {"buffer_bytes": buffer_bytes, "delivery_timeout_ms": 6_000}
    single, bulk = trial.start("produce", **options), trial.start("produce", bulk=True, **options)
    for producer in (single, bulk):
        producer.send([message("before")])
    single.wait("written")
    wait_for("both have written", lambda: len(trial.stored()) == 2)
    server = trial.cluster.servers["dev"]
    trial.together(lambda: server.stop(signal.SIGKILL))

    def flood() -> None:
        # The driver ends at its first failure.
        with suppress(OSError, ValueError):
            for _ in range(1_000):
                bulk.send([message(b"x" * size)])

    Thread(target=flood, daemon=True).start()
    began = time.time()
    single.send([message("during")])
    expect(single.wait("failed")[0]["retriable"], True, "the failure is retriable")
    bulk.wait_until("it has filled its buffer", lambda: len(bulk.events("accepted")) * size > buffer_bytes / 2)
    # Room comes only when records time out.
    early = [event for event in bulk.events("accepted") if event["time_ms"] < began * 1000 + 4_000]
    if len(early) * size > buffer_bytes + 2 * size:
        raise Failure(f"a buffer of {buffer_bytes} bytes took {len(early)} records of {size} bytes")
    bulk.kill()
    trial.together(server.restart)
    single.send([message("after")])
    single.wait("written", 2)
    expect(trial.stored(), ["before", "before", "after"], "stored records")


def too_large(trial: Trial) -> None:
    """A record that is too large fails alone."""
    trial.create_topic("--config max.message.bytes=20000")
    sizes = [10, 10, 30_000, 10, 15_000, 15_000, 2_000_000, 10]
    producer = trial.produce(message(b"x" * size) for size in sizes)
    failed = sorted((one["number"], one["code"], one["retriable"]) for one in producer.events("failed"))
    expect(failed, [(2, "MESSAGE_TOO_LARGE", False), (6, "MESSAGE_TOO_LARGE", False)], "failures")
    expect(trial.stored("%S"), [str(size) for size in sizes if size < 20_000], "stored sizes")
    unobserved = trial.start("produce", bulk=True)
    unobserved.send([message(b"x" * 30_000)])
    expect(unobserved.error()["code"], "MESSAGE_TOO_LARGE", "the error of the flush")


def recreated_topic(trial: Trial) -> None:
    """A producer and a consumer go on in a topic that was deleted and created again."""
    trial.create_topic()
    producer, consumer = trial.start("produce"), trial.start("consume")
    producer.send(message(f"old {number}") for number in range(3))
    consumer.wait("finished", 3)
    producer.wait("written", 3)
    trial.cluster.run(f"topic delete {trial.name}")
    trial.create_topic()
    producer.send([message("new")])
    expect(producer.finish().events("failed"), [], "failures")
    consumer.wait("finished", 4)
    expect(consumer.stop().values(), ["old 0", "old 1", "old 2", "new"], "handled records")


def reader(trial: Trial) -> None:
    """A reader starts at an offset, a time or a bookmark, and omits aborted transactions."""
    trial.create_topic()
    now = round(time.time() * 1000)
    trial.produce(message(str(number), timestamp_ms=now + number * 1000) for number in range(4))
    trial.start("transactions").finish()
    wait_for("the commit is visible", lambda: "committed" in trial.stored())
    first = trial.start("read", offset=3, bookmark={}).finish()
    expect(first.values("record"), ["3", "committed"], "from an offset")
    expect(trial.start("read", time_ms=now + 1500).finish().values("record"), ["2", "3", "committed"], "from a time")
    idle = trial.start("read", time_ms=now + 10**9, bookmark={}).finish()
    expect(idle.values("record"), [], "from a later time")
    trial.cluster.run(f"topic trim {trial.name} --offset 2")
    expect(trial.start("read", offset=1).error()["code"], "OFFSET_OUT_OF_RANGE", "from a deleted offset")
    # The Rust SDK has bookmarks between chunks, and its driver takes none.
    if trial.library != "rust":
        at_first, at_last, at_end = (event["bookmark"] for event in first.events("bookmark"))
        expect([event["bookmark"] for event in idle.events("bookmark")], [at_end], "the bookmark without records")
        expect(trial.start("read", bookmark=at_last).finish().values("record"), ["committed"], "from a bookmark")
        failed = trial.start("read", bookmark=at_first, give_up=True).finish()
        expect(failed.values("record"), ["3"], "the record that was being handled")
        expect([event["bookmark"] for event in failed.events("bookmark")], [at_first], "the bookmark of a failed loop")
        with_result = at_first | {"offsets": {"0": 4}}
        expect(trial.start("read", bookmark=with_result).finish().values("record"), ["committed"], "after a result")
        # The bookmark is past the marker of the transaction, so this deletes nothing that it has not seen.
        trial.cluster.run(f"topic trim {trial.name} --all")
        expect(trial.start("read", offset=0, bookmark=at_end).finish().values("record"), [], "after a trim")
        expect(trial.start("read", bookmark=at_last).error()["code"], "OFFSET_OUT_OF_RANGE", "after missed records")


def open_transaction(trial: Trial) -> None:
    """Reading to the end waits for an open transaction that hides acknowledged records, and fails at the timeout."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    trial.fill([f"sleep {NEVER_MS}"])
    out = f"{trial.name}-out"
    worker = trial.start("transform", to=out, transactional_id=trial.name)
    wait_for("the transaction has written", lambda: trial.name in trial.cluster.run("transaction list --state ongoing"))
    trial.cluster.run(f"produce {out}", "behind\n")
    expect(trial.start("read", topic=out, timeout_ms=2_000).error()["code"], "WAIT_TIMED_OUT", "the error")
    waiting = trial.start("read", topic=out, timeout_ms=NEVER_MS)
    worker.kill()
    # A producer with the same transactional id aborts it.
    trial.start("transactions").finish()
    expect(waiting.finish().values("record"), ["behind"], "records")


def wrong_units(trial: Trial) -> None:
    """A time in seconds or microseconds is refused: as the time of a record, and as the start of a reader."""
    trial.create_topic()
    for wrong in (1_700_000_000, 1_700_000_000_000_000):
        producer = trial.start("produce", bulk=True)
        producer.send([message("value", timestamp_ms=wrong)])
        expect("can only be meant as" in producer.error()["message"], True, f"{wrong} is refused")
    expect("as seconds" in trial.start("read", time_ms=1_700_000_000).error()["message"], True, "the start is refused")
    expect(trial.stored(), [], "stored records")


def topics(trial: Trial) -> None:
    """Topics are created, listed, described and deleted."""
    [seen] = trial.start("topics").finish().events("topics")
    expected = {"partitions": 3, "retention": "3600000", "listed": True, "second_creation": "TOPIC_ALREADY_EXISTS"}
    expect({name: seen[name] for name in expected}, expected, "the topic")
    wait_for("the topic is deleted", lambda: trial.name not in trial.cluster.run("topic list").split())


def offline_partition(trial: Trial) -> None:
    """Records without a key avoid the partitions that have no leader."""
    trial.create_topic("--partitions 6 --replication-factor 1")
    trial.together(lambda: trial.cluster.servers["broker-3"].stop(signal.SIGKILL))
    wait_for("partitions are offline", lambda: trial.name in trial.cluster.run("topic list --unhealthy").split())
    # Each record fills a batch, and each batch goes to the next partition.
    driver = trial.produce(message("x" * 600_000) for _ in range(8))
    expect(driver.events("failed"), [], "failures")


def unreplicated_end(trial: Trial) -> None:
    """Reading to the end includes a record that only its leader has acknowledged."""
    for number in itertools.count():
        topic = f"{trial.name}-{number}"
        trial.cluster.run(f"topic create {topic} --partitions 1 --replication-factor 3")
        if trial.cluster.json(f"topic describe {topic}")["partitions"][0]["leader"] != 3:
            break
    first_broker = trial.stage.address.split(",")[0]
    follower = trial.cluster.servers["broker-3"].child
    trial.stack.callback(follower.send_signal, signal.SIGCONT)
    trial.together(lambda: follower.send_signal(signal.SIGSTOP))
    replace(trial.cluster, bootstrap=first_broker).run(f"produce {topic} --acks 1", "first\n")
    reader = trial.start("read", first_broker, topic=topic, timeout_ms=NEVER_MS)
    # A reader that does not wait has time to end.
    time.sleep(3)
    trial.together(lambda: follower.send_signal(signal.SIGCONT))
    expect(reader.finish().values("record"), ["first"], "records")
