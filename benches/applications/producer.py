"""A producer of kafka-python. See run.sh."""

import os
import sys
import time

import kafka

NAME = "kafka-python"


def report(result):
    # One write for each line, because the other applications share the file.
    os.write(1, f"{NAME} {result}\n".encode())


brokers, timeouts = sys.argv[1:]
settings = {"request_timeout_ms": 3000} if timeouts == "short" else {}
producer = kafka.KafkaProducer(bootstrap_servers=brokers.split(","), acks="all", **settings)
while True:
    for partition in range(6):
        sent = producer.send(NAME, b"x", partition=partition)
        sent.add_callback(lambda stored: report(f"{stored.partition} {time.time_ns() // 1_000_000}"))
        sent.add_errback(lambda _: report("failed"))
    time.sleep(0.25)
