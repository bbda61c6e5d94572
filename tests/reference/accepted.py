# SPDX-License-Identifier: Apache-2.0
"""The accepted differences from Kafka: for each subject of the table in docs/kafka.md, the lines that it explains."""
ACCEPTED = {
    "Leader epochs": [r"\.LeaderEpoch: 0 in Kafka, -1 in DRMQ"],
}
