# SPDX-License-Identifier: Apache-2.0
"""The contract of Django's tasks API."""
import asyncio
import contextlib
import importlib
import io
import os
import re
import subprocess
import sys
import threading
from datetime import timedelta
from pathlib import Path

import django.test.utils
import drmq
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.core.cache import cache
from django.core.management import call_command
from django.db import connections, transaction
from django.tasks import task_backends
from django.utils import timezone
from waiting import until


@pytest.fixture(scope="module")
def site(postgres, tmp_path_factory):
    os.environ.update(DJANGO_SETTINGS_MODULE="site_settings", SQLITE_FILE=str(tmp_path_factory.mktemp("site") / "db"))
    django.setup()
    for database in "default", "prepared":  # the latter is also the database "postgres"
        call_command("migrate", database=database, verbosity=0)
    yield importlib.import_module("site_tasks")
    connections.close_all()


@pytest.fixture
def work(site, start, drmq_node):
    return lambda alias: start(sys.executable, "-m", "drmq", f"drmq.django:{alias}", "--processes", "1")


def finished(result):
    until(lambda: result.refresh() or result.is_finished, 120)
    return result


@pytest.mark.parametrize("alias", ["default", "sqlite", "postgres", "prepared"])
def test_a_task_runs_once_if_its_transaction_commits_and_any_process_finds_it(site, work, drmq_node, alias):
    task, database = site.double.using(backend=alias), "default" if alias == "sqlite" else alias
    if alias != "default":
        drmq_node.kill()
    with contextlib.suppress(ZeroDivisionError), transaction.atomic(database):
        lost = task.enqueue(1)
        raise ZeroDivisionError
    with transaction.atomic(database):
        result = task.enqueue(2)
        with contextlib.suppress(ZeroDivisionError), transaction.atomic(database):
            task.enqueue(3)
            raise ZeroDivisionError
        later = task.using(run_after=timezone.now() + timedelta(hours=1), priority=100).enqueue(4)
    other = task.using(queue_name="long-" * 20).enqueue(number=5)
    waiting = task.get_result(result.id)
    assert (waiting.status, waiting.args, waiting.enqueued_at) == ("READY", [2], result.enqueued_at)
    if alias != "default":
        drmq_node.start()
    work(alias)
    cache.clear()
    for one, number in (result, 2), (other, 5):
        assert re.fullmatch(r"[\w-]{1,64}", one.id)
        assert finished(one).return_value == [2 * number, one.id] and one.attempts == 1
        assert one.enqueued_at <= one.started_at <= one.finished_at
    assert task.get_result(later.id).status == "READY"
    assert sorted(Path("runs").read_text().split()) == ["2", "5"]
    for id in lost.id, "", "nonsense", "other-" + 32 * "a", "default/os.system/0:0", "default/a.b/" + 32 * "a":
        with pytest.raises(drmq.django.exceptions.TaskResultDoesNotExist):
            task.get_result(id)


@pytest.mark.parametrize("alias, database", [("default",) * 2, ("sqlite", "default"), ("all_postgres", "postgres")])
def test_every_send_follows_the_transaction(site, drmq_node, start, alias, database):
    def send(first):
        task.schedule(f"s{first}", first, every="1h")
        queue.send(first)
        queue.schedule(f"s{first + 1}", every="1h")
        return [task.options(id=first).send(first), async_to_sync(task.send_async)(first + 1),
                *task.send_many([first + 2])], task.batch([first + 3, first + 4])

    def listed(*words):
        return subprocess.run(words, capture_output=True, text=True, timeout=120, check=True).stdout

    task = site.triples[alias]
    queue = task.app.queue("plain")
    with contextlib.suppress(ZeroDivisionError), transaction.atomic(database):
        lost, _ = send(10)
        direct = task.options(connection=False).send(1)
        raise ZeroDivisionError
    with pytest.raises(drmq.NoResult, match="rolled back"):
        lost[1].result()
    with transaction.atomic(database):
        jobs, batch = send(20)
        for wait in jobs[0].result, jobs[0].cancel, async_to_sync(jobs[1].result_async), batch.wait:
            with pytest.raises(drmq.Error, match="has not committed. Wait after"):
                wait()
    assert (batch.refresh().state, batch.total) == ("sending", 2)
    with task.app.worker("default"):
        assert [job.result(120) for job in (direct, *jobs)] + list(batch.wait(120).results()) == [3, 60, 63, 66, 69, 72]
    assert sorted(map(int, Path("runs").read_text().split())) == [1, 20, 21, 22, 23, 24]
    assert listed("drmq-recv", queue.name, "-e") == "20\n"
    assert re.findall(r"^s\d+", listed("drmqctl", "schedules", "list"), re.M) == ["s20", "s21"]
    assert jobs[0].id == "id:site_tasks.triple:20"


