"""Cases about transactions in both protocols."""

import random
from collections.abc import Callable
from typing import Any

from servers import wait_until

from .batches import TRANSACTIONAL, batch, describe
from .groups import IDS, commit, committed, deletion
from .peer import Peer, codes, labelled
from .records import offsets, read, write
from .wire import Message


def committed_sequences(partition: Message) -> str:
    """Returns the sequences of the batches that a consumer delivers from the answer for a partition of one producer."""
    aborted = {one["first_offset"] for one in partition["aborted_transactions"]}
    delivered, is_aborted = [], False
    for words in (line.split() for line in describe(partition["records"])):
        is_aborted = (is_aborted or int(words[0]) in aborted) and words[-1] != "abort"
        if words[-2] == "sequence" and not is_aborted:
            delivered.append(words[-1])
    return " ".join(delivered)


class Producer:
    """A transactional producer. Its id is also the name of its topic and of its group.

    Each method returns the error codes. Their fields replace those that a correct producer sends.
    """

    def __init__(self, peer: Peer, name: str, is_new: bool) -> None:
        self.peer, self.name, self.is_new = peer, name, is_new
        self.id, self.epoch, self.sequences = -1, -1, [0, 0]
        # The records are much older than the markers. Kafka would put them into separate segments.
        peer.create(name, 2, {"segment.ms": str(1 << 60), "retention.ms": "-1"})

    def _own(self) -> Message:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def _take_epoch(self, answer: Message) -> list[int]:
        if not answer["error_code"] and "producer_epoch" in answer:
            self.id, self.epoch, self.sequences = answer["producer_id"], answer["producer_epoch"], [0, 0]
        return list(codes(answer))

    def description(self) -> Message:
        """Returns the state of its transaction, when no marker is on its way."""
        named = {"transactional_ids": [self.name]}

        def state() -> Message:
            found: list[Message] = self.peer.call("DescribeTransactions", **named)["transaction_states"]
            return found[0]

        wait_until("the markers are written", lambda: not state()["transaction_state"].startswith("Prepare"))
        return state()

    def init(self, **fields: Any) -> list[int]:
        """Sends InitProducerId."""
        request = {"transactional_id": self.name, "transaction_timeout_ms": 600_000} | fields
        return self._take_epoch(self.peer.call("InitProducerId", **request))

    def add_partition(self, partition: int = 0, **fields: Any) -> list[int]:
        """Sends AddPartitionsToTxn."""
        request = self._own() | {"topics": [{"name": self.name, "partitions": [partition]}]} | fields
        prefixed = {f"v3_and_below_{name}": value for name, value in request.items()}
        return sorted(codes(self.peer.call("AddPartitionsToTxn", 3, **prefixed)))

    def produce(self, partition: int = 0, **fields: Any) -> list[int]:
        """Writes a record."""
        own = self._own() | fields
        data = batch(
            producer=(own["producer_id"], own["producer_epoch"], self.sequences[partition]), flags=TRANSACTIONAL
        )
        request = write(self.name, data, partition, transactional_id=own["transactional_id"], version=11 + self.is_new)
        failed = codes(self.peer.call("Produce", **request))
        self.sequences[partition] += not failed
        return list(failed)

    def add_group(self, **fields: Any) -> list[int]:
        """Sends AddOffsetsToTxn."""
        return list(codes(self.peer.call("AddOffsetsToTxn", **self._own() | {"group_id": self.name} | fields)))

    def commit_offset(self, offset: int = 1, **fields: Any) -> list[int]:
        """Sends TxnOffsetCommit."""
        request = commit(self.name, self.name, offset) | self._own() | {"version": 4 + self.is_new} | fields
        return list(codes(self.peer.call("TxnOffsetCommit", **request)))

    def end(self, commits: bool = True, **fields: Any) -> list[int]:
        """Sends EndTxn."""
        return self._take_epoch(self.peer.call("EndTxn", 4 + self.is_new, committed=commits, **self._own() | fields))

    def keep_outcome(self, label: str) -> None:
        """Keeps what consumers see of its transactions."""
        self.description()
        for partition in (0, 1):
            request = read(self.name, 0, {"partition": partition}, isolation_level=1)
            [read_back] = self.peer.call("Fetch", **request)["responses"][0]["partitions"]
            self.peer.keep(f"{label}, committed in {partition}", "Fetch", committed_sequences(read_back))
            self.peer.keep(f"{label}, new protocol {self.is_new}, stored in {partition}", "Fetch", read_back)
        self.peer.ask(
            f"{label}, new protocol {self.is_new}", "ListOffsets", **offsets(self.name, -1), isolation_level=1
        )
        self.peer.ask(label, "OffsetFetch", **committed(self.name))


