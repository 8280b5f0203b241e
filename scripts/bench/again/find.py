"""Measures the search for a file among a million that real jobs have uploaded, beside grep on a list of their digests."""

import argparse
import hashlib
import random
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import BenchNode, settle, started

FILES = 1_000_000
SEARCHES = 200


def digest(number: int) -> str:
    return hashlib.sha256(f"{number}\n".encode()).hexdigest()


def upload(node: BenchNode, each: int) -> None:
    """Each file holds its number. All artifacts also have the file 0."""
    runs = []
    for first in range(1, FILES, each):
        script = f"mkdir out; cd out; for n in 0 $(seq {first} {first + each - 1}); do echo $n >file-$n; done"
        runs.append(node.call("/v1/runs", "POST", {"script": script, "artifacts": ["out"], "cpu_millis": 2000})["id"])
    for run in runs:
        if node.finished(run)["outcome"] != "succeeded":
            raise SystemExit(f"run {run} failed")
        node.text(f"/v1/attempts/{run}.0/1/provenance")
    settle()


def report(what: str, search: Callable[[int], object]) -> None:
    millis = []
    for number in random.Random(1).sample(range(1, FILES), SEARCHES):
        began = time.perf_counter()
        if not search(number):
            raise SystemExit(f"{what}: wrong answer for {number}")
        millis.append((time.perf_counter() - began) * 1000)
    print(f"{what:28} median {statistics.median(millis):6.1f} ms, slowest {max(millis):6.1f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--directory", type=Path, default=Path("target/bench-find"))
    parser.add_argument("--artifacts", type=int, default=200)
    args = parser.parse_args()
    with started(args.troupe.resolve(), args.directory.resolve(), "troupe/busybox:local") as node:
        upload(node, FILES // args.artifacts)
        listing = node.directory / "sha256sums"
        listing.write_text("".join(f"{digest(number)}  out/file-{number}\n" for number in range(FILES)))

        def paths(number: int) -> list[str]:
            return [one["path"] for one in node.call(f"/v1/provenance/files/{digest(number)}?limit=50")["items"]]

        report("a file of one artifact", lambda number: paths(number) == [f"out/file-{number}"])
        report("a file of all artifacts", lambda _: len(paths(0)) == min(50, args.artifacts))
        report("an unknown file", lambda number: not paths(-number))
        report("grep", lambda number: subprocess.check_output(["grep", "-F", digest(number), listing]))
        print(node.call("/v1/storage"))


if __name__ == "__main__":
    main()
