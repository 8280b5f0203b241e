#!/usr/bin/env -S python3 -B -u
"""Plays random histories with real package managers, and compares each job with the same job on a fresh machine.

Needs root and npm. docs/internals/fresh-tests.md describes the histories. TROUPE_WAIT_SECONDS limits each wait.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness import network
from harness.processes import Failure, run
from history import Difference, History, Report
from images import save_image
from lab import Lab
from plan import Plan, make_plan
from project import Guard, Shortcut
from registry import Registry

HERE = Path(__file__).resolve().parent
SHOWN_DETAILS = 4


def parse_seeds(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("seeds", nargs="+", type=parse_seeds, metavar="SEED", help="a seed, or a range such as 0-299")
    parser.add_argument("--list", action="store_true", help="print the plans of the histories")
    parser.add_argument("--parallel", type=int, default=2, help="play this many histories at once (default: 2)")
    parser.add_argument("--folder", type=Path, help="create this folder for the logs and the node's data, and keep it")
    parser.add_argument("--load", type=Path, help=argparse.SUPPRESS)
    return parser.parse_intermixed_args()


def restart_beside_engine(plans: list[Plan]) -> None:
    archive = save_image("all" if any(plan.tool.stage == "all" for plan in plans) else "few")
    script = str(HERE.parent / "with-engine.sh")
    os.environ["TROUPE_ENGINE_IMAGES"] = "busybox"
    os.execv(script, [script, "local", sys.executable, "-B", "-u", *sys.argv, f"--load={archive}"])


def play(lab: Lab, plan: Plan) -> Report:
    began = time.monotonic()
    with network.outside():
        registry = Registry((network.PRIVATE if plan.variant.guard == Guard.ADDRESS else network.LISTED).v4)
    try:
        with registry:
            report = History(lab, plan, registry).play()
    except (Failure, OSError, LookupError, subprocess.SubprocessError):
        report = Report(plan, [Difference("unfinished", "the history", [traceback.format_exc()])])

    taken = ", ".join(f"{shortcut} {hits}" for shortcut, hits in report.hits.items()) or "no shortcut"
    lines = [f"{'FAIL' if report.differences else 'ok  '} seed {plan.seed}, {plan} ({taken}; {time.monotonic() - began:.0f} s)"]
    for difference in report.differences:
        lines.append(f"     {difference.kind} in {difference.where}")
        lines += [f"         {detail}" for detail in difference.details[:SHOWN_DETAILS]]
    if report.differences:
        lines.append(f"     repeat: {sys.argv[0]} {lab.binary} {plan.seed} --folder FOLDER")
    print("\n".join(lines))
    return report


def print_summary(reports: list[Report]) -> None:
    for shortcut in Shortcut:
        tools = Counter(report.plan.tool.__name__.lower() for report in reports for _ in range(report.hits[shortcut]))
        print(f"{shortcut}: {describe(tools)}")
    print(f"fresh runs: {describe(sum((report.outcomes for report in reports), Counter()))}")
    print(f"differences: {describe(Counter(difference.kind for report in reports for difference in report.differences))}")
    print(f"{sum(not report.differences for report in reports)} of {len(reports)} histories ended as on a fresh machine")


def describe(counts: Counter[str]) -> str:
    return ", ".join(f"{name} {number}" for name, number in counts.most_common()) or "none"


def find_untaken(reports: list[Report]) -> list[Shortcut]:
    """A single history is a repetition, and need not take any shortcut."""
    offered = {shortcut for report in reports for shortcut in report.plan.tool.shortcuts}
    return sorted(offered - {shortcut for report in reports for shortcut in report.hits}) if len(reports) > 1 else []


def play_all(arguments: argparse.Namespace, plans: list[Plan]) -> list[Report]:
    run("docker", "load", "--quiet", "--input", arguments.load)
    with ExitStack() as stack:
        if arguments.folder:
            folder = arguments.folder.resolve()
            folder.mkdir(parents=True)
        else:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="troupe-", ignore_cleanup_errors=True)))
        network.create(stack, folder)

        # A history has one run, and perhaps a hidden one beside it.
        lab = stack.enter_context(Lab(arguments.binary, folder, 2 * arguments.parallel))
        lab.create()
        pool = ThreadPoolExecutor(arguments.parallel)
        stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        return list(pool.map(partial(play, lab), plans))


def main() -> None:
    arguments = parse_arguments()
    plans = [make_plan(seed) for seed in sorted({seed for seeds in arguments.seeds for seed in seeds})]
    if arguments.list:
        for plan in plans:
            print(f"seed {plan.seed}, {plan}: {'; '.join(map(str, plan.turns))}")
        return
    if "TROUPE_TEST_ENGINE" not in os.environ:
        restart_beside_engine(plans)

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    reports = play_all(arguments, plans)
    print_summary(reports)
    if untaken := find_untaken(reports):
        raise SystemExit(f"these shortcuts were never taken, so nothing has checked them: {', '.join(untaken)}")
    raise SystemExit(1 if any(report.differences for report in reports) else 0)


if __name__ == "__main__":
    main()
