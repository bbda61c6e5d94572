# SPDX-License-Identifier: Apache-2.0
"""Debian's PostgreSQL in a temporary directory. It listens only on a Unix socket there."""
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from waiting import until

# PostgreSQL does not run as root.
USER = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}


class Postgres:
    def __init__(self, *settings, parent=None):
        self.programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        self.directory, self.settings = tempfile.mkdtemp(prefix="drmq-pg-", dir=parent or "/tmp"), settings
        self.environment = {"PGHOST": self.directory, "PGPORT": "5432", "PGUSER": "shop", "PGDATABASE": "postgres"}
        self.dsn = f"host={self.directory} port=5432 user=shop dbname=postgres"
        if USER:
            shutil.chown(self.directory, "nobody")
        subprocess.run([self.programs / "initdb", "-D", "data", "-U", "shop", "-A", "trust", "--no-sync", "--no-locale",
                        "-E", "UTF8"], cwd=self.directory, stdout=subprocess.DEVNULL, check=True, **USER)
        self.start()

    def start(self):
        settings = "listen_addresses=", "port=5432", f"unix_socket_directories={self.directory}", *self.settings
        with open(f"{self.directory}/log", "a") as log:
            self.process = subprocess.Popen([self.programs / "postgres", "-D", "data", *(f"-c{s}" for s in settings)],
                                            cwd=self.directory, stdout=log, stderr=log, **USER)
        until(lambda: subprocess.run([self.programs / "pg_isready", "-q", "-d", self.dsn]).returncode == 0, 120)

    def crash(self):
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def psql(self, script):
        command = [self.programs / "psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.dsn]
        return subprocess.check_output(command, input=script, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.crash()
        shutil.rmtree(self.directory)


class PgBouncer:
    """In transaction mode, in front of a Postgres. It listens in the same directory."""

    def __init__(self, postgres):
        self.environment, self.directory = {"PGPORT": "6432"}, Path(postgres.directory)
        (self.directory / "users").write_text('"shop" ""\n')
        (self.directory / "pool.ini").write_text(
            f"[databases]\n* = host={self.directory} port=5432\n[pgbouncer]\nlisten_port = 6432\n"
            f"unix_socket_dir = {self.directory}\nauth_type = trust\nauth_file = users\npool_mode = transaction\n"
            "server_login_retry = 1\n"
        )
        program = shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
        with open(self.directory / "pool.log", "w") as log:
            self.process = subprocess.Popen([program, "pool.ini"], cwd=self.directory, stderr=log, **USER)
        until((self.directory / ".s.PGSQL.6432").exists)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        for path in self.directory.glob(".s.PGSQL.6432*"):
            path.unlink()
