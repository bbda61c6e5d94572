# SPDX-License-Identifier: Apache-2.0
"""Reads tests/tiers, which says when each test file runs."""

import re
from collections.abc import Iterable
from pathlib import Path

TABLE = Path("tests/tiers")
# Each tier includes those before it.
TIERS = "check", "ci", "release"
ROW = re.compile(rf"({'|'.join(TIERS)})\s+(\S+)(\s+online)?\s*(#.*)?")


def source_of(test: str) -> str:
    """Returns the file of the tree from which a test was built, without the seed or variant of this run."""
    path = re.split(r"[@ ]", test)[0].removeprefix("./")
    if found := re.fullmatch(r"build/.*/(?:replay|fuzz)-([\w-]+)", path):
        return f"tests/fuzz/fuzz-{found[1]}.c"
    if found := re.fullmatch(r"build/(?:.*/)?(tests/unit/.*)", path.replace("tests/streams/", "tests/unit/io/")):
        return f"{found[1]}.c"
    return path


class Tiers:
    def __init__(self) -> None:
        self.ranks: dict[str, int] = {}
        self.online: set[str] = set()
        for number, line in enumerate(TABLE.read_text().splitlines() if TABLE.exists() else [], 1):
            if not line.strip() or line.startswith("#"):
                continue
            if not (row := ROW.fullmatch(line)):
                raise SystemExit(f"{TABLE}:{number}: Expected one of {', '.join(TIERS)}, and then a file.")
            if row[2] in self.ranks:
                raise SystemExit(f"{TABLE}:{number}: {row[2]} already has a tier.")
            self.ranks[row[2]] = TIERS.index(row[1])
            if row[3]:
                self.online.add(row[2])

    def is_in(self, test: str, tier: str) -> bool:
        """A file without a row is in every tier, so that it cannot be left out by mistake."""
        return self.ranks.get(source_of(test), 0) <= TIERS.index(tier)

    def is_online(self, test: str) -> bool:
        return source_of(test) in self.online

    def missing(self, tests: Iterable[str], tier: str) -> list[str]:
        """Returns the files of the tier that are not among these tests."""
        if not self.ranks:
            return [str(TABLE)]
        return sorted({source for source in self.ranks if self.is_in(source, tier)} - set(map(source_of, tests)))
