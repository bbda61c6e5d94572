# SPDX-License-Identifier: Apache-2.0
"""Parses the option outbox.

No error may quote the option, because it can contain a password. The errors of libpq often do quote it.
"""

import contextlib
import importlib
import re
from collections.abc import Callable
from typing import Any
from urllib.parse import quote, unquote, unquote_plus

from .._base.errors import Error
from .table import connector

FORM = 'The option outbox must be for PostgreSQL, as in "postgresql://USER:PASSWORD@HOST/NAME" or "dbname=NAME"'
ENCODING = "In a password, write @ as %40, / as %2F and % as %25"
URL = re.compile(r"postgres(?:ql)?(\+\w+)?://(.*)", re.DOTALL)
LOGIN = re.compile(r"([^:/?\[]*):([^@]*)@(.*)", re.DOTALL)
# Parameters of SQLAlchemy and its drivers that do not concern the forwarder's connection.
IGNORED = {
    "async_fallback",
    "command_timeout",
    "max_cached_statement_lifetime",
    "prepare_threshold",
    "prepared_statement_cache_size",
    "statement_cache_size",
    "timeout",
}
SSL_MODES = "disable", "allow", "prefer", "require", "verify-ca", "verify-full"


def requote(text: str, decode: Callable[..., str] = unquote) -> str:
    return quote(decode(text, errors="surrogateescape"), "", errors="surrogateescape")


def translate_query(query: str, is_sqlalchemy: bool) -> str:
    """Translates the query of a URL for libpq.

    SQLAlchemy repeats host=NAME:PORT for several servers, which libpq takes as lists of hosts and ports. asyncpg uses
    the name ssl for sslmode.
    """
    pairs = [(name, value) for name, _, value in (one.partition("=") for one in query.split("&") if one)]
    if is_sqlalchemy:  # it reads + as a space, and ignores a parameter without a value
        pairs = [(name, requote(value, unquote_plus)) for name, value in pairs if value]
    else:  # libpq rejects an unescaped = or space, and both are common in the value of "options"
        pairs = [(name, re.sub(r"=|(?<=\S) +(?=\S)", lambda match: quote(match[0]), value)) for name, value in pairs]
    hosts = [unquote(value) for name, value in pairs if name == "host"]
    parts = [re.fullmatch(r"([\w.-]+)(?::(\d+))?", host) for host in hosts]
    if (servers := [part for part in parts if part]) and len(servers) == len(hosts) and any(one[2] for one in servers):
        pairs = [pair for pair in pairs if pair[0] != "host"]
        pairs += [("host", ",".join(one[1] for one in servers)), ("port", ",".join(one[2] or "" for one in servers))]
    return "&".join(
        f"{'sslmode' if name == 'ssl' and value in SSL_MODES else name}={value}"
        for name, value in pairs
        if name not in IGNORED
    )


class Dsn:
    """A connection string of libpq, or a URL of SQLAlchemy. It needs psycopg only to connect."""

    def __init__(self, value: Any) -> None:
        text = value.render_as_string(hide_password=False) if hasattr(value, "render_as_string") else value
        if not isinstance(text, str):
            raise TypeError(f"{FORM}, and cannot be of type {type(value).__name__}")
        self._is_ambiguous = False  # whether the host or the database may be a part of the password
        if url := URL.fullmatch(text):
            text = self._translate(url[2], is_sqlalchemy=bool(url[1]) or text is not value)
        elif text.strip() and not re.match(r"\s*\w+\s*=", text):
            raise ValueError(FORM)
        self._text = text

    def _translate(self, rest: str, is_sqlalchemy: bool) -> str:
        login, match = "", LOGIN.fullmatch(rest)
        # If the URL has no path, libpq takes an @ in the query's password for the end of a login.
        has_cut_query = bool(re.match(r"[^@/]*[?&]password=[^/]*@", rest))
        # SQLAlchemy allows characters such as / in a password, and libpq does not. In a URL for libpq, a "password"
        # that looks like a port and a path is therefore left as it is.
        if match and (is_sqlalchemy or not re.match(r"\d*(,.*)?" + ("[/?]" if "@" in match[1] else "/"), match[2])):
            login, rest = f"{requote(match[1])}:{requote(match[2])}@", match[3]
            if re.match("[^/?]+@", rest):
                raise ValueError(f"{FORM}. {ENCODING}")
        self._is_ambiguous = has_cut_query or (bool(match) and "@" in rest)
        if not login and (user := re.match("[^@/]*@", rest)):  # libpq allows a question mark in the user name
            login, rest = user[0], rest[user.end() :]
        place, _, query = rest.partition("?")
        return f"postgresql://{login}{place}" + (query and f"?{translate_query(query, is_sqlalchemy)}")

    def check(self) -> None:
        """Raises an error if no attempt to connect could succeed. If psycopg is missing, the forwarder reports it."""
        try:
            psycopg = importlib.import_module("psycopg")
        except ImportError:
            return
        problem = f"it cannot be parsed. {ENCODING}, or quote the password if it is not in a URL"
        try:
            options = psycopg.conninfo.conninfo_to_dict(self._text)
            if not re.fullmatch(r"[\d\s,+]*", options.get("port", "")):
                problem = "its port is not a number"
            elif options.get("sslmode", "prefer") not in SSL_MODES:
                problem = f"its sslmode is not one of {', '.join(SSL_MODES)}"
            else:
                return
        except (psycopg.Error, ValueError) as error:
            unknown = re.search(r'invalid (?:URI query parameter:|connection option) ("\w+")', str(error))
            if unknown and not self._is_ambiguous and "password" not in self._text:
                problem = f"libpq has no parameter {unknown[1]}"
        raise ValueError(f"The option outbox is invalid: {problem}")

    def connect(self) -> Any:
        self.check()
        psycopg = importlib.import_module("psycopg")
        with contextlib.suppress(*[psycopg.Error, ValueError] * self._is_ambiguous):
            return connector(self._text)()
        raise Error(f"Cannot connect to the database. The reason is hidden, because the URL has a stray @. {ENCODING}")
