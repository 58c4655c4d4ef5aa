"""Scenarios in which the cluster is away: every wait ends, and every failure is told."""

import signal
import time
from functools import partial

import servers

from .backups import Backup
from .drivers import Driver, Json, message, wait_for
from .groups import NEVER_MS
from .trial import Trial, expect

# A record that waits for this long fails its scenario first.
ENDLESS: Json = {"delivery_timeout_ms": NEVER_MS}


def time_limits(trial: Trial) -> None:
    """Waits for a result, a flush, a transaction and a close end in time, and name the cause."""
    trial.create_topic()
    proxy = trial.proxy()
    driver = trial.start("limits", proxy.address, **ENDLESS)
    driver.wait("written")
    proxy.refuses = True
    proxy.reset()
    ended = driver.finish().events("ended")
    expect([event["wait"] for event in ended], ["result", "flush", "transaction", "close"], "ended waits")
    for event in ended:
        # A task of asyncio that is cancelled gets no message.
        if (trial.library, event["wait"]) != ("asyncio", "transaction"):
            expect(proxy.address in event["message"], True, f"the cause in {event}")
    expect([event["code"] for event in driver.events("failed")], ["CLOSED"], "failures that the callback has got")


def unawaited_failures(trial: Trial) -> None:
    """Records that fail while nobody waits are logged, again after a pause, and not each in a line of its own."""
    trial.create_topic()
    producer = trial.start("produce", bulk=True)

    def has_logged_twice() -> bool:
        producer.send([message("x", timestamp_ms=2**47)])
        return lines() >= 2

    def lines() -> int:
        return sum("timestamp" in line.lower() for line in producer.log().splitlines())

    began = time.monotonic()
    producer.wait_until("it has logged twice", has_logged_twice)
    expect(lines() <= 2 + (time.monotonic() - began) / 5, True, f"the limit on {lines()} lines")


def late_cluster(trial: Trial) -> None:
    """Each kind of worker waits for a cluster that is away at its start, and a stop ends that wait."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    trial.fill(["first"])
    proxy, out = trial.proxy(), f"{trial.name}-out"
    proxy.refuses = True

    def start(name: str) -> list[Driver]:
        job: Json = {
            "to": out,
            "transactional_id": name,
            "delivery_timeout_ms": 1_000 if name == trial.name else NEVER_MS,
        }
        with_dead_letters = trial.start("consume", proxy.address, group=name, dead_letter=out, health=True)
        return [with_dead_letters, trial.start("transform", proxy.address, group=f"{name}-2", health=True, **job)]

    def has_tried(worker: Driver) -> bool:
        return proxy.address in str(worker.events("health"))

    waiting, stopped = start(trial.name), start(f"{trial.name}-stopped")
    for worker in waiting + stopped:
        worker.wait_until("it has tried", partial(has_tried, worker))
    for worker in stopped:
        worker.stop()
    time.sleep(2)
    proxy.refuses = False
    for worker in waiting:
        worker.wait("finished")
        worker.stop()


def stop_without_cluster(trial: Trial) -> None:
    """A stop ends the wait for a transaction's commit. The record counts once afterwards."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    trial.fill(["sleep 2000"])
    proxy = trial.proxy()
    options: Json = {"to": f"{trial.name}-out", "transactional_id": trial.name, "instance_id": "worker"}
    worker = trial.start("transform", proxy.address, session_timeout_ms=6_000, **options, **ENDLESS)
    worker.wait("began")
    proxy.refuses = True
    proxy.reset()
    worker.stop()
    worker = trial.start("transform", **options)
    worker.wait_until("the result counts", lambda: trial.stored(suffix="-out"))
    worker.stop()
    expect(trial.stored(suffix="-out"), ["sleep 2000"], "results")


def frozen_process(trial: Trial) -> None:
    """The time for which a process is frozen counts for none of its limits."""
    trial.create_topic()
    trial.create_topic(suffix="-out")
    proxy = trial.proxy()
    producer = trial.start("produce", proxy.address, topic=f"{trial.name}-out", delivery_timeout_ms=10_000)
    producer.send([message("before")])
    producer.wait("written")
    member = trial.start("consume", job_timeout_ms=10_000)
    trial.fill(["sleep 1500", "next"])
    member.wait("began")
    proxy.refuses = True
    proxy.reset()
    producer.send([message("frozen")])
    time.sleep(0.3)
    for how, seconds in (signal.SIGSTOP, 12), (signal.SIGCONT, 0):
        for driver in (producer, member):
            driver.child.send_signal(how)
        proxy.refuses = False
        time.sleep(seconds)
    member.wait_until("it goes on", lambda: "next" in member.values())
    member.stop()
    producer.send([message("after")])
    # In the Rust SDK, the record's time runs out.
    failures = len(producer.finish().events("failed"))
    expect(failures <= (trial.library == "rust"), True, f"{failures} failures")
    expect(trial.stored(suffix="-out")[-1], "after", "the last record")


def closed_transaction(trial: Trial) -> None:
    """Closing a client aborts its open transaction, so readers need not wait for its timeout."""
    trial.create_topic()
    driver = trial.start("closed_transaction")
    expect(driver.error()["code"], "CLOSED", "the error of the commit")
    trial.fill(["later"])
    wait_for("readers go on", lambda: trial.stored() == ["later"])


def proxy_variables(trial: Trial) -> None:
    """Proxy variables do not apply to loopback. An error names the proxy that was used, without its password."""
    trial.create_topic()
    proxy = trial.stack.enter_context(servers.closed_address())
    variables = {name: f"http://user:secret@{proxy}" for name in ("http_proxy", "https_proxy", "HTTPS_PROXY")}
    variables |= {"no_proxy": "other.invalid", "NO_PROXY": "other.invalid"}
    for address in (trial.stage.address, trial.stage.address.replace("127.0.0.1", "localhost")):
        trial.start("read", address, variables).finish()
    # The Rust SDK never uses a proxy.
    if trial.library != "rust":
        text = trial.start("read", "broker.invalid:9292", variables, timeout_ms=1_000).error()["message"]
        expect((f"through the proxy {proxy}" in text, "secret" in text), (True, False), text)


def replaced_cluster(trial: Trial) -> None:
    """A producer outlives its cluster, and then an older copy of it. No acknowledged record is lost."""
    backup = Backup(trial)

    def write(producer: Driver, name: str) -> list[str]:
        values = [f"{name} {len(producer.events('written'))} {number}" for number in range(4)]
        for value in values:
            count = len(producer.events("written"))
            producer.send([message(value)])
            producer.wait("written", count + 1)
        return values

    trial.create_topic()
    old = trial.start("produce")
    write(old, "lost")
    backup.erase()
    trial.create_topic()
    new = trial.start("produce")
    values = write(new, "new") + write(new, "new") + write(old, "old") + write(new, "new")
    expect(trial.stored(), values, "records of the new cluster")

    backup.save()
    write(old := trial.start("produce"), "lost")
    backup.restore()
    new = trial.start("produce")
    values += write(new, "newer") + write(new, "newer") + write(old, "older")
    expect(trial.stored(), values, "records of the restored cluster")
