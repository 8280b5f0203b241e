#!/usr/bin/env -S python3 -B
"""Plays the scenarios that releases have documented, and compares their effects with those of a candidate.

Each release sets up two clusters. One goes on with that release, and the other is upgraded to the candidate. The
candidate sets up a third, with the same configuration and commands. A scenario that says why it needs its release's
edition must fail there, and pass on a fourth cluster, whose configuration names that edition.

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
from releases import COMMITS, edition_of, find_binary
from scenario import SCENARIOS, Effects, Scenario, Steps

HERE = Path(__file__).resolve().parent
SCENARIOS_AT_ONCE = 4


def advance(steps: Steps) -> Effects:
    try:
        return next(steps, None) or {}
    except (Failure, subprocess.TimeoutExpired) as error:
        return {"error": str(error)}


def play(scenarios: list[Scenario], released: Path, first: Path, second: Path, edition: str = "") -> dict[str, Effects]:
    """`first` sets the cluster up, and `second` goes on with it. Returns the effects by the scenarios' names."""
    if not scenarios:
        return {}

    with (
        TemporaryDirectory(prefix="troupe-", ignore_cleanup_errors=True) as folder,
        Sandbox(first, Path(folder)) as node,
        ThreadPoolExecutor(SCENARIOS_AT_ONCE) as pool,
    ):
        node.binary_of_workers = released
        if edition:
            node.settings["cluster.edition"] = edition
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


def find_faults(scenario: Scenario, old: Effects, upgraded: Effects, new: Effects, with_edition: Effects) -> list[str]:
    if "error" in old or any(old.get(name) != value for name, value in scenario.promised.items()):
        return [f"expected {scenario.promised} of the release itself, found {old}"]

    correction = scenario.correction
    of_new = {**old, **correction.effects} if correction else old
    of_upgraded = old if correction and correction.is_only_for_new_clusters else of_new
    faults = [f"upgraded cluster: {line}" for line in differences(of_upgraded, upgraded)]

    if not scenario.needs_edition:
        return faults + [f"new cluster: {line}" for line in differences(of_new, new)]
    if not differences(of_new, new):
        faults.append("new cluster: it passes without an edition, so remove `needs_edition`")
    return faults + [f"new cluster with the edition: {line}" for line in differences(of_new, with_edition)]


def compare(release: str, candidate: Path, chosen: list[Scenario]) -> bool:
    scenarios = [one for one in chosen if release in one.releases]
    if not scenarios:
        raise SystemExit(f"cannot find such a scenario of release {release}")

    released = find_binary(release)
    needing_edition = [one for one in scenarios if one.needs_edition]
    with ThreadPoolExecutor() as pool:
        clusters = [
            pool.submit(play, scenarios, released, released, released),
            pool.submit(play, scenarios, released, released, candidate),
            pool.submit(play, scenarios, released, candidate, candidate),
            pool.submit(play, needing_edition, released, candidate, candidate, edition_of(release)),
        ]

    has_passed = True
    for scenario in scenarios:
        faults = find_faults(scenario, *(cluster.result().get(scenario.name, {}) for cluster in clusters))
        print(f"{'FAIL' if faults else 'ok  '} {release} {scenario.name}", *faults, sep="\n       ", flush=True)
        has_passed &= not faults
    return has_passed


def print_reasons(chosen: list[Scenario], releases: list[str]) -> None:
    exceptions = []
    editions = []
    for scenario in chosen:
        played = " ".join(release for release in scenario.releases if release in releases)
        if played and scenario.correction:
            where = ", only on a new cluster" if scenario.correction.is_only_for_new_clusters else ""
            exceptions.append(f"{scenario.name} ({played}{where}): {scenario.correction.wrong_result}")
        if played and scenario.needs_edition:
            editions.append(f"{scenario.name} ({played}): {scenario.needs_edition}")

    print("\nExceptions, each with the wrong result that it corrects:", *(exceptions or ["none"]), sep="\n  ")
    print("\nScenarios that need their release's edition on a new cluster:", *(editions or ["none"]), sep="\n  ")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("candidate", help="a binary of the working tree, or a release such as 0.5 if no scenario needs an edition")
    parser.add_argument("releases", nargs="+", choices=COMMITS)
    parser.add_argument("--only", default="", metavar="TEXT", help="play the scenarios whose names contain this")
    arguments = parser.parse_args()

    for file in sorted(HERE.glob("of_*.py")):
        importlib.import_module(file.stem)
    chosen = [one for one in SCENARIOS if arguments.only in one.name]
    candidate = find_binary(arguments.candidate)

    results = [compare(release, candidate, chosen) for release in arguments.releases]
    print_reasons(chosen, arguments.releases)
    raise SystemExit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
