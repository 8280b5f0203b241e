"""Measures what snapshots, spares and warm containers save. scripts/bench/again.sh prepares and calls it."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import BenchNode, BenchRepository, settle, started
from harness.processes import run

WORKFLOW = ".github/workflows/ci.yml"
HEAD = "on: push\njobs:\n  test:\n    runs-on: linux\n    steps:\n      - uses: actions/checkout@v4\n"
NODE_JOB = """\
      - run: apt-get install -y --no-install-recommends jq sqlite3 rsync
      - uses: actions/cache@v4
        with: { path: ~/.npm, key: "npm-${{ hashFiles('package-lock.json') }}" }
      - run: npm ci --no-audit --no-fund
      - { name: Test, run: 'node --test test.js >report.txt' }
      - uses: actions/upload-artifact@v4
        with: { name: report, path: report.txt }
"""
TESTS = """\
const { test } = require('node:test'), assert = require('node:assert'), _ = require('lodash');
for (let n = 1; n <= 240; n++) test(`chunks of ${n}`, () => assert.equal(_.chunk(_.range(n * 3), n).length, 3));
"""
# 30,000 files of 17 KB, which compress to about a third.
CACHE_JOB = """\
      - { id: cache, uses: actions/cache@v4, with: { path: deps, key: deps } }
      - if: steps.cache.outputs.cache-hit != 'true'
        run: |
          for n in $(seq 300); do
            mkdir -p deps/$n; head -c 560000 /dev/urandom | od -An -tx1 -v | head -c 1700000 | split -b 17000 - deps/$n/
          done
