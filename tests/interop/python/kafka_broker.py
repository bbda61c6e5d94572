# SPDX-License-Identifier: Apache-2.0
"""kafka_broker.py JARS runs Apache Kafka in the current directory until SIGTERM, and prints its address when ready.

It needs tests/reference on the PYTHONPATH.
"""
import contextlib
import signal
import sys
from pathlib import Path

from brokers import Kafka
from protocol import load_definitions

jars = Path(sys.argv[1])
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
load_definitions(jars)
with contextlib.closing(Kafka(Path.cwd(), jars)) as kafka:
    kafka.wait_until_ready()
    print(f"127.0.0.1:{kafka.port}", flush=True)
    kafka.process.wait()
