# SPDX-License-Identifier: Apache-2.0
import asyncio
import json
import threading
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

import drmq
from drmq._base import threads
from drmq._base.gateway import Gateway
from drmq._jobs import joining
from drmq.testing import TemporaryNode
from support import WAIT, ctl, values

KINDS: dict[str, Callable[[int], dict[str, Any]]] = {
    "plain": lambda n: {},
    "key": lambda n: {"key": f"k{n}"},
    "id": lambda n: {"id": n},
    "until_finished": lambda n: {"id": n, "until_finished": True},
    "replace": lambda n: {"id": n, "replace": True},
}


class Posts(list[tuple[str, str]]):
    """The key and the body of each attempt to produce. `after` can pretend that the response was lost."""

    after: Callable[[], object] = int

    def sizes(self) -> list[int]:
        return [len(json.loads(body)) for _, body in self]

    def lose_first(self) -> None:
        if len(self) == 1:
            raise drmq.GatewayError("No response")


@pytest.fixture(scope="module")
def node() -> Iterator[TemporaryNode]:
    with TemporaryNode() as node:
        yield node


@pytest.fixture
def posts(node: TemporaryNode, monkeypatch: pytest.MonkeyPatch) -> Posts:
    def once(self: Gateway, method: str, path: str, body: str = "", **options: Any) -> Any:
        if "/produce" not in path:
            return real(self, method, path, body, **options)
        posts.append((options["key"] or options["headers"]["Drmq-Send-Key"], body))
        try:
            return real(self, method, path, body, **options)
        finally:
            posts.after()

    posts, real = Posts(), Gateway.once
    monkeypatch.setattr(Gateway, "once", once)
    monkeypatch.setattr(joining, "TURN_SECONDS", WAIT)
    monkeypatch.setenv("DRMQ_URL", node.url)
    monkeypatch.setenv("DRMQ_BROKERS", node.brokers)
    return posts


def gather(*sends: Any) -> list[Any]:
    async def main() -> Any:
        return await asyncio.wait_for(asyncio.gather(*sends, return_exceptions=True), WAIT)

    return list(asyncio.run(main()))


def test_each_kind_has_its_request_and_each_caller_its_job(posts: Posts) -> None:
    queue, kinds = drmq.Queue("kinds"), list(KINDS.values())
    sent = gather(*(queue.send_async(n, **kinds[n % 5](n)) for n in range(100)))
    stored = values("kinds")
    assert posts.sizes() == [20] * 5
    assert [stored[int(job.id[2:])] for job in sent] == list(range(100))
    posts.clear()
    gather(*map(queue.send_async, range(1001)))
    assert sorted(posts.sizes()) == [1, 1000]


def test_delayed_jobs_have_a_request_of_their_own(posts: Posts) -> None:
    queue, later = drmq.Queue("delays"), datetime.now(UTC) + timedelta(hours=1)
    gather(queue.send_async(0, delay="1h"), *map(queue.send_async, range(3)), queue.send_async(0, start_at=later))
    assert sorted(posts.sizes()) == [2, 3]


@pytest.mark.parametrize("option", ["delay", "expires"])
def test_a_job_that_a_compacted_queue_rejects_fails_alone(posts: Posts, option: str) -> None:
    ctl(f"topics create compact-{option} --partitions 4 --cleanup compact")
    queue = drmq.Queue(f"compact-{option}")
    _, bad = gather(queue.send_async(1, key="a"), queue.send_async(2, key="b", **{option: "1h"}))
    assert bad.status == 400 and values(queue.name) == [1]


def test_every_send_fails_if_no_thread_takes_it(posts: Posts, monkeypatch: pytest.MonkeyPatch) -> None:
    queue, pool = drmq.Queue("late"), threads.Pool()
    pool.executor.shutdown()  # as when the interpreter exits
    monkeypatch.setitem(threads.pools, queue._own_gateway.url, pool)
    assert [type(error) for error in gather(*map(queue.send_async, range(3)))] == [RuntimeError] * 3


