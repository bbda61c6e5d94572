# SPDX-License-Identifier: Apache-2.0
"""Sends the on_dead callbacks of a queue. letters.ts does the same for Node.

The workers' group also reads its dead-letter topic, and chains a callback with the acknowledgement of each letter.
This needs no code of the app, so it runs in the process that holds the leases, however busy the handlers are.
If the callback cannot carry all of the job's arguments and headers, it names the letter, and its worker reads that.
"""

import hashlib
import json
import threading
from collections.abc import Callable
from typing import Any, NamedTuple
from urllib.parse import quote

from .._base.codec import TAG
from .._base.errors import GatewayError
from .._base.gateway import POLL_SECONDS, RESPONSE_SECONDS, Gateway, backoff
from .._base.log import log
from .._base.values import PARENT_HEADER, SUMMARY_HEADER, encode
from .._jobs.job import NAME_MAX, TaskJob, decline_delay_ms, reason_json

DEAD_TYPE = "drmq.dead"
RUN_NAME = "drmq.on_dead"  # in the history, where the letter would otherwise count as a success of its task
LETTERS_MAX = 16
HEADERS_MAX, JOB_BYTES_MAX, JSON_BYTES_MAX = 1000, 4_000_000, 7_300_000  # the gateway's limits for a follow-up job
QUEUE_POLL_SECONDS = 0.5

type Message = dict[str, Any]


class Callbacks(NamedTuple):
    """The message of each task's callback, without its first argument. `others` is for tasks that are not listed."""

    by_task: dict[str, Message | None]
    others: Message | None
    knows_all: bool  # false if a task that is not listed must be left to another worker


def sizes(*texts: str) -> tuple[int, int]:
    """Returns the total size of the texts in bytes: unescaped, as the gateway counts them, and encoded as JSON."""
    return sum(len(text.encode(errors="replace")) for text in texts), len(encode(texts).encode())


def inherited(job: TaskJob) -> dict[str, str]:
    """Returns the headers that a callback inherits. The trace headers come first, in case not all headers fit."""
    pairs = (pair for pair in job.headers.items() if not pair[0].lower().startswith("drmq-"))
    return dict(sorted(pairs, key=lambda pair: pair[0] not in ("traceparent", "tracestate")))


def add_headers(message: Message, headers: dict[str, str]) -> bool:
    """Adds as many of the headers as a follow-up job can carry. Returns whether all fit."""
    own = message["headers"]
    is_complete = True
    raw, escaped = sizes(message["value"], message.get("key", ""), *own, *own.values())
    for name, value in headers.items():
        if name in own:
            continue
        more = sizes(name, value)
        if "\0" in name + value or len(own) >= HEADERS_MAX or not fits(raw + more[0], escaped + more[1]):
            is_complete = False
        else:
            own[name] = value
            raw = raw + more[0]
            escaped = escaped + more[1]
    return is_complete


def fits(raw: int, escaped: int) -> bool:
    return raw <= JOB_BYTES_MAX and escaped <= JSON_BYTES_MAX


def digest(value: str) -> str:
    return hashlib.sha256(value.encode()).hexdigest()


def callback_for(template: Message, queue: str, letter: Message, topic: str | None = None) -> Message:
    """Returns the message of the on_dead callback for a dead letter.

    `letter` is an item of the gateway's list of dead letters, and `topic` is its dead-letter topic, or None in a
    Capture.
    """
    position = "{partition}:{offset}".format_map(letter["origin"])
    job = TaskJob(queue, letter | {"delivery": 0, "attempt": 0})
    dead = {
        "job": letter["value"],
        "queue": queue,
        "id": position,
        "own_id": letter.get("id"),
        "error": letter.get("error") or letter.get("stderr") or "",
        "attempts": letter["attempts"],
        # The position of the first stored argument. It is 1 for a batch's callback, whose Batch is not stored.
        "first": int(SUMMARY_HEADER in job.headers),
    }
    data = json.loads(template["value"])
    own = template.get("headers", {}) | {PARENT_HEADER: f"{queue}/{position}"}
    data["args"].insert(0, {TAG: DEAD_TYPE, "value": dead})
    headers = inherited(job)

    def fitted() -> tuple[Message, bool]:
        message = template | {"value": encode(data), "headers": dict(own)}
        return message, add_headers(message, headers)

    def has_room() -> bool:
        return fits(*sizes(encode(data), template.get("key", ""), *own, *own.values()))

    if not topic:
        return template | {"value": encode(data), "headers": headers | own}
    message, has_headers = fitted()
    if has_headers and has_room():
        return message
    place = {"topic": topic, "partition": letter["partition"], "offset": letter["offset"]}
    dead["letter"] = place | {"sha256": digest(letter["value"])}
    if not has_room():
        dead["job"] = encode({"task": job.task, "args": []})
    return fitted()[0]


