# SPDX-License-Identifier: Apache-2.0
"""Decides from the TAP output of a test file whether it passed, and whether it only missed deadlines."""

import re
from dataclasses import dataclass, field

from supervise import TIMED_OUT

# These bats files run the simulator or unit tests.
DETERMINISTIC = re.compile(r"tests/(sim/|cold/client\.bats|crash/crash-arm64\.bats)")
# bats reports each failed case with a stack trace, and then the command that ended it. 124 is the status of timeout(1)
# and of the waiting helpers. 142 is that of an alarm and of `read -t`.
MISSED_DEADLINE = re.compile(
    r"^not ok .*\n(?:# [( ].*, line \d+[,)]\n)+#   `"
    r"(?:.*' failed with status (?:124|142)(?:, expected [\w ,!]+)?"
    r"|.*\brun .*' failed, expected exit code \d+, got 124)$", re.M)
# A wait can also time out because a process in the background has failed.
NOT_TIMING = re.compile(
    r"Not what was acknowledged|Not one cluster|cmp: EOF on| differ: (byte|char) |^# (\S+: )?AssertionError(:|$)"
    r"|Assertion .* failed\.|Segmentation fault|core dumped|dumped core|Bus error|\d Aborted|status=\d+/(SEGV|BUS)"
    r"|(status|exit code \d+, got) 13[2459]\b|Sanitizer|runtime error: |FAILED checker", re.M)


@dataclass
class Verdict:
    passed: int = 0
    skipped: int = 0
    failures: list[str] = field(default_factory=list)
    may_repeat: bool = False


def has_ended_with_failure(stdout: str) -> bool:
    """Returns True if every planned case has been reported, and one of them failed."""
    cases = re.findall(r"^(not )?ok\b", stdout, re.M)
    return any(cases) and re.findall(r"^1\.\.(\d+)", stdout, re.M) == [str(len(cases))]


def evaluate(test: str, status: int, stdout: str, stderr: str, crashes: str, environment: dict[str, str]) -> Verdict:
    verdict = Verdict()
    fatal = sorted(set(crashes.splitlines()))
    cases = re.findall(r"^(not )?ok\b[ \d]*(?:- )?(.*)", stdout, re.M)
    for failed, name in cases:
        skip = re.search(r"# skip\b(.*)", name, re.I)
        if failed:
            verdict.failures.append(name)
        elif not skip:
            verdict.passed += 1
        elif re.search(environment.get("DRMQ_MAY_SKIP", ""), skip[1]):
            verdict.skipped += 1
        else:
            fatal.append(f"must not be skipped: {name}")

    plans = re.findall(r"^1\.\.(\d+)", stdout, re.M)
    fatal += re.findall(r"^Bail out!.*", stdout, re.M)
    if status == TIMED_OUT:
        fatal.append("exceeded its time limit")
    elif status > 1 or (status and not verdict.failures):
        fatal.append(f"exited with status {status}")
    elif not verdict.failures and (not cases or plans != [str(len(cases))]):
        fatal.append(f"ran {len(cases)} cases, and planned {', '.join(plans) or 'none'}")

    diagnostics = re.sub(r"^(not )?ok\b.*", "", stdout, flags=re.M) + stderr
    only_missed_deadlines = 0 < len(verdict.failures) == len(MISSED_DEADLINE.findall(stdout))
    verdict.may_repeat = only_missed_deadlines and test.endswith(".bats") and not (
        fatal or DETERMINISTIC.search(test) or NOT_TIMING.search(diagnostics)
        or "/sanitize-" in environment.get("DRMQ_BUILD", ""))
    verdict.failures += fatal
    return verdict