def invalid_calls(peer: Peer) -> None:
    """Calls with wrong ids, epochs and timeouts."""
    for odd in IDS:
        answer = peer.call("InitProducerId", transactional_id=odd, transaction_timeout_ms=1_000)
        peer.keep(f"id {odd[:8]!r} of {len(odd)}", "InitProducerId", answer)
    for timeout in (-1, 0, 1, 900_000, 900_001):
        peer.ask(f"timeout {timeout}", "InitProducerId", transactional_id=f"t{timeout}", transaction_timeout_ms=timeout)
    for is_new in (False, True):
        producer = Producer(peer, f"invalid-{is_new}", is_new)
        for _ in range(3):
            producer.init()
        for label, fields in labelled(
            {
                "an unknown id": {"transactional_id": "missing"},
                "another producer": {"producer_id": producer.id + 500},
                "an old epoch": {"producer_epoch": 0},
                "a later epoch": {"producer_epoch": 9},
            }
        ):
            calls: dict[str, Callable[..., list[int]]] = {"Produce": producer.produce, "EndTxn": producer.end}
            calls["TxnOffsetCommit"] = producer.commit_offset
            if not is_new:
                calls |= {"AddPartitionsToTxn": producer.add_partition, "AddOffsetsToTxn": producer.add_group}
            for api, call in calls.items():
                peer.keep(f"{label}, new protocol {is_new}", api, call(**fields))
    for label, fields in labelled(
        {
            "an id without an epoch": {"producer_id": producer.id},
            "another producer": {"producer_id": producer.id + 500, "producer_epoch": 0},
            "an old epoch": {"producer_id": producer.id, "producer_epoch": 0},
            "its epoch": {"producer_id": producer.id, "producer_epoch": producer.epoch},
        }
    ):
        peer.keep(label, "InitProducerId", producer.init(**fields))
    for topics in ([], [{"name": "missing", "partitions": [0]}], [{"name": producer.name, "partitions": [0, 9]}]):
        peer.keep(str(topics), "AddPartitionsToTxn", producer.add_partition(topics=topics))


def open_transaction(peer: Peer) -> None:
    """What others see while a transaction is open."""
    producer = Producer(peer, "open", is_new=True)
    producer.init()
    peer.keep("before", "DescribeTransactions", producer.description())
    peer.keep("a record", "Produce", producer.produce())
    peer.keep("a negative offset", "TxnOffsetCommit", producer.commit_offset(-1))
    peer.keep("an offset", "TxnOffsetCommit", producer.commit_offset())
    producer.keep_outcome("open")
    named = [{"name": "open", "partition_indexes": [0, 1]}]
    for topics in (None, named):
        peer.ask(f"stable offsets of {topics}", "OffsetFetch", **committed("open", topics), require_stable=True)
    peer.ask("open", "DescribeProducers", topics=named)
    peer.ask("open", "DescribeTransactions", transactional_ids=["missing", ""])
    peer.keep("its state", "DescribeTransactions", producer.description()["transaction_state"])
    for filters in (
        {},
        {"state_filters": ["Ongoing", "x"]},
        {"state_filters": ["Empty"]},
        {"duration_filter": 600_000},
        {"transactional_id_pattern": "op.*"},
        {"transactional_id_pattern": "op"},
        {"transactional_id_pattern": "("},
    ):
        answer = peer.call("ListTransactions", **{"producer_id_filters": [producer.id]} | filters)
        peer.keep(str(filters), "ListTransactions", answer)
    peer.ask("inside it", "DeleteRecords", topics=[{"name": "open", "partitions": [{"offset": 1}]}], timeout_ms=9_000)
    peer.ask("inside it", "OffsetDelete", **deletion("open", "open"))


def random_transactions(peer: Peer, seed: int) -> None:
    """The calls of a producer in a random order, also in one that is wrong."""
    rng = random.Random(seed)
    producer = Producer(peer, f"transactions-{seed}", is_new=seed % 2 == 1)
    producer.init()
    actions = ["Produce"] * 3 + ["TxnOffsetCommit", "EndTxn", "EndTxn", "InitProducerId"]
    actions += [] if producer.is_new else ["AddPartitionsToTxn"] * 3 + ["AddOffsetsToTxn"]
    for step in range(40):
        action, choice = rng.choice(actions), rng.randrange(2)
        state = producer.description()["transaction_state"]
        match action:
            case "Produce":
                answer = producer.produce(choice)
            case "AddPartitionsToTxn":
                answer = producer.add_partition(choice)
            case "AddOffsetsToTxn":
                answer = producer.add_group()
            case "TxnOffsetCommit":
                answer = producer.commit_offset(step)
            case "EndTxn":
                answer = producer.end(commits=bool(choice))
            case _:
                answer = producer.init()
        label = f"seed {seed}, step {step}, new protocol {producer.is_new}, choice {choice}"
        peer.keep(label, action, {"state before": state, "codes": answer})
    producer.init()
    producer.keep_outcome(f"seed {seed}")


CASES = [invalid_calls, open_transaction]
