"""Compares the times from a push to its status for two builds of Troupe, with the workflows of beside_others.py.

The builds take turns, each with a new node. The first push of a workflow finds no warm container, and is left out.
"""

import argparse
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from beside_others import SHAPES, SLOTS, repository_for, time_troupe
from harness.bench import BenchNode, settle, started


def time_pushes(node: BenchNode, shape: str, count: int) -> list[float]:
    repo = repository_for(node, shape)
    times = []
    for _ in range(1 + count):
        repo.commit_all()
        settle()
        times.append(time_troupe(repo))
    return times[1:]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", type=Path, nargs=2, help="the earlier binary, then the later one")
    parser.add_argument("--directory", type=Path, required=True, help="for the node's files; it is emptied")
    parser.add_argument("--image", required=True)
    parser.add_argument("--turns", type=int, default=2)
    parser.add_argument("--pushes", type=int, default=4, help="of each workflow in each turn")
    args = parser.parse_args()
    times: dict[tuple[str, Path], list[float]] = defaultdict(list)
    for build in args.builds * args.turns:
        with started(build.resolve(), args.directory.resolve(), args.image, {"node.slots": SLOTS}) as node:
            for shape in SHAPES:
                times[shape, build] += time_pushes(node, shape, args.pushes)
    for shape in SHAPES:
        earlier, later = (times[shape, build] for build in args.builds)
        both = "; ".join(f"{median(one):.0f} ms ({min(one):.0f} to {max(one):.0f})" for one in (earlier, later))
        print(f"{shape:7} {both}; ratio {median(later) / median(earlier):.2f}")


if __name__ == "__main__":
    main()
