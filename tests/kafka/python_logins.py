"""Kafka's clients for Python log in with each mechanism. The variables PASSWORD and TOKEN have alice's secrets.

python_logins.py BOOTSTRAP FOLDER_OF_CERTIFICATES
"""

import os
import sys
import time

import confluent_kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

import kafka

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


for one in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", None):
    kafka_python(one)
    confluent(one)
