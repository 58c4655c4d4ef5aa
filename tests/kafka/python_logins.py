"""Kafka's clients for Python log in with each mechanism. The variables PASSWORD and TOKEN have alice's secrets.
SHORT_TOKEN is valid until SHORT_TOKEN_END, in seconds since the Unix epoch.

python_logins.py BOOTSTRAP FOLDER_OF_CERTIFICATES
"""

import json
import os
import sys
import time

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

BOOTSTRAP, CERTS = sys.argv[1:]
PASSWORD, TOKEN = os.environ["PASSWORD"], os.environ["TOKEN"]
TIMEOUT = 60


class Token(AbstractTokenProvider):
    def token(self):
        return TOKEN


def kafka_python(mechanism):
    settings = {"security_protocol": "SSL", "ssl_certfile": f"{CERTS}/client.crt", "ssl_keyfile": f"{CERTS}/client.key"}
    if mechanism:
        settings = {"security_protocol": "SASL_SSL", "sasl_mechanism": mechanism, "sasl_oauth_token_provider": Token()}
        settings |= {"sasl_plain_username": "alice", "sasl_plain_password": PASSWORD}
    producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP, ssl_cafile=f"{CERTS}/ca.crt", **settings)
    producer.send("logins", b"kafka-python").get(TIMEOUT)
    producer.close()


def confluent(mechanism):
    settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism}
    if mechanism == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (TOKEN, time.time() + 3600)
    elif mechanism:
        settings |= {"sasl.username": "alice", "sasl.password": PASSWORD}
    else:
        settings = {"security.protocol": "SSL", "ssl.certificate.location": f"{CERTS}/client.crt"}
        settings["ssl.key.location"] = f"{CERTS}/client.key"
    settings |= {"bootstrap.servers": BOOTSTRAP, "ssl.ca.location": f"{CERTS}/ca.crt", "log_level": 3}
    producer, errors = confluent_kafka.Producer(settings), []
    producer.produce("logins", b"confluent-kafka", on_delivery=lambda error, _: errors.append(error))
    assert (producer.flush(TIMEOUT), errors) == (0, [None]), (mechanism, errors)


def begin_with_short_token():
    """Returns a function that checks that the connections outlive their first token."""
    end, connects = float(os.environ["SHORT_TOKEN_END"]), []
    tokens = [(os.environ["SHORT_TOKEN"], end - 4)]
    settings = {"bootstrap.servers": BOOTSTRAP, "ssl.ca.location": f"{CERTS}/ca.crt", "security.protocol": "SASL_SSL"}
    settings |= {"sasl.mechanism": "OAUTHBEARER", "statistics.interval.ms": 100}
    producer = confluent_kafka.Producer(
        settings,
        oauth_cb=lambda _: tokens.pop() if tokens else (TOKEN, end + 3600),
        stats_cb=lambda text: connects.extend(one["connects"] for one in json.loads(text)["brokers"].values()),
    )

    def write():
        producer.produce("logins", b"again")
        assert producer.flush(TIMEOUT) == 0

    def check():
        while time.time() < end + 1:
            producer.poll(0.1)
        write()
        producer.poll(0.3)
        assert max(connects) == 1, connects

    write()
    return check


check_new_login = begin_with_short_token()
for one in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", None):
    kafka_python(one)
    confluent(one)
check_new_login()