def test_sends_with_hooks_are_joined_too(posts: Posts) -> None:
    app, arrived = drmq.App("hooked"), threading.Semaphore(0)
    task: Any = app.task(lambda _: None)
    app.before_send(lambda name, headers: headers.update(thread=threading.current_thread().name))
    real = joining.join

    def join(*arguments: Any) -> Any:
        try:
            return real(*arguments)
        finally:
            arrived.release()

    async def hold_the_loop() -> None:
        assert all(arrived.acquire(timeout=WAIT) for _ in range(10))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(joining, "join", join)
        *sent, _ = gather(*map(task.send_async, range(10)), hold_the_loop())
    assert posts.sizes() == [10] and len({job.id for job in sent}) == 10
    assert len({message["headers"]["thread"] for message in json.loads(posts[0][1])}) == 10


@pytest.mark.parametrize("kind", KINDS)
def test_an_invalid_or_large_job_fails_alone(posts: Posts, kind: str) -> None:
    ctl(f"topics create bad-{kind} --partitions 4 --max-message-bytes 1K")
    queue, options = drmq.Queue(f"bad-{kind}"), KINDS[kind]
    data: list[Any] = [*range(5), "x" * 2000, *range(6, 20)]
    sent = gather(*(queue.send_async(one, priority=9 * (n == 13), **options(n)) for n, one in enumerate(data)))
    assert (sent.pop(13).status, sent.pop(5).status) == (400, 413)
    assert not any(job.duplicate for job in sent) and len(posts) < 20
    assert sorted(values(queue.name)) == [n for n in range(20) if n not in (5, 13)]


@pytest.mark.parametrize("kind", KINDS)
def test_a_request_is_repeated_unchanged_although_a_caller_cancels(posts: Posts, kind: str) -> None:
    async def main() -> None:
        def cancel_and_lose() -> None:
            asyncio.run_coroutine_threadsafe(cancel(), loop).result()
            posts.lose_first()

        async def cancel() -> None:
            sends[0].cancel()
            await asyncio.wait(sends[:1])

        loop, posts.after = asyncio.get_running_loop(), cancel_and_lose
        sends = [asyncio.create_task(queue.send_async(n, **KINDS[kind](n))) for n in range(3)]
        assert [job.id for job in await asyncio.wait_for(asyncio.gather(*sends[1:]), WAIT)] == ["0:1", "0:2"]

    queue = drmq.Queue(f"lost-{kind}")
    asyncio.run(main())
    assert posts == [posts[0]] * 2 and values(queue.name) == [0, 1, 2]


def test_a_request_that_may_have_stored_jobs_is_not_split(posts: Posts) -> None:
    queue, posts.after = drmq.Queue("doubt"), posts.lose_first
    errors = gather(queue.send_async(1), queue.send_async(2, priority=9))
    assert posts.sizes() == [2, 2] and all("may have been stored" in str(error) for error in errors)

    gather(*(queue.send_async(n, id=n) for n in (1, 2)))
    ctl("topics alter doubt --max-message-bytes 1K")  # the Queue object has cached the earlier limit
    errors = gather(queue.send_async(3, id=3), queue.send_async("x" * 2000, id=4))
    assert posts.sizes() == [2] * 4 and all("may have been stored" in str(error) for error in errors)
    good, bad = gather(queue.send_async(5, id=5), queue.send_async("x" * 2000, id=6))
    assert not good.duplicate and bad.status == 413


def test_a_joined_send_takes_the_id_of_a_cancelled_job(posts: Posts) -> None:
    task: Any = drmq.App("ids", group="workers").task(lambda _: None)
    [first, kept] = gather(*(task.options(id=id).send_async(1) for id in "ab"))
    assert first.cancel()
    sent = gather(*(task.options(id=id).send_async(2) for id in "aab"))
    assert [(job.id, job.duplicate) for job in sent] == [("0:2", False), ("0:2", True), (kept.id, True)]
    assert posts.sizes() == [2, 3]
