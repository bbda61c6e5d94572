# SPDX-License-Identifier: Apache-2.0
"""What a bystander is not promised during an event. The cause must be in a client that DRMQ cannot change."""
import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Exemption:
    event: str
    bystanders: str  # a regular expression
    reason: str
    in_guide: str  # the words with which the event's guide names it
    faults: tuple = ()  # the kinds that are accepted; without any, the operator restarts the bystander instead


EXEMPTIONS = [
    Exemption("rotate", "kafka_.*", "librdkafka reads ssl.ca.location once, when the client is created.",
              "Kafka clients"),
    Exemption("address", "kafka_transactions",
              "librdkafka ignores the address in a FindCoordinator response for a transaction, and keeps the one that "
              "it had for that node until another node becomes the coordinator.",
              "transactional producers that use librdkafka"),
]


def exemptions_of(event, bystander):
    return [e for e in EXEMPTIONS if e.event == event and re.fullmatch(e.bystanders, bystander)]
