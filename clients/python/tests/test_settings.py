# SPDX-License-Identifier: Apache-2.0
"""The forms of the option outbox, and the secrets that settings can hold."""

import contextlib
import random
import re
import socket
import subprocess
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import drmq
from drmq._outbox.dsn import Dsn
from support import WAIT

psycopg, sqlalchemy = pytest.importorskip("psycopg"), pytest.importorskip("sqlalchemy")
SECRET = "5ec2e7"


@pytest.fixture
def port() -> Iterator[int]:
    """Yields a port that refuses connections, because it is bound but not listening."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


def options_of(value: object) -> Any:
    (dsn := Dsn(value)).check()
    return psycopg.conninfo.conninfo_to_dict(dsn._text)


@pytest.mark.parametrize(
    ("url", "options"),
    [
        ("postgresql+asyncpg://", ""),
        ("postgresql+psycopg2:///shop?host=/run/pg", "dbname=shop host=/run/pg"),
        ("postgresql+asyncpg://a@h?ssl=require&prepared_statement_cache_size=0", "user=a host=h sslmode=require"),
        ("postgresql+psycopg:///d?host=a:1&host=b:2", "dbname=d host=a,b port=1,2"),
        ("postgresql+pg8000://a:12/#?%@[::1]:5/d", "user=a password=12/#?% host=::1 port=5 dbname=d"),
        ("postgresql://a:b/c@h", "user=a password=b/c host=h"),
        ("postgres://h:5/d?user=a@b", "host=h port=5 dbname=d user=a@b"),
        ("postgresql://a:p%40@h:1,i:2/d?ssl=true", "user=a password=p@ host=h,i port=1,2 dbname=d sslmode=require"),
        ("postgresql://a@h:5?application_name=b@c", "user=a host=h port=5 application_name=b@c"),
        ("postgresql+psycopg://?options=-c+search_path=app&sslmode=", "options='-c search_path=app'"),
        ("postgresql://?options=-c search_path=app&password=a+b", "options='-c search_path=app' password=a+b"),
        (" host = h password='a b'", "host=h password='a b'"),
    ],
)
def test_the_forms_of_outbox(url: str, options: str) -> None:
    assert options_of(url) == psycopg.conninfo.conninfo_to_dict(options)


def test_a_random_url_means_what_it_does_to_sqlalchemy() -> None:
    chance = random.Random(1)
    for _ in range(500):
        password = "".join(chance.choices(["%", "%41", *"a1:/?#&=[], \\'é"], k=chance.randint(1, 6)))
        text = f"postgresql+asyncpg://anna:{password}@db:5/shop"
        expected = {"user": "anna", "host": "db", "port": "5", "dbname": "shop"}
        for value in text, (url := sqlalchemy.make_url(text)):
            if "\N{REPLACEMENT CHARACTER}" not in url.password:
                assert options_of(value) == expected | {"password": url.password}


def test_a_random_query_means_what_it_does_to_sqlalchemy() -> None:
    chance = random.Random(3)
    for _ in range(500):
        value = "".join(chance.choices(["%", "%41", "%2B", *"g:/?#=+[], \\'é"], k=chance.randint(0, 6)))
        url = sqlalchemy.make_url(text := f"postgresql+psycopg:///shop?options={value}")
        for one in text, url, url.set(drivername="postgresql"):
            assert options_of(one) == {"dbname": "shop", **url.query}, text


def test_a_mutated_url_that_libpq_can_use_keeps_its_meaning() -> None:
    """A URL that libpq cannot use must either be accepted or raise ValueError."""
    chance, compared = random.Random(4), 0
    seeds = "a:b@h:5/d?user=c&password=e", "a@[::1]:5,i:6?application_name=b@c", "%2Frun:5/d", "/d?host=/run&ssl=true"
    for _ in range(5000):
        rest = chance.choice(seeds)
        for _ in range(chance.randint(0, 3)):
            at, piece = chance.randint(0, len(rest)), chance.choice(["", "%40", "%ff", *"a5@:/?#&=+%[],\n\0é"])
            rest = rest[:at] + piece + rest[at + chance.randint(0, 3) :]
        text, expected, actual = f"postgresql://{rest}", None, None
        with contextlib.suppress(psycopg.Error, ValueError):
            expected = psycopg.conninfo.conninfo_to_dict(text)
        with contextlib.suppress(ValueError):
            actual = options_of(text)
        # libpq parses some hosts and ports to which it can never connect, and ends the text at a NUL.
        if expected is not None and "\0" not in text and re.fullmatch(r"[\d,]*", expected.get("port", "")):
            if not re.search(r"[]@?]|^[^/:]*:\d*$", expected.get("host", "")):
                assert actual == expected, text
                compared += 1
    assert compared > 1000


def test_no_random_text_is_quoted_in_an_error() -> None:
    chance = random.Random(2)
    for _ in range(2000):
        password = "".join(chance.choices([SECRET, SECRET, *"@%:/?#&=[], '\0"], k=chance.randint(1, 5)))
        form = chance.choice(["postgresql://a:{}@h/d", "postgresql://?password={}", "password={}"])
        try:
            Dsn(form.format(password)).check()
        except ValueError as error:
            assert SECRET not in "".join(traceback.format_exception(error)), password


@pytest.mark.parametrize("value", ["mysql://a:SECRET@h/d", "sqlite://", "shop", "postgresql://a:b@SECRET@h", True, b""])
def test_an_outbox_that_can_never_work_fails_at_once(value: Any) -> None:
    with pytest.raises((TypeError, ValueError), match="The option outbox") as raised:
        drmq.App("tasks", outbox=value)
    assert "SECRET" not in str(raised.value)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ("postgresql:///d?colour=red", 'no parameter "colour"'),
        ("postgresql://h:x/d", "port"),
        ("sslmode=on", "sslmode"),
        (f"password=a {SECRET}", "cannot be parsed"),
    ],
)
def test_a_worker_with_an_invalid_outbox_does_not_start(
    start: Callable[..., subprocess.Popen[bytes]], value: str, text: str
) -> None:
    Path("invalid.py").write_text(f"import drmq\napp = drmq.App('tasks', outbox={value!r})\napp.task(lambda: None)")
    for option in "--processes=1", "--outbox=forward":
        assert start("-m", "drmq", "invalid", option).wait(WAIT) == 1
    assert (log := Path("log").read_text()).count(text) == 2 and SECRET not in log
    with pytest.raises(ValueError, match=text):
        drmq.App("tasks", outbox=value).worker()


@pytest.mark.parametrize(
    "form",
    [
        "postgresql+asyncpg://a:{secret}@127.0.0.1:{port}/d",
        "postgresql://a:{secret}/{secret}@127.0.0.1:{port}/d",
        "postgresql://127.0.0.1:{port}/d?password={secret}",
        "host=127.0.0.1 port={port} password={secret}",
        "postgresql://a:b@127.0.0.1:{port}/{secret}@h/d",
        "postgresql://?password=a@%2Fnowhere%2F{secret}",
    ],
)
def test_a_failure_to_connect_shows_no_password(form: str, port: int) -> None:
    app = drmq.App("tasks", outbox=form.format(secret=SECRET, port=port))
    with pytest.raises((psycopg.OperationalError, drmq.Error)) as raised:
        assert app._outbox
        app._outbox()
    assert SECRET not in "".join(traceback.format_exception(raised.value)) + repr([raised.value, vars(app)])


@pytest.mark.parametrize(
    ("name", "form"),
    [
        ("token", "{secret}"),
        ("token", "{secret} é"),
        ("token_file", "drmq_0123456789abcdef_{secret}"),
        ("token_file", "eyJa.{secret}.b"),
        ("url", "http://a:[{secret}]@127.0.0.1"),
        ("url", "http://a:{secret}/@127.0.0.1"),
        ("url", "http://127.0.0.1:{port}/{secret}@h"),
        ("url", "http://127.0.0.1:{port}#{secret}"),
    ],
)
def test_a_failed_request_shows_no_token(name: str, form: str, port: int) -> None:
    options: Any = {"url": f"http://127.0.0.1:{port}", name: form.format(secret=SECRET, port=port)}
    with pytest.raises((ValueError, drmq.GatewayError)) as raised:
        drmq.App("tasks", **options).ping()
    assert SECRET not in "".join(traceback.format_exception(raised.value)) + repr(raised.value)


def test_the_queue_of_an_app() -> None:
    app = drmq.App(queue="shop")
    assert [app.task(lambda: 1).queue, app.task(name="mail", queue="tasks")(lambda: 1).queue] == ["shop", "tasks"]
    assert app.queue("other").name == "other"
    assert [app.name, drmq.App("shop.mail").name, drmq.App("mail", name="shop").name] == ["shop", "shop.mail", "shop"]
    for name in None, "shop":
        with pytest.raises(TypeError, match=r'add queue="tasks".*add ids_per_task=False'):
            drmq.App(name=name)
    for ids_per_task in True, False:
        with pytest.raises(TypeError, match=r'add queue="tasks" and keep its other options$'):
            drmq.App(ids_per_task=ids_per_task)
    with pytest.raises(ValueError, match="queue's name"):
        drmq.App("a b")
