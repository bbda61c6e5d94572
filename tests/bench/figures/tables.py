# SPDX-License-Identifier: Apache-2.0
"""Writes the rows as Markdown."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from statistics import median

from .rows import Json, Row, headline_rows, number, own_versions


def markdown(heading: Iterable[str], lines: Iterable[Iterable[str]]) -> str:
    heading = list(heading)
    return "\n".join("| " + " | ".join(cells) + " |" for cells in [heading, ["---"] * len(heading), *lines])


def ratio(factors: list[float], words: str) -> str:
    """The median and the range, as in "0.98× as fast (0.81–1.6)"."""
    spread = f" ({number(min(factors), 2)}–{number(max(factors), 2)})" if len(factors) > 1 else ""
    return f"{number(median(factors), 2)}× {words}{spread}"


def compared(row: Row) -> list[str]:
    return [row.amount("DRMQ"), f"{row.other}: {row.amount(row.other)}" if row.other else ""]


def verdict(row: Row) -> str:
    """Describes DRMQ in relation to the peer. Only a clear win is called faster."""
    if not row.other:
        return ""
    winner = row.winner()
    if winner == "DRMQ" and not row.ratio:
        return ratio(row.advantages(), "faster")
    return ratio(row.ratios(), row.ratio_words) + ("" if winner else ", no clear winner")


def headlines(table: Json, rows: list[Row]) -> str:
    return markdown([table["heading"], "DRMQ", "Peer", "DRMQ's result"],
                    ([row.title, *compared(row), verdict(row)] for row in rows))


def peers(table: Json, rows: list[Row]) -> str:
    """Both sides, which of them is better, and a numbered note for each distinct text of settings."""
    notes = list(dict.fromkeys(" ".join(row.settings.split()) for row in rows))
    lines = ([row.title, *compared(row), verdict(row), str(notes.index(" ".join(row.settings.split())) + 1)]
             for row in rows)
    return (markdown([table["heading"], "DRMQ", "Peer", "DRMQ's result", "Note"], lines) + "\n\n"
            + "\n".join(f"{i}. {note}" for i, note in enumerate(notes, 1)))


def workloads(table: Json, rows: list[Row]) -> str:
    """Both sides, which of them is better, and the CPU time of each."""
    def cpu(row: Row) -> list[str]:
        return [row.cpu.amount(side) for side in row.turns] if row.cpu and row.turns else ["", ""]

    return markdown([table["heading"], "DRMQ", "Peer", "DRMQ's result", "DRMQ's CPU", "Peer's CPU"],
                    ([row.title, *compared(row), verdict(row), *cpu(row)] for row in rows))


def baseline(table: Json, rows: list[Row]) -> str:
    """The figure, and its ratio to another one if the row has two sides."""
    return markdown([table["heading"], "Figure", "Compared with", "Ratio"],
                    ([row.title, *compared(row), ratio(row.ratios(), row.ratio_words) if row.other else ""]
                     for row in rows))


def columns(table: Json, rows: list[Row]) -> str:
    """A column for each side."""
    sides = list(dict.fromkeys(side for row in rows for side in row.turns)) or ["DRMQ"]
    return markdown([table["heading"], *("Figure" if side == "DRMQ" else side for side in sides)],
                    ([row.title, *(row.amount(side) if side in row.turns or not row.turns else "" for side in sides)]
                     for row in rows))


def conditions(results: Json) -> str:
    def measured(version: str) -> str:
        runs = [run for run in results["runs"] if run["version"] == version]
        commits, dates = (", ".join(dict.fromkeys(run[key][:n] for run in runs))
                          for key, n in (("commit", 8), ("date", 10)))
        machine = "{processor}, {cores} cores, {memory_gib} GiB, Linux {kernel}, {file_system}"
        scripts: dict[str, list[str]] = {}
        for run in runs:
            scripts.setdefault(machine.format(**(results | run)["machine"]), []).append(f"`{run['command']}`")
        usual, *others = sorted(scripts, key=lambda name: -len(scripts[name]))
        build = "Its daemon was built without the packages' profile-guided optimization. "
        return (f"Version {version} (commit {commits}) was measured on {dates}. "
                f"{build * any(run.get('no_profile') for run in runs)}"
                f"All nodes and clients shared one machine: {usual}."
                + "".join(f" For {', '.join(scripts[name])}, that machine was: {name}." for name in others))

    versions = {name: version for run in results["runs"] for name, version in run["versions"].items()}
    peers = ", ".join(map(" ".join, sorted(versions.items())))
    return "\n".join([*map(measured, own_versions(results)), f"The other programs were {peers}."])


def with_versions(kind: Callable[[Json, list[Row]], str], table: Json, rows: list[Row]) -> str:
    """Writes the table below the version that most of its rows are from. The other rows name theirs."""
    versions = Counter(row.version for row in rows if row.version)
    if not versions:
        return kind(table, rows)
    [(usual, _)] = versions.most_common(1)
    rows = [row if row.version in (usual, "") else replace(row, title=f"{row.title} (version {row.version})")
            for row in rows]
    return f"Measured with version {usual}{', except where noted' * (len(versions) > 1)}:\n\n{kind(table, rows)}"


def regions(plan: Json, results: Json, rows: list[Row]) -> dict[str, str]:
    """Returns the text of each generated region of the pages, by its name."""
    kinds = {kind.__name__: kind for kind in (peers, workloads, baseline, columns)}
    return {"conditions": conditions(results),
            "headlines": with_versions(headlines, {"heading": ""}, headline_rows(plan, rows)),
            **{table["name"]: with_versions(kinds[table["kind"]], table,
                                            [row for row in rows if row.table == table["name"]])
               for table in plan["table"]}}
