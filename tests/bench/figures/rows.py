# SPDX-License-Identifier: Apache-2.0
"""A published row: its description in a TOML file of this folder, and its turns in the results."""

import math
from dataclasses import dataclass, replace
from statistics import median
from typing import Any

Json = dict[str, Any]

PAIRS_MIN = 5
# A side is better only if the median of the pairs differs by this factor, and this share of them agrees. Four of five
# pairs often agree by chance, so a claim for DRMQ needs all of them.
CLEAR_FACTOR = 1.1
OWN_SHARE, PEER_SHARE = 1, 0.8
TIME_UNITS = "µs", "ms", "s"


class PublishError(Exception):
    pass


def number(value: float, digits: int = 3) -> str:
    """Rounds to that many significant digits."""
    if value == 0:
        return "0"
    value = float(f"{value:.{digits}g}")
    return f"{value:,.{max(0, digits - 1 - math.floor(math.log10(abs(value))))}f}"


@dataclass
class Row:
    id: str
    table: str
    title: str
    unit: str
    turns: dict[str, list[float]]  # by side, with DRMQ first
    has_peer: bool
    better: str = ""
    settings: str = ""
    only_drmq_syncs: bool = False
    version: str = ""  # of DRMQ; empty if the row has not been measured
    cpu_unit: str = ""  # of the figure ID-cpu, which a table of workloads shows in the same line
    cpu: "Row | None" = None
    ratio: str = ""  # the words after the ratio, if the figure is neither a rate nor a duration
    full_title: str = ""  # for the README, if the title needs the rows above it
    never_best: bool = False  # the figure is not a typical throughput or latency of its table

    @property
    def other(self) -> str | None:
        return next((side for side in self.turns if side != "DRMQ"), None)

    @property
    def is_steady(self) -> bool:
        """The benchmarks add "not steady" to the peer's name if either side has not finished warming up."""
        return "not steady" not in (self.other or "")

    @property
    def ratio_words(self) -> str:
        return self.ratio or ("as fast" if self.unit.endswith("/s") else "as long" if self.unit in TIME_UNITS else "")

    def value(self, side: str) -> float:
        return median(self.turns[side])

    def amount(self, side: str) -> str:
        if not self.turns:
            return "not measured"
        space = "" if self.unit[:1] in ("/", "%", "") else " "
        return number(self.value(side), 3 if self.value(side) >= 10 else 2) + space + self.unit

    def ratios(self) -> list[float]:
        """DRMQ's figure divided by the other side's, for each pair of turns."""
        return [own / other for own, other in zip(*self.turns.values(), strict=True)]

    def advantages(self) -> list[float]:
        """The factor by which DRMQ is better in each pair of turns. It is below 1 if DRMQ is worse."""
        return [ratio if self.better == "higher" else 1 / ratio for ratio in self.ratios()]

    def winner(self) -> str | None:
        """Returns the side that is clearly better, if there is one."""
        own = self.advantages()
        for side, factors, share in ("DRMQ", own, OWN_SHARE), (self.other, [1 / f for f in own], PEER_SHARE):
            if median(factors) >= CLEAR_FACTOR and sum(f > 1 for f in factors) >= share * len(factors):
                return side
        return None


def check_plan(plan: Json) -> None:
    """Finds mistakes in the TOML files before an hour of measuring does."""
    required = {"id", "table", "title", "unit"}
    optional = {"better", "settings", "only_drmq_syncs", "cpu_unit", "ratio", "full_title", "never_best"}
    kinds = {table["name"]: table["kind"] for table in plan["table"]}
    for row in plan["row"]:
        name = f'The row "{row.get("id")}"'
        if wrong := (row.keys() - optional) ^ required:
            raise PublishError(f"{name} has missing or unknown keys: {', '.join(sorted(wrong))}")
        if row["table"] not in kinds:
            raise PublishError(f'{name} names the unknown table "{row["table"]}".')
        if kinds[row["table"]] == "peers" and (row.get("better") not in ("higher", "lower") or not row.get("settings")):
            raise PublishError(f"{name} must say which direction is better, and how the peer was tuned.")
        if kinds[row["table"]] == "workloads" and row.get("better") not in ("higher", "lower"):
            raise PublishError(f"{name} must say which direction is better.")
    row_kinds = {row["id"]: kinds[row["table"]] for row in plan["row"]}
    for line in plan["headline"]:
        if "id" not in line:
            check_choice(plan, line)
            continue
        if row_kinds.get(line["id"]) not in ("peers", "workloads", "baseline"):
            raise PublishError(f'The headline "{line["id"]}" is not a row with a peer.')
        if row_kinds[line["id"]] == "baseline" and line.get("better") not in ("higher", "lower"):
            raise PublishError(f'The headline "{line["id"]}" must say which direction is better.')