class LetterReader:
    def __init__(
        self,
        gateway: Gateway,
        group: str,
        queue: str,
        callbacks: Callbacks,
        stopping: threading.Event,
        warn: Callable[[str, GatewayError], None],
    ) -> None:
        self._gateway = gateway
        self._queue = queue
        self._callbacks = callbacks
        self._stopping = stopping
        self._warn = warn
        self._topics = f"/consumer-groups/{quote(group, safe='')}/topics"
        self._list = f"{self._topics}/{quote(queue, safe='')}/dead-letters"
        self._topic: str | None = None
        self._is_paused = False

    def begin(self, on_response: Callable[[], None]) -> None:
        """Returns once the cluster has stored the starting point, which must be before the worker takes a job."""
        failures = 0
        while not self._topic and not self._stopping.is_set():
            try:
                self._watch(existing=False)
                on_response()
            except GatewayError as error:
                self._fail(error, failures := failures + 1)

    def run(self, polls: Gateway, request: Message) -> None:
        body = encode(request | {"max_messages": LETTERS_MAX, "wait_ms": POLL_SECONDS * 1000})
        failures = 0
        headers = {"Drmq-Confirm-From": "1"}  # no start is confirmed, so a letter never uses up its attempts
        headers["Drmq-Reader"] = "watcher"
        while not self._stopping.is_set():
            try:
                if not self._topic:
                    self._watch(existing=True)  # the topic was deleted, so any letter is new
                    continue
                path = f"{self._topics}/{self._topic}/receive"
                reply = polls.once("POST", path, body, timeout=POLL_SECONDS + RESPONSE_SECONDS, headers=headers)
                if reply.get("paused") and not self._is_paused:
                    log.warning("on_dead waits, because topic %s is paused: %s", self._topic, reply["paused"])
                self._is_paused = "paused" in reply
                listed: dict[tuple[int, int], Message] = {}
                for message in reply["messages"]:
                    self._settle(message, listed)
                failures = 0
            except GatewayError as error:
                if error.status == 404 and self._topic:
                    self._topic = None
                else:
                    self._fail(error, failures := failures + 1)

    def _watch(self, existing: bool) -> None:
        self._topic = self._gateway.once("POST", f"{self._list}/watch", encode({"existing": existing}))["topic"]
        if not self._topic:
            self._stopping.wait(QUEUE_POLL_SECONDS)

    def _fail(self, error: GatewayError, failures: int) -> None:
        if self._stopping.is_set():
            return
        if not error.retriable:
            text = f"on_dead in queue {self._queue} cannot read the dead letters: {error}"
            raise GatewayError(text, error.status, error.problem)
        self._warn("watch for dead", error)
        self._stopping.wait(backoff(failures))

    def _request(self, method: str, path: str, body: str = "", headers: dict[str, str] | None = None) -> Message:
        """It retries briefly, because the letters of a failed request wait until their leases end."""
        return self._gateway.retry(method, path, body, seconds=0 if self._stopping.is_set() else 3, headers=headers)

    def _post(self, route: str, message: Message, fields: str, headers: dict[str, str] | None = None) -> None:
        body = f'{{"lease":{encode(message["lease"])},{fields}}}'
        try:
            self._request("POST", f"{self._topics}/{self._topic}/{route}", body, headers)
        except GatewayError as error:
            if "stale" not in error.problem:
                raise

    def _find(self, message: Message, listed: dict[tuple[int, int], Message]) -> Message | None:
        """Returns the letter with its job's id, or None if it was retried or deleted."""
        partition, offset = key = message["partition"], message["offset"]
        if key not in listed:
            page = self._request("GET", f"{self._list}?cursor={partition}-{offset}&limit={LETTERS_MAX}")
            listed.update(((one["partition"], one["offset"]), one) for one in page["dead_letters"])
        if key not in listed:  # a list from a node that lags must not cost a callback
            path = f"/consumer-groups/drmqctl-redrive/topics/{self._topic}/partitions/{partition}/messages/{offset}"
            if self._request("GET", path)["state"] not in ("done", "cancelled", "gone"):
                raise LookupError("The letter is not listed yet")
        return listed.get(key)

    def _settle(self, message: Message, listed: dict[tuple[int, int], Message]) -> None:
        task = TaskJob(self._queue, message).task
        callbacks = self._callbacks
        template = callbacks.by_task.get(task, callbacks.others) if task else None
        is_unknown = task and task not in callbacks.by_task and not callbacks.knows_all
        fields = f'"runs":[["{RUN_NAME}",null,null,null]]'
        try:
            if (template or is_unknown) and (letter := self._find(message, listed)):
                if not template:
                    raise LookupError(f"This worker has no task {str(task)[:NAME_MAX]!r}")
                callback = callback_for(template, self._queue, letter, self._topic)
                fields += f',"follow_ups":[{encode({"jobs": [callback]})}]'
            self._post("ack", message, fields)
        except (GatewayError, LookupError) as error:
            if isinstance(error, GatewayError) and not error.status:
                raise
            delay_ms = decline_delay_ms(message["delivery"])
            text = "Cannot send on_dead for letter %d:%d of %s, which is due again in %g s: %s"
            log.warning(text, message["partition"], message["offset"], self._topic, delay_ms / 1000, error)
            fields = f'"reason":{reason_json(str(error))},"delay_ms":{delay_ms}'
            self._post("nack", message, fields, {"Drmq-Decline": "1", "Drmq-No-Breaker": "1"})
