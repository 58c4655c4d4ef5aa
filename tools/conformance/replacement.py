"""Scenarios in which the brokers of a cluster are replaced."""

import signal
import time

import servers

from .drivers import message
from .restarts import KEYS, check_log, feeding
from .trial import Trial, expect

# The libraries look up the brokers every 5 s, and nothing shows that they have.
LOOKUP_SECONDS = 7


def add_broker(trial: Trial, node: int, address: str, *flags: str) -> None:
    """Starts another broker, which stops with the trial."""
    name, first = f"broker-{node}", trial.cluster.servers["broker-1"].command
    controllers = first[first.index("--controllers") + 1]
    command = [str(trial.cluster.binary), "broker", f"--node-id={node}", f"--data-dir={trial.cluster.data / name}"]
    command += [f"--listen={address}", "--internal-listen=127.0.0.1:0", f"--controllers={controllers}", *flags]
    server = trial.cluster.servers[name] = trial.stack.enter_context(servers.Process(name, command))
    trial.stack.callback(server.stop, signal.SIGKILL)
    server.wait_ready()
    time.sleep(LOOKUP_SECONDS)


def replace_broker(trial: Trial, old: int) -> None:
    """Replaces the only broker. Another cluster with the same topics then takes over its address."""
    cluster, old_address = trial.cluster, trial.cluster.bootstrap
    [cluster.bootstrap] = servers.free_addresses(1)
    add_broker(trial, old + 1, cluster.bootstrap)
    cluster.run(f"broker drain {old}")
    topics = [topic["name"] for topic in cluster.json("topic list")]
    cluster.servers[f"broker-{old}"].stop()
    other = trial.stack.enter_context(servers.dev(cluster.binary, address=old_address))
    for topic in topics:
        other.run(f"topic create {topic} --partitions 2")
    # An outage of their own cluster must not send the clients there.
    cluster.servers[f"broker-{old + 1}"].restart()


def replaced_brokers(trial: Trial) -> None:
    """Busy and idle clients outlive their brokers, and do not continue in the clusters that get the addresses."""
    trial.create_topic("--partitions 2")
    trial.create_topic("--partitions 2", "-idle")
    producer, consumer = trial.start("produce"), trial.start("consume")
    idle = trial.start("produce", topic=f"{trial.name}-idle")
    worker = trial.start("work", topic=f"{trial.name}-idle", group=f"{trial.name}-queue")
    idle.send([message("before")])
    worker.wait("finished")
    with feeding(lambda numbers: producer.send(message(str(one), str(one % KEYS)) for one in numbers)) as sent:
        consumer.wait("finished")
        trial.together(lambda: replace_broker(trial, 1))
        trial.together(lambda: replace_broker(trial, 2))
    idle.send([message("after")])
    for driver in (producer, idle):
        expect(driver.finish().events("failed"), [], "failures")
    check_log(trial.stored(), sent)
    expect(sorted(trial.stored(suffix="-idle")), ["after", "before"], "the records of the idle producer")
    consumer.wait_until("it has all records", lambda: set(map(int, consumer.values())) == set(sent))
    worker.wait_until("it has the last job", lambda: "after" in worker.values())
    consumer.stop()
    worker.stop()
    # The brokers belong to one of the trials.
    trial.together(lambda: None)


def advertised_credentials(trial: Trial) -> None:
    """Without TLS, a token goes to an advertised address only if that is loopback, or if the client may do that."""
    trial.create_topic()
    proxy = trial.proxy()
    token = trial.cluster.data / f"{trial.name}.token"
    token.write_text("secret")
    variables = {"THALWEG_TOKEN_FILE": str(token)}
    allowed = variables | {"THALWEG_ALLOW_PLAINTEXT_CREDENTIALS": "true"}
    careful = trial.start("produce", proxy.address, variables, delivery_timeout_ms=10_000)
    careless = trial.start("produce", proxy.address, allowed)
    for driver in (careful, careless):
        driver.send([message("first")])
        driver.wait("written")
    proxy.refuses = True
    proxy.reset()
    careless.send([message("allowed")])
    careless.wait("written", 2)
    careful.send([message("forbidden")])
    careful.wait("failed")
    expect(sorted(trial.stored()), ["allowed", "first", "first"], "stored records")
