"""Members of one group that do only what they are told: `members.py KIND GROUP GRPC_ADDRESS KAFKA_ADDRESS`.

KIND is grpc, classic or consumer. Each line of the input is a list in JSON: the name of a function and its arguments.
One line of output follows when it is done.
"""

import faulthandler
import json
import sys
import threading
import time
import uuid

import grpc
from confluent_kafka import Consumer, Producer, TopicPartition
from thalweg.v1 import group_pb2, group_pb2_grpc

KIND, GROUP, GRPC_ADDRESS, KAFKA_ADDRESS = sys.argv[1:]
SERVICE = group_pb2_grpc.GroupServiceStub(grpc.insecure_channel(GRPC_ADDRESS))


class GrpcMember:
    def __init__(self, topic, instance):
        self.ids = {"group_id": GROUP, "member_id": str(uuid.uuid4()), "instance_id": instance}
        self.topic, self.epoch, self.has = topic, 0, group_pb2.AssignedPartitions()

    def step(self):
        wanted = group_pb2.GroupSubscription(topics=[self.topic])
        request = group_pb2.HeartbeatRequest(**self.ids, member_epoch=self.epoch, subscription=wanted, has=self.has)
        answer = SERVICE.Heartbeat(request)
        self.epoch = answer.member_epoch
        self.has = answer.assignment if answer.HasField("assignment") else self.has

    def commit(self, topic, partition, offset):
        offsets = [group_pb2.OffsetToCommit(topic=topic, partition=partition, offset=offset)]
        answer = SERVICE.CommitOffsets(
            group_pb2.CommitOffsetsRequest(**self.ids, member_epoch=self.epoch, offsets=offsets)
        )
        assert not any(result.HasField("error") for result in answer.results), answer

    def close(self):
        SERVICE.Leave(group_pb2.LeaveRequest(**self.ids, for_now=bool(self.ids["instance_id"])))


class KafkaMember:
    def __init__(self, topic, instance):
        settings = {"bootstrap.servers": KAFKA_ADDRESS, "group.id": GROUP, "group.protocol": KIND}
        settings |= {"heartbeat.interval.ms": 200} if KIND == "classic" else {}
        settings |= {"group.instance.id": instance} if instance else {}
        self.consumer = Consumer(settings | {"enable.auto.commit": False})
        self.consumer.subscribe([topic])
        self.close = self.consumer.close

    def step(self):
        self.consumer.consume(1000, 0)

    def commit(self, topic, partition, offset):
        self.consumer.commit(offsets=[TopicPartition(topic, partition, offset)], asynchronous=False)


members, paused, lock = [], set(), threading.Lock()
producer = Producer({"bootstrap.servers": KAFKA_ADDRESS, "transactional.id": GROUP})
producer.init_transactions(60)


def join(topic, instance=""):
    members.append((GrpcMember if KIND == "grpc" else KafkaMember)(topic, instance))


def commit(topic, partition, offset):
    members[0].commit(topic, partition, offset)


def pause():
    """The first member no longer gives up its partitions."""
    paused.add(members[0])


def resume():
    paused.clear()


def leave():
    members.pop().close()


def begin(topic):
    producer.begin_transaction()
    producer.produce(topic, "in a transaction", partition=0)
    producer.flush(60)


def end(commits):
    (producer.commit_transaction if commits else producer.abort_transaction)(60)


def take_steps():
    while True:
        with lock:
            for member in set(members) - paused:
                member.step()
        time.sleep(0.1)


threading.Thread(target=take_steps, daemon=True).start()
for line in sys.stdin:
    name, *arguments = json.loads(line)
    # A command that hangs prints where, and ends the process.
    faulthandler.dump_traceback_later(120, exit=True)
    with lock:
        globals()[name](*arguments)
    faulthandler.cancel_dump_traceback_later()
    print("done", flush=True)
