"""Kafka's clients for Python against a cluster: each codec, a group, a seek by time, and transactions.

python_clients.py BOOTSTRAP
"""

import asyncio
import sys
import time

import aiokafka
import confluent_kafka
import confluent_kafka.admin
import kafka

BOOTSTRAP = sys.argv[1]
CODECS = ["gzip", "snappy", "lz4", "zstd", None]
START_MS = int(time.time() * 1000) - 60_000
# The records of each codec are one second younger than those of the one before.
RECORDS = [
    (codec, f"{codec}-{n}-".encode() * 20, START_MS + 1000 * index + n)
    for index, codec in enumerate(CODECS)
    for n in range(10)
]
VALUES = [value for _, value, _ in RECORDS]
SEEK_MS, SEEK_OFFSET = START_MS + 1500, 20
TIMEOUT = 60


def of_codec(wanted):
    return [(value, at) for codec, value, at in RECORDS if codec == wanted]


def kafka_python(topic):
    for codec in CODECS:
        producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP, compression_type=codec)
        sent = [producer.send(topic, value, timestamp_ms=at) for value, at in of_codec(codec)]
        for one in sent:
            one.get(TIMEOUT)
        producer.close()
    consumer = kafka.KafkaConsumer(
        topic, bootstrap_servers=BOOTSTRAP, group_id=topic, auto_offset_reset="earliest", consumer_timeout_ms=60_000
    )
    assert [next(consumer).value for _ in VALUES] == VALUES
    consumer.commit()
    partition = kafka.TopicPartition(topic, 0)
    assert consumer.committed(partition) == len(VALUES)
    assert consumer.offsets_for_times({partition: SEEK_MS})[partition].offset == SEEK_OFFSET
    consumer.close()


async def aio(topic):
    for codec in CODECS:
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=BOOTSTRAP, compression_type=codec) as producer:
            sent = [await producer.send(topic, value, timestamp_ms=at) for value, at in of_codec(codec)]
            await asyncio.gather(*sent)
    consumer = aiokafka.AIOKafkaConsumer(
        topic, bootstrap_servers=BOOTSTRAP, group_id=topic, auto_offset_reset="earliest"
    )
    async with consumer:
        assert [(await asyncio.wait_for(consumer.getone(), TIMEOUT)).value for _ in VALUES] == VALUES
        await consumer.commit()
        partition = aiokafka.TopicPartition(topic, 0)
        assert await consumer.committed(partition) == len(VALUES)
        assert (await consumer.offsets_for_times({partition: SEEK_MS}))[partition].offset == SEEK_OFFSET


def confluent(topic, protocol):
    servers = {"bootstrap.servers": BOOTSTRAP}
    for codec in CODECS:
        settings = {"compression.type": codec or "none", "enable.idempotence": protocol == "consumer"}
        producer, errors = confluent_kafka.Producer(servers | settings), []
        for value, at in of_codec(codec):
            producer.produce(topic, value, timestamp=at, on_delivery=lambda error, _, to=errors: to.append(error))
        assert producer.flush(TIMEOUT) == 0
        assert errors == [None] * 10, errors
    settings = {"group.id": topic, "group.protocol": protocol, "auto.offset.reset": "earliest", "check.crcs": True}
    consumer = confluent_kafka.Consumer(servers | settings)
    consumer.subscribe([topic])
    assert [message.value() for message in consumer.consume(len(VALUES), TIMEOUT)] == VALUES
    consumer.commit(asynchronous=False)
    assert consumer.committed([confluent_kafka.TopicPartition(topic, 0)], TIMEOUT)[0].offset == len(VALUES)
    found = consumer.offsets_for_times([confluent_kafka.TopicPartition(topic, 0, SEEK_MS)], TIMEOUT)
    assert found[0].offset == SEEK_OFFSET
    admin = confluent_kafka.admin.AdminClient(servers)
    assert [group.group_id for group in admin.list_consumer_groups().result().valid].count(topic) == 1
    group = admin.describe_consumer_groups([topic])[topic].result()
    assert group.type.name.lower() == protocol
    assert [one.topic for member in group.members for one in member.assignment.topic_partitions] == [topic]
    consumer.close()


def transactions(topic):
    """Both producers abort one transaction and commit the next."""
    first = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id="kafka-python")
    second = confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "confluent"})
    for producer, send in ((first, first.send), (second, second.produce)):
        producer.init_transactions()
        for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
            producer.begin_transaction()
            send(topic, value)
            producer.flush()
            end()
    first.close()
    consumer = confluent_kafka.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": topic})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    assert [message.value() for message in consumer.consume(2, TIMEOUT)] == [b"committed"] * 2
    consumer.close()


def delays(topic):
    """The consumer waits at a batch without records, until the delayed record comes."""
    servers = {"bootstrap.servers": BOOTSTRAP}
    admin = confluent_kafka.admin.AdminClient(servers)
    new = confluent_kafka.admin.NewTopic(topic, 1, config={"delay.header.enable": "true"})
    admin.create_topics([new])[topic].result()
    consumer, producer = confluent_kafka.Consumer(servers | {"group.id": topic}), confluent_kafka.Producer(servers)
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    due = time.time() + 2
    producer.produce(topic, "later", headers={"thalweg-delay": "2s"})
    assert producer.flush(TIMEOUT) == 0
    message = consumer.poll(TIMEOUT)
    assert (message.value(), message.offset()) == (b"later", 1)
    assert time.time() >= due
    consumer.close()


def gaps(topic):
    """A consumer at the end of the log passes many offsets without records, each in its own fetch."""
    servers = {"bootstrap.servers": BOOTSTRAP}
    admin = confluent_kafka.admin.AdminClient(servers)
    new = confluent_kafka.admin.NewTopic(topic, 1, config={"delay.header.enable": "true"})
    admin.create_topics([new])[topic].result()
    settings = {"group.id": topic, "fetch.wait.max.ms": 10, "enable.partition.eof": True, "check.crcs": True}
    consumer = confluent_kafka.Consumer(servers | settings)
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    producer = confluent_kafka.Producer(servers)
    for end in range(15):
        event = consumer.poll(TIMEOUT)
        assert (event.error().name(), event.offset()) == ("_PARTITION_EOF", end), event.error()
        producer.produce(topic, "later", headers={"thalweg-delay": "1h"})
        assert producer.flush(TIMEOUT) == 0
    consumer.close()


delays("delays")
gaps("gaps")
transactions("transactions")
kafka_python("kafka-python")
asyncio.run(aio("aiokafka"))
confluent("confluent-classic", "classic")
confluent("confluent-consumer", "consumer")