def check_choice(plan: Json, line: Json) -> None:
    """Checks a headline that shows the best or the worst row of some tables."""
    compared = {table["name"] for table in plan["table"] if table["kind"] in ("peers", "workloads")}
    if line.get("choose") not in ("best", "worst") or not line.get("tables") or set(line["tables"]) - compared:
        raise PublishError(f'The headline "{line["title"]}" must choose "best" or "worst" among tables with peers.')
    for row in plan["row"]:
        if row["table"] in line["tables"] and row.get("full_title", row["title"]).startswith("The same"):
            raise PublishError(f'The row "{row["id"]}" can become a headline, so it needs a full_title.')


def figure_ids(plan: Json) -> set[str]:
    """The names of the recorded figures that are published."""
    return {row["id"] for row in plan["row"]} | {row["id"] + "-cpu" for row in plan["row"] if "cpu_unit" in row}


def run_names(command: Json) -> dict[str, str]:
    """Maps each part of the command to the name of its results. A command without parts has the one part ""."""
    return {part: f'{command["run"]} {part}'.rstrip() for part in command.get("parts", [""])}


def own_versions(results: Json) -> list[str]:
    """The versions of DRMQ that were measured, in the order of their first runs."""
    return list(dict.fromkeys(run["version"] for run in sorted(results["runs"], key=lambda run: run["date"])))


def read_rows(plan: Json, results: Json) -> list[Row]:
    commands = [run["command"] for run in results["runs"]]
    if missing := [name for command in plan["command"] for name in run_names(command).values()
                   if name not in commands and not command.get("optional")]:
        raise PublishError("These commands have no results:\n" + "\n".join(missing))
    turns = {row: sides for run in results["runs"] for row, sides in run["turns"].items()}
    kinds = {table["name"]: table["kind"] for table in plan["table"]}
    optional = {table["name"] for table in plan["table"] if table.get("optional")}
    versions = {row: run["version"] for run in results["runs"] for row in run["turns"]}

    rows = []
    for described in plan["row"]:
        if described["id"] not in turns and described["table"] not in optional:
            raise PublishError(f'The row "{described["id"]}" has no results.')
        sides = dict(sorted(turns.get(described["id"], {}).items(), key=lambda item: item[0] != "DRMQ"))
        row = Row(**described, turns=sides, has_peer=kinds[described["table"]] == "peers",
                  version=versions.get(described["id"], ""))
        if row.cpu_unit:
            row.cpu = replace(row, turns=turns.get(f"{row.id}-cpu", {}), unit=row.cpu_unit)
        counts = {len(values) for values in sides.values()}
        if len(counts) > 1:
            raise PublishError(f'The sides of the row "{row.id}" have different numbers of turns.')
        if row.has_peer and (len(sides) != 2 or min(counts) < PAIRS_MIN):
            raise PublishError(f'The row "{row.id}" needs {PAIRS_MIN} pairs of turns with one peer.')
        if row.other and kinds[row.table] != "columns" and not row.ratio_words:
            raise PublishError(f'The row "{row.id}" is neither a rate nor a duration, so it needs words for its '
                               'ratio, such as: ratio = "as many bytes"')
        rows.append(row)
    return rows


def choose_row(line: Json, rows: list[Row]) -> Row:
    """Returns the steady row of the headline's tables in which DRMQ's median ratio is the best or the worst."""
    is_best = line["choose"] == "best"
    candidates = [row for row in rows if row.table in line["tables"] and row.other and row.is_steady
                  and not (is_best and row.never_best)]
    if not candidates:
        raise PublishError(f'No comparison for the headline "{line["title"]}" is steady.')
    return (max if is_best else min)(candidates, key=lambda row: median(row.advantages()))


def headline_rows(plan: Json, rows: list[Row]) -> list[Row]:
    """The rows of the README, all of which must be steady."""
    by_id = {row.id: row for row in rows}
    notes = {table["name"]: table.get("note") for table in plan["table"]}
    chosen = []
    for line in plan["headline"]:
        if "choose" in line:
            row = choose_row(line, rows)
            note = notes[row.table] or "only DRMQ syncs" * row.only_drmq_syncs
            title = f'{line["title"]}: {row.full_title or row.title}' + f"; {note}" * bool(note)
        else:
            row, title = by_id[line["id"]], line["title"]
        if not row.is_steady:
            raise PublishError(f'The headline "{row.id}" was measured against "{row.other}". '
                               "Measure it again, or choose another row in tests/bench/figures.")
        chosen.append(replace(row, title=title, better=row.better or line["better"]))
    return chosen