@pytest.mark.parametrize("alias", ["default", "sqlite"])
def test_a_job_can_be_sent_again_after_its_cancellation(site, drmq_node, alias):
    task = site.triples[alias].options(id=7)
    with task.app.worker("default"):
        with transaction.atomic():
            first = task.options(delay="1h").send(1)
        assert first.cancel()
        assert task.send(2).result(120) == 6


def test_a_send_after_the_commit_is_checked_and_copied_before_it(site, drmq_node):
    queue, data = drmq.django.app().queue("plain"), [1]
    with transaction.atomic():
        for options in {"priority": 9}, {"replace": True}:
            with pytest.raises(ValueError):
                queue.send(data, **options)
        queue.send(data)
        data.append(2)
    assert subprocess.check_output(["drmq-recv", "plain", "-e"], timeout=120) == b"[1]\n"


@pytest.mark.parametrize("block", [contextlib.nullcontext, transaction.atomic])
def test_a_manual_transaction_needs_the_outbox(site, drmq_node, block):
    task, plain = site.triples["default"], drmq.django.app().queue("plain")
    sends = [site.double.enqueue, task.send, plain.send, lambda n: task.batch([n]), lambda n: task.send_many([n]),
             lambda n: task.schedule("s", n, every="1h"), lambda n: plain.schedule("s", n, every="1h"),
             *map(async_to_sync, (site.double.aenqueue, task.send_async, plain.send_async))]
    transaction.set_autocommit(False)
    try:
        with block():
            for send in sends:
                with pytest.raises(drmq.Error, match='"outbox": True.*connection=False'):
                    send(1)
            assert task.options(connection=False).send(2).id == "0:0"
            assert async_to_sync(task.options(connection=False).send_async)(3).id == "0:1"
        lost = site.double.using(backend="sqlite").enqueue(4)
        assert site.double.using(backend="sqlite").get_result(lost.id).args == [4]
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)
    with pytest.raises(drmq.django.exceptions.TaskResultDoesNotExist):
        site.double.using(backend="sqlite").get_result(lost.id)
    assert task.send(5).id == "0:2"


def test_a_new_queue_gets_a_guess_although_no_queues_are_listed(site, drmq_node):
    backend = drmq.django.Backend("any", {"QUEUES": []})
    backend.enqueue(site.double, [1], {})
    assert backend.app.queue("default")._request("GET", "/topics/default")["guessed_group"] == "workers"


def test_a_subclass_keeps_its_task_class(site):
    class Own(drmq.django.Backend):
        task_class = object

    assert Own("own", {}).task_class is object


def test_a_commit_is_announced_after_its_end(site, postgres, monkeypatch):
    monkeypatch.setattr(drmq._outbox.sending.Waker, "next_time", 0)
    with drmq._outbox.table.connector("")() as listener:
        listener.execute("LISTEN drmq_outbox")
        with transaction.atomic("postgres"):
            site.double.using(backend="postgres").enqueue(1)
        assert [notice.payload for notice in listener.notifies(timeout=120, stop_after=1)] == ["default"]
        listener.execute("DELETE FROM drmq_outbox")


def test_the_migration_of_a_released_table_keeps_its_rows_and_can_be_shown(site, postgres):
    def schema():
        text = subprocess.check_output([postgres.programs / "pg_dump", "--schema-only"], text=True)
        return re.sub(r"\\\w*restrict.*", "", text)

    fresh = schema()
    released = (Path(__file__).parents[2] / "golden/outbox/v1.sql").read_text()
    shown = call_command("sqlmigrate", "drmq", "0002", database="postgres", stdout=io.StringIO())
    for migrate in lambda: postgres.psql(shown), lambda: call_command("migrate", database="postgres", verbosity=0):
        call_command("migrate", "drmq", "zero", database="postgres", verbosity=0)
        postgres.psql("DROP TABLE IF EXISTS drmq_outbox_leases;" + released)
        call_command("migrate", "drmq", "0001", fake=True, database="postgres", verbosity=0)
        migrate()
        assert schema() == fresh and postgres.psql("SELECT count(*) FROM drmq_outbox") == "8\n"
    postgres.psql("DELETE FROM drmq_outbox")
    for target in "0001", "0002":
        call_command("migrate", "drmq", target, verbosity=0)
    assert "CREATE TABLE" in call_command("sqlmigrate", "drmq", "0001", stdout=io.StringIO())


def test_failed_results_have_times_and_a_finished_task_is_not_repeated(site, work):
    work("default")
    failed, unstorable = finished(site.fail.enqueue()), finished(site.unstorable.enqueue())
    assert (failed.status, failed.attempts, failed.errors[0].exception_class) == ("FAILED", 2, KeyError)
    assert failed.enqueued_at - timedelta(seconds=1) <= failed.started_at <= failed.finished_at
    assert unstorable.status == "SUCCESSFUL"
    with pytest.raises(drmq.NoResult, match="not JSON"):
        unstorable.return_value
    assert Path("runs").read_text() == "unstorable\n"


