#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""matrix.py [WAY_OUT]...: see README.md."""
import sys
import traceback
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "kafka"))

from kinds import DAY_MS, KINDS  # noqa: E402
from node import Node  # noqa: E402
from waiting import directory_with_logs, show_logs  # noqa: E402
from ways_in import WAYS_IN  # noqa: E402
from ways_out import WAYS_OUT  # noqa: E402


def expected(send, read):
    """Returns (kind, message) for each message that must come out."""
    sent = [(kind, m) for kind, m in KINDS.items() if kind not in send.cannot]
    visible = [(kind, m) for kind, m in sent if m.ttl_ms != 1 and not (read.is_group and m.delay_ms == DAY_MS)]
    return [(kind, read.expect(m)) for kind, m in visible if read.expect(m)]


def differences(node, topic, read):
    wanted = expected(WAYS_IN[topic], read)
    found = read(node, topic, len(wanted))
    if len(found) != len(wanted):
        yield f"keys {[m.key for m in found]}, not {[m.key for _, m in wanted]}"
        return
    for (kind, a), b in zip(wanted, found):
        for field in read.fields:
            if getattr(a, field) != getattr(b, field) and (field != "timestamp" or a.timestamp):
                yield f"{kind}: the {field} is {getattr(b, field)!r:.100}, not {getattr(a, field)!r:.100}"


def problems(node, read):
    for topic in WAYS_IN:
        try:
            yield from (f"in by {topic}: {text}" for text in differences(node, topic, read))
        except Exception:
            yield f"in by {topic}: {traceback.format_exc(limit=-2)}"
            return


def main(names):
    failed = False
    print(f"1..{len(names)}")
    with directory_with_logs() as directory, Node(Path(directory)).running() as node:
        for topic, send in WAYS_IN.items():
            node.run("drmqctl", "topics", "create", topic)
            for kind, m in KINDS.items():
                if kind not in send.cannot:
                    send(node, topic, m)

        for number, name in enumerate(names, 1):
            found = "\n".join(problems(node, WAYS_OUT[name]))
            failed |= bool(found)
            print(*(f"# {line}\n" for line in found.splitlines()), "not " * bool(found), f"ok {number} - out by {name}",
                  sep="", flush=True)
        if failed:
            show_logs(directory)
    return int(failed)


sys.exit(main(sys.argv[1:] or list(WAYS_OUT)))
