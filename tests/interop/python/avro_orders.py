# SPDX-License-Identifier: Apache-2.0
"""avro_orders.py URL send ID [FIELD[=DEFAULT]]... | URL read: orders in Avro, through a schema registry."""
import json
import os
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

CONFIG = {"bootstrap.servers": os.environ["KAFKA"], "enable.metrics.push": False}
CONTEXT = SerializationContext("orders", MessageField.VALUE)


def send(registry: SchemaRegistryClient, id: str, *more: str) -> None:
    """Registers a schema with these fields, and sends an order in which each has the id as its value."""
    fields = [dict(zip(("name", "default"), field.split("=")), type="string") for field in ("id", *more)]
    serialize = AvroSerializer(registry, json.dumps(dict(type="record", name="Order", fields=fields)))
    producer, errors = Producer(CONFIG | {"enable.idempotence": True}), []
    producer.produce("orders", serialize({field["name"]: id for field in fields}, CONTEXT),
                     on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None], errors


def read(registry: SchemaRegistryClient) -> None:
    deserialize = AvroDeserializer(registry)
    consumer = Consumer(CONFIG | {"group.id": "reader", "enable.partition.eof": True})
    consumer.assign([TopicPartition("orders", 0, OFFSET_BEGINNING)])
    while not (message := consumer.poll()).error():
        print(json.dumps(deserialize(message.value(), CONTEXT)))
    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
    consumer.close()


{"send": send, "read": read}[sys.argv[2]](SchemaRegistryClient({"url": sys.argv[1], "timeout": 120}), *sys.argv[3:])
