#!/usr/bin/env -S python3 -B -u
"""Tests the records and allow-lists of jobs against servers of its own, in namespaces without a route out. Needs root.

docs/internals/network-tests.md describes the lab. TROUPE_WAIT_SECONDS limits each wait (default: 120, or 600 with
the real tools).
"""

import argparse
import importlib
import os
import signal
import subprocess
import sys
import time
import traceback
from contextlib import ExitStack
from dataclasses import astuple
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

import benchmark
import images
import visit
from harness import network
from harness.processes import Failure, run
from lab import CASES, Case, Lab, Setup

HERE = Path(__file__).resolve().parent
BENCHMARKS = {"times": benchmark.measure_times, "memory": benchmark.measure_memory}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("cases", nargs="*", metavar="TEXT", help="run only the cases whose names contain one of these")
    parser.add_argument("--engine", choices=["local", "docker", "podman"], default="local", help="see with-engine.sh")
    parser.add_argument("--core", action="store_true", help="run only the cases of .ci/run")
    parser.add_argument("--list", action="store_true", help="print the names of the cases")
    parser.add_argument("--without-lists", action="store_true", help="set no lists, to see that the cases then fail")
    parser.add_argument("--folder", type=Path, help="create this folder for the logs and the node's data, and keep it")
    parser.add_argument("--measure", choices=BENCHMARKS, help="run a benchmark instead of the cases")
    parser.add_argument("--stay", nargs="*", choices=["proxy", "tools"], help="run no case, and stay up for commands")
    parser.add_argument("--load", type=Path, help=argparse.SUPPRESS)
    return parser.parse_intermixed_args()


def select_cases(arguments: argparse.Namespace) -> list[Case]:
    for file in sorted(HERE.glob("of_*.py")):
        importlib.import_module(file.stem)
    cases = [one for one in CASES if arguments.engine in one.engines and (one.is_core or not arguments.core)]
    cases = [one for one in cases if any(text in one.name() for text in arguments.cases or [""])]
    if not cases:
        raise SystemExit("cannot find such a case")
    # Each change of the set-up restarts the node.
    return sorted(cases, key=lambda one: astuple(one.setup))


def restart_beside_engine(engine: str, needs_tools: bool) -> None:
    words = [sys.executable, "-B", "-u", *sys.argv, *([f"--load={images.save_tools()}"] if needs_tools else [])]
    script = str(HERE.parent / "with-engine.sh")
    os.environ.update(TROUPE_ENGINE_IMAGES="busybox", TROUPE_ENGINE_IPV6="true")
    os.environ.setdefault("TROUPE_WAIT_SECONDS", "600" if needs_tools else "120")
    os.execv(script, [script, engine, *words])


def play(lab: Lab, case: Case) -> bool:
    began = time.monotonic()
    failure = ""
    try:
        lab.use(case.setup)
        case.play(lab)
    except (Failure, OSError, LookupError, ValueError, subprocess.SubprocessError) as error:
        frames = traceback.extract_tb(error.__traceback__)[1:]
        path = " > ".join(f"{Path(frame.filename).name}:{frame.lineno}" for frame in frames)
        log = (lab.folder / "peer.log").read_text().splitlines()
        warnings = [line for line in log[-100:] if "WARN" in line or "ERROR" in line]
        failure = "\n".join([f"{type(error).__name__}: {error}", f"at {path}", *warnings[-3:]])
    result = f"{'FAIL' if failure else 'ok  '} {case.name()} ({time.monotonic() - began:.0f} s)"
    print(result, *failure.splitlines(), sep="\n       ")
    lab.cancel_runs()
    return not failure


def main() -> None:
    arguments = parse_arguments()
    binary = arguments.binary.resolve(strict=True)
    cases = select_cases(arguments)
    if arguments.list:
        print(*(one.name() for one in cases), sep="\n")
        return
    setups = [one.setup for one in cases]
    if arguments.stay is not None:
        setups = [Setup(has_proxy="proxy" in arguments.stay, has_tools="tools" in arguments.stay)]
    if "TROUPE_TEST_ENGINE" not in os.environ:
        restart_beside_engine(arguments.engine, any(setup.has_tools for setup in setups))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if arguments.load:
        run("docker", "load", "--quiet", "--input", arguments.load)
    with ExitStack() as stack:
        if arguments.folder:
            folder = arguments.folder.resolve()
            folder.mkdir(parents=True)
        else:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="troupe-", ignore_cleanup_errors=True)))
        network.create(stack, folder)
        lab = stack.enter_context(Lab(folder, binary, arguments.engine, not arguments.without_lists))
        if arguments.stay is not None:
            lab.use(setups[0])
            visit.stay(lab)
        elif arguments.measure:
            BENCHMARKS[arguments.measure](lab)
        else:
            results = [play(lab, one) for one in cases]
            print(f"{sum(results)} of {len(cases)} cases passed")
            raise SystemExit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
