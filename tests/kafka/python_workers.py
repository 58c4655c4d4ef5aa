"""The workers for Python. tools/kafka_suites/queues.py describes what each does.

python_workers.py confluent-kafka|grpc BOOTSTRAP GROUP TOPIC...
"""

import itertools
import os
import sys
import time

NAME, BOOTSTRAP, GROUP, *TOPICS = sys.argv[1:]


def say(*words: object) -> None:
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


def now() -> int:
    return int(time.time() * 1000)


def outcome(value: bytes, count: int) -> str:
    if value.endswith(b"1") and count == 1:
        return "RELEASE"
    return "REJECT" if value.endswith(b"2") else "ACCEPT"


def confluent() -> None:
    from confluent_kafka import AcknowledgeType, ShareConsumer

    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": GROUP, "share.acknowledgement.mode": "explicit"}
    consumer, idle = ShareConsumer(settings), now()
    consumer.subscribe(TOPICS)
    while True:
        began, settled = now(), []
        if not len(records := consumer.poll(0.1)):
            idle = began
            continue
        for record in records:
            if record.error():
                sys.exit(str(record.error()))
            say("delivered", record.value().decode(), record.delivery_count(), idle)
            chosen = outcome(record.value(), record.delivery_count())
            consumer.acknowledge(record, getattr(AcknowledgeType, chosen))
            if chosen != "RELEASE":
                settled.append(record)
        errors = {(one.topic, one.partition): error for one, error in consumer.commit_sync().items()}
        for record in settled:
            if (error := errors.get((record.topic(), record.partition()), "no answer")) is None:
                say("confirmed", record.value().decode(), now())
            else:
                say(error)


def with_grpc() -> None:
    """Uses Receive and Settle, because their answers say which settlements are durable."""
    import grpc
    from thalweg.v1 import queue_pb2, queue_pb2_grpc

    def work(queues: queue_pb2_grpc.QueueServiceStub) -> None:
        began, settlements, values = now(), [], []
        request = queue_pb2.ReceiveRequest(group_id=GROUP, topics=TOPICS, max_records=20)
        for delivery in queues.Receive(request, timeout=30).deliveries:
            lock = {"topic": delivery.topic, "partition": delivery.partition, "lock_id": delivery.lock_id}
            for record in delivery.records:
                say("delivered", record.value.decode(), delivery.delivery_count, began)
                chosen = outcome(record.value, delivery.delivery_count)
                settlements.append(queue_pb2.Settlement(**lock, offset=record.offset, outcome=f"OUTCOME_{chosen}"))
                values.append(record.value.decode())
        if settlements:
            answer = queues.Settle(queue_pb2.SettleRequest(group_id=GROUP, settlements=settlements), timeout=30)
            failed = {failure.index for failure in answer.failures}
            for index, settlement in enumerate(settlements):
                if index not in failed and settlement.outcome != queue_pb2.OUTCOME_RELEASE:
                    say("confirmed", values[index], now())

    for address in itertools.cycle(BOOTSTRAP.split(",")):
        with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            try:
                while True:
                    work(queue_pb2_grpc.QueueServiceStub(channel))
            except grpc.RpcError as error:
                say(error.code(), error.details())
                time.sleep(0.2)


{"confluent-kafka": confluent, "grpc": with_grpc}[NAME]()