def test_a_snooze_is_no_failure_and_the_settings_limit_a_queue(site, drmq_node):
    def on_finished(task_result, **_):
        statuses.append(task_result.status)

    app, statuses = drmq.django.app("limited"), []
    drmq.django.signals.task_finished.connect(on_finished)
    with app.worker("default"):
        result = finished(site.snooze.using(backend="limited").enqueue())
    assert (statuses, result.attempts) == (["SUCCESSFUL"], 1)
    settings = app.queue("default")._request("GET", "/consumer-groups/workers/topics/default/settings")
    assert (settings["rate"], settings["concurrency"]) == ("100/s", 2)
    with pytest.raises(ValueError, match="limits must look like"):
        drmq.django.Backend("wrong", {"OPTIONS": {"limits": {"rate": "1/s"}}})


def test_the_jobs_and_ids_of_earlier_versions_resolve(site, work, drmq_node):
    """Those jobs have no id. The cache led from the id of a deferred task to its position."""
    plain, deferred = "default/site_tasks.double/0:0", "default-" + 32 * "a"
    for n, headers in (1, {}), (2, {"django-task-id": deferred}):
        headers["django-enqueued-at"] = "2026-01-01T00:00:00+00:00"
        data = {"task": "site_tasks.double", "args": [n], "kwargs": {}}
        drmq_node.queue("default").send(data, headers=headers, keep_result="1h")
    cache.set(f"drmq:{deferred}", "default/site_tasks.double/0:1")
    work("default")
    results = [finished(site.double.get_result(id)).return_value for id in (plain, deferred)]
    assert results == [[2, plain], [4, deferred]]
    cache.set("drmq:" + 32 * "b", "0:1")
    assert site.double.get_result("default/site_tasks.double/" + 32 * "b").args == [2]


def test_without_the_outbox_a_lost_task_is_an_error_and_is_logged(site, drmq_node, caplog):
    drmq_node.kill()
    with pytest.raises(drmq.GatewayError), transaction.atomic():
        result = site.double.using(backend="hasty").enqueue(1)
    [record] = [record for record in caplog.records if record.levelname == "CRITICAL"]
    assert result.id in record.message and "site_tasks.double" in record.message and "outbox" in record.message


def test_a_missing_migration_is_found_at_the_start(site):
    with django.test.utils.override_settings(INSTALLED_APPS=[]):
        assert [error.id for error in task_backends["sqlite"].check()] == ["drmq.E001"]


def test_the_checks_reject_settings_that_can_lose_a_task_or_outlive_a_rollback(site, monkeypatch):
    def check(**options):
        return list(drmq.django.Backend("checked", {"OPTIONS": options}).check())

    def ids(**options):
        return [message.id for message in check(**options) if message.is_serious()]

    assert [ids(outbox=value) for value in (True, "all", False, "false")] == [[], [], [], ["drmq.E004"]]
    assert ids() == ["drmq.E003"] and re.search('"outbox": True.*"outbox": False', check()[0].hint)
    monkeypatch.setitem(django.conf.settings.DATABASES["postgres"], "ATOMIC_REQUESTS", True)
    assert (ids(outbox=True), ids(outbox=True, database="default")) == (["drmq.E005"], [])


def test_aenqueue_runs_plain_hooks_in_the_thread_of_the_orm(site, drmq_node, monkeypatch):
    async def on_loop(*_):
        seen.append("awaited")

    seen, hooks = [], [lambda *_: seen.append(threading.current_thread()), on_loop]
    monkeypatch.setattr(drmq.django.app(), "_before_send", hooks)
    async_to_sync(site.double.aenqueue)(1)
    assert seen == [threading.current_thread(), "awaited"]


def test_a_hook_also_runs_for_the_tasks_of_another_thread(site, drmq_node):
    seen, app = [], drmq.django.app()
    app.before_send(lambda *_: seen.append(threading.current_thread()))
    thread = threading.Thread(target=site.double.enqueue, args=[1])
    thread.start()
    thread.join()
    app._before_send.pop()
    assert seen == [thread]


def test_async_calls_leave_the_thread_of_the_orm_free_during_an_outage(site, drmq_node, monkeypatch):
    async def main():
        result = await site.double.aenqueue(1)
        for call in lambda: site.double.aenqueue(2), lambda: site.double.aget_result(result.id):
            drmq_node.kill()
            has_failed.clear()
            waiting = asyncio.ensure_future(call())
            assert await asyncio.to_thread(has_failed.wait, 120)
            await sync_to_async(drmq_node.start)()
            assert (await waiting).status == "READY"

    has_failed = threading.Event()
    monkeypatch.setattr(drmq._base.gateway, "backoff", lambda _: has_failed.set() or 0.05)
    async_to_sync(main)()
    with transaction.atomic():
        assert async_to_sync(site.double.aenqueue)(3).enqueued_at is None  # it waits for the commit


def test_a_django_without_the_tasks_api_is_rejected():
    program = "import sys; sys.modules['django.tasks'] = None; import drmq.django"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120)
    assert done.returncode == 1 and "ImproperlyConfigured: drmq.django needs Django 6 or later" in done.stderr