"""


def report(what: str, ours: list[float], theirs: list[float], aim: float | str) -> None:
    ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
    figures = f"{median(ours):7.0f} ms {median(theirs):7.0f} ms {median(ratios):6.3f}"
    print(f"{what:34} {figures} ({min(ratios):.3f} to {max(ratios):.3f}), aim {aim}", flush=True)


def push(repo: BenchRepository) -> tuple[float, Any, Any]:
    repo.commit_all()
    settle()
    sent, job, attempt = repo.push()
    why = repo.wait_for_snapshot(job) if job["outcome"] == "succeeded" else job["reason"]
    if why:
        raise SystemExit(f"{repo.name}: {why}\n" + repo.node.text(f"/v1/attempts/{attempt['id']}/log"))
    return sent, job, attempt


def step_time(attempt: Any, index: int) -> float:
    return float(attempt["steps"][index]["finished_at"] - attempt["steps"][index]["started_at"])


def measure_pushes(node: BenchNode, project: Path, turns: int) -> None:
    """Every turn has new repositories, so that the second push is really the second."""
    times: dict[tuple[str, bool], list[float]] = {}
    for turn in range(turns):
        for reuses in [turn % 2 == 0, turn % 2 != 0]:
            repo = BenchRepository(node, f"node-{turn}-{reuses}".lower(), reuses)
            for name in ["package.json", "package-lock.json"]:
                shutil.copy(project / name, repo.folder)
            repo.write(WORKFLOW, HEAD + NODE_JOB)
            for which in ["first", "second"]:
                repo.write("test.js", f"{TESTS}// {which}\n")
                sent, job, attempt = push(repo)
                times.setdefault((which, reuses), []).append(job["finished_at"] - sent)
            if reuses and job["setup"]["reuse"] != "hit":
                raise SystemExit(f"the second push is a miss: {job['setup']['why']}")
            times.setdefault(("tests", reuses), []).append(attempt["steps"][4]["started_at"] - sent)
            if reuses and turn == turns - 1:
                print("a second push:", ", ".join(f"{part['name']} {part['millis']}" for part in job["time"]))
    for what, which, aim in [
        ("second push, to its final state", "second", 0.2),
        ("second push, to its tests", "tests", 0.1),
        ("first push", "first", 1.05),
    ]:
        report(what, times[which, True], times[which, False], aim)


def timed(script: str, directory: Path) -> float:
    directory.mkdir()
    settle()
    start = time.monotonic()
    run("sh", "-ec", script, cwd=directory)
    millis = (time.monotonic() - start) * 1000
    shutil.rmtree(directory)
    return millis


def large_repository(node: BenchNode, name: str) -> BenchRepository:
    repo = BenchRepository(node, name, False)
    repo.write(WORKFLOW, HEAD + "      - run: cat src/0/0/0.txt\n")
    for number in range(20_000):
        repo.write(f"src/{number // 400}/{number // 20}/{number}.txt", os.urandom(1000).hex())
    push(repo)
    return repo


def measure_trial(node: BenchNode, turns: int) -> None:
    """Compares a trial with committing the same edit and sending its webhook."""
    repo, clone = large_repository(node, "tried"), node.directory / "git/clone"
    run("git", "clone", "-q", repo.folder, clone)
    command = [str(node.binary), "workflow", "run", WORKFLOW, "--cluster", "--repo", repo.name]
    ours, theirs = [], []
    for turn in range(turns):
        edit = f"edit number {turn}"
        settle()
        (clone / "src/0/0/0.txt").write_text(edit + "\n")
        start = time.monotonic()
        with subprocess.Popen(command, cwd=clone, env=node.cli_variables(), stdout=subprocess.PIPE, text=True) as trial:
            (seen,) = [time.monotonic() for line in trial.stdout or [] if line.endswith(f" {edit}\n")]
        ours.append((seen - start) * 1000)
        settle()
        repo.write("src/0/0/0.txt", edit)
        start = time.time() * 1000
        repo.commit_all()
        theirs.append(repo.push()[2]["steps"][1]["finished_at"] - start)
    report("trial, from an edit to its output", ours, theirs, "2000 ms")


def measure_checkout(node: BenchNode, turns: int) -> None:
    repo = large_repository(node, "large")
    ours, theirs = [], []
    for turn in range(turns):
        for number in range(5):
            repo.write(f"src/0/0/{number}.txt", f"turn {turn}")
        ours.append(step_time(push(repo)[2], 0))
        mirrors = [path.parent for path in node.data.glob("*/*/HEAD")]
        mirror = max(mirrors, key=lambda path: sum(pack.stat().st_size for pack in path.glob("objects/pack/*")))
        # The quickest checkout that plain git makes: it shares the mirror's objects.
        share = f"git init -q; echo {mirror}/objects >.git/objects/info/alternates"
        theirs.append(timed(f"{share}; git checkout -q {repo.git('rev-parse', 'HEAD')}", node.directory / "fresh"))
    report("checkout of 20,000 files", ours, theirs, 0.2)


def measure_cache(node: BenchNode, turns: int) -> None:
    repo = BenchRepository(node, "cached", False)
    repo.write(WORKFLOW, HEAD + CACHE_JOB)
    push(repo)
    blobs = [path for path in (node.data / "blobs").rglob("*") if path.is_file()]
    archive = max(blobs, key=lambda path: path.stat().st_size)
    ours, theirs = [], []
    for _ in range(turns):
        ours.append(step_time(push(repo)[2], 1))
        theirs.append(timed(f"zstd -dc <{archive} | tar -x", node.directory / "fresh"))
    report("cache of 500 MB in 30,000 files", ours, theirs, 0.05)


def measure_jobs(node: BenchNode) -> None:
    for what, options, aim in [
        ("no-op job, one at a time", "--at-once 1 --jobs 12 --pause-ms 1200", 0.25),
        ("the same, without a pause", "--at-once 1 --jobs 15", 0.25),
        ("the same, 8 at once", "--at-once 8 --jobs 72", 1.0),
    ]:
        settle()
        command = [str(node.binary.with_name("troupe-bench")), "jobs", "--json", "--image", "troupe/busybox:local", *options.split()]
        stage = json.loads(subprocess.check_output(command, env=node.cli_variables()))["stages"][0]
        report(what, [stage["troupe"]["latency"]["p50_ms"]], [stage["docker"]["latency"]["p50_ms"]], aim)
        print("   ", ", ".join(f"{one['phase']} {one['latency']['p50_ms']:.0f}" for one in stage["phases"] if one["latency"]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--image", required=True)
    parser.add_argument("--turns", type=int, required=True)
    parser.add_argument("parts", nargs="+", choices=["pushes", "checkout", "cache", "jobs", "trial"])
    args = parser.parse_args()
    with started(args.troupe, args.directory / "node", args.image) as node:
        print(f"{'':34} {'troupe':>10} {'other':>10} {'ratio':>6}")
        if "pushes" in args.parts:
            measure_pushes(node, args.directory / "image/project", args.turns)
        if "checkout" in args.parts:
            measure_checkout(node, args.turns)
        if "cache" in args.parts:
            measure_cache(node, args.turns)
        if "jobs" in args.parts:
            measure_jobs(node)
        if "trial" in args.parts:
            measure_trial(node, args.turns)


if __name__ == "__main__":
    main()
