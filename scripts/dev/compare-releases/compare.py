#!/usr/bin/env -S python3 -B
"""Plays the scenarios that the latest release has documented, and compares their effects with those of a candidate.

The release sets up two clusters. One goes on with the release, and the other is upgraded to the candidate. The
candidate sets up a third, with the same configuration and commands.

TROUPE_WAIT_SECONDS limits each wait (default: 120).
"""

import argparse
import importlib
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.processes import Failure, run
from harness.project import Project
from harness.sandbox import Sandbox
from scenario import SCENARIOS, Effects, Scenario, Steps

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SCENARIOS_AT_ONCE = 4


def released_binary() -> Path:
    """Returns the binary of the release that the tests of upgrades start from."""
    source = (ROOT / "tests/chaos/src/released.rs").read_text()
    [name] = re.findall(r"const PREVIOUS: &str = (\w+);", source)
    [commit] = re.findall(rf'const {name}: &str = "(\w+)";', source)
    return Path(run(ROOT / "scripts/dev/released-binary.sh", commit))


def advance(steps: Steps) -> Effects:
    try:
        return next(steps, None) or {}
    except (Failure, subprocess.TimeoutExpired) as error:
        return {"error": str(error)}


def play(scenarios: list[Scenario], released: Path, first: Path, second: Path) -> dict[str, Effects]:
    """`first` sets the cluster up, and `second` goes on with it. Returns the effects by the scenarios' names."""
    with (
        TemporaryDirectory(prefix="troupe-", ignore_cleanup_errors=True) as folder,
        Sandbox(first, Path(folder)) as node,
        ThreadPoolExecutor(SCENARIOS_AT_ONCE) as pool,
    ):
        node.binary_of_workers = released
        node.create()
        begun = [one.play(Project(node, one.name)) for one in scenarios]
        errors = list(pool.map(advance, begun))

        node.restart_with(second)
        ended = pool.map(advance, begun)
        return {one.name: error or effects for one, error, effects in zip(scenarios, errors, ended, strict=True)}


def differences(expected: Effects, found: Effects) -> list[str]:
    if "error" in found:
        return [str(found["error"])]
    names = [name for name in {**expected, **found} if expected.get(name) != found.get(name)]
    return [f"{name}: expected {expected.get(name)!r}, found {found.get(name)!r}" for name in names]


def find_faults(scenario: Scenario, old: Effects, upgraded: Effects, new: Effects) -> list[str]:
    if "error" in old or any(old.get(name) != value for name, value in scenario.promised.items()):
        return [f"expected {scenario.promised} of the release itself, found {old}"]

    faults = [f"upgraded cluster: {line}" for line in differences(old, upgraded)]
    return faults + [f"new cluster: {line}" for line in differences(old, new)]


def compare(scenarios: list[Scenario], candidate: Path) -> bool:
    released = released_binary()
    with ThreadPoolExecutor() as pool:
        clusters = [
            pool.submit(play, scenarios, released, released, released),
            pool.submit(play, scenarios, released, released, candidate),
            pool.submit(play, scenarios, released, candidate, candidate),
        ]

    has_passed = True
    for scenario in scenarios:
        faults = find_faults(scenario, *(cluster.result()[scenario.name] for cluster in clusters))
        print(f"{'FAIL' if faults else 'ok  '} {scenario.name}", *faults, sep="\n       ", flush=True)
        has_passed &= not faults
    return has_passed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("candidate", type=Path, help="a binary of the working tree")
    parser.add_argument("--only", default="", metavar="TEXT", help="play the scenarios whose names contain this")
    arguments = parser.parse_args()

    for file in sorted(HERE.glob("of_*.py")):
        importlib.import_module(file.stem)
    chosen = [one for one in SCENARIOS if arguments.only in one.name]
    if not chosen:
        raise SystemExit(f"no scenario has {arguments.only!r} in its name")

    has_passed = compare(chosen, arguments.candidate.resolve(strict=True))
    raise SystemExit(0 if has_passed else 1)


if __name__ == "__main__":
    main()
