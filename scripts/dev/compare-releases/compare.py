#!/usr/bin/env -S python3 -B
"""Plays the scenarios that releases have documented, and compares their effects with those of a candidate.

Each release sets up two clusters. One goes on with that release, and the other is upgraded to the candidate.
TROUPE_WAIT_SECONDS limits each wait (default: 120).
"""

import argparse
import importlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.processes import Failure
from harness.project import Project
from harness.sandbox import Sandbox
from releases import COMMITS, find_binary
from scenario import SCENARIOS, Effects, Scenario, Steps

HERE = Path(__file__).resolve().parent
SCENARIOS_AT_ONCE = 4


def advance(steps: Steps) -> Effects:
    try:
        return next(steps, None) or {}
    except (Failure, subprocess.TimeoutExpired) as error:
        return {"error": str(error)}


def play(scenarios: list[Scenario], first: Path, second: Path) -> list[Effects]:
    with (
        TemporaryDirectory(prefix="troupe-", ignore_cleanup_errors=True) as folder,
        Sandbox(first, Path(folder)) as node,
        ThreadPoolExecutor(SCENARIOS_AT_ONCE) as pool,
    ):
        node.create()
        begun = [one.play(Project(node, one.play.__name__)) for one in scenarios]
        errors = list(pool.map(advance, begun))

        node.stop()
        node.binary = second
        node.start()
        return [error or effects for error, effects in zip(errors, pool.map(advance, begun), strict=True)]


def differences(scenario: Scenario, old: Effects, new: Effects) -> list[str]:
    if "error" in old or any(old.get(name) != value for name, value in scenario.promised.items()):
        return [f"expected {scenario.promised} of the release itself, found {old}"]
    if "error" in new:
        return [str(new["error"])]
    expected = {**old, **scenario.today}
    names = [name for name in {**expected, **new} if expected.get(name) != new.get(name)]
    return [f"{name}: expected {expected.get(name)!r}, found {new.get(name)!r}" for name in names]


def compare(release: str, candidate: Path, part: str) -> bool:
    scenarios = [one for one in SCENARIOS if release in one.releases and part in one.play.__name__]
    if not scenarios:
        raise SystemExit(f"cannot find such a scenario of release {release}")
    released = find_binary(release)
    with ThreadPoolExecutor() as pool:
        old, new = pool.map(lambda binary: play(scenarios, released, binary), [released, candidate])
    found = list(map(differences, scenarios, old, new))
    for scenario, lines in zip(scenarios, found, strict=True):
        print(f"{'FAIL' if lines else 'ok  '} {release} {scenario.play.__name__}", *lines, sep="\n       ", flush=True)
    return not any(found)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("candidate", help="a binary of the working tree, or a release such as 0.5")
    parser.add_argument("releases", nargs="+", choices=COMMITS)
    parser.add_argument("--only", default="", metavar="TEXT", help="play the scenarios whose names contain this")
    arguments = parser.parse_args()
    for file in sorted(HERE.glob("of_*.py")):
        importlib.import_module(file.stem)
    candidate = find_binary(arguments.candidate)
    results = [compare(release, candidate, arguments.only) for release in arguments.releases]
    raise SystemExit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
