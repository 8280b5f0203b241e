"""Runs Docker jobs on three peers and a worker with a SeaweedFS, while it cancels runs and restarts nodes.

Prints what each node holds after a first part of the jobs and after all. Fails if a job ends wrongly, or if anything
but history grows. The seed repeats the jobs and the restarts, but not their timing.
"""

import argparse
import itertools
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from random import Random

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from census import ROWS, Census, take_census
from harness.docker import containers
from harness.forge import Forge
from harness.node import BUSYBOX, Node
from harness.processes import Failure, run, wait_seconds
from harness.repository import Repository
from soak_cluster import count_objects, start_cluster, start_seaweed, warm_containers
from workload import Push, Workload, plan_push

OPEN_PUSHES = 2
# Nodes are not restarted in the last part before a census, so that it sees processes which have worked.
SHARE_WITH_RESTARTS = 0.7
SETTLE_SECONDS = 120
Censuses = dict[str, Census]


class Soak:
    def __init__(self, nodes: list[Node], workload: Workload, seed: int, restart_every: int) -> None:
        self.workload = workload
        self.nodes = nodes
        self.problems = workload.problems
        self.random = Random(seed)
        self.restart_every = restart_every
        self.pushes = 0
        self.jobs = 0
        # The first peer is never restarted, because a restart hides leaks of memory and descriptors.
        restarts = list(itertools.product(self.nodes[1:], [signal.SIGTERM, signal.SIGKILL]))
        self.random.shuffle(restarts)
        self.restarts = itertools.cycle(restarts)

    def run_until(self, jobs: int) -> None:
        last_restart = self.jobs + (jobs - self.jobs) * SHARE_WITH_RESTARTS
        next_restart = self.jobs + self.restart_every
        pushes: list[Push] = []
        while pushes or self.jobs < jobs:
            if len(pushes) < OPEN_PUSHES and self.jobs < jobs:
                self.pushes += 1
                pushes.append(plan_push(self.random, self.pushes, jobs - self.jobs))
                self.workload.send(pushes[-1])
                self.jobs += len(pushes[-1].kinds)
            if next_restart <= min(self.jobs, last_restart):
                next_restart = self.jobs + self.restart_every
                time.sleep(self.random.uniform(0, 2))
                node, how = next(self.restarts)
                self.stop(node, how)
                node.start()
                self.workload.counts[f"restarts by {how.name}"] += 1
            time.sleep(0.5)
            for node in self.nodes:
                node.check_alive()
            pushes = [push for push in pushes if not self.workload.advance(push)]

    def stop(self, node: Node, how: signal.Signals) -> None:
        print(f"{self.jobs} jobs sent, {len(self.problems)} problems: {how.name} to {node.name}", flush=True)
        node.check_alive()
        node.process.send_signal(how)
        if node.process.wait(wait_seconds()) and how == signal.SIGTERM:
            raise Failure(f"{node.name} has exited with {node.process.returncode} after SIGTERM")
        if how == signal.SIGTERM and (left := warm_containers(node, "--all")):
            self.problems.append(f"{node.name} has stopped and left the warm containers {sorted(left)}")

    def settled_census(self, earlier: Censuses, out: Path) -> Censuses:
        """Counts until two counts agree and nothing is in excess, because nodes clean up after a job has ended."""
        deadline = time.monotonic() + SETTLE_SECONDS
        last_files = None
        while True:
            entries = self.nodes[0].call("/v1/cluster")["applied"]
            now = {node.name: take_census(node, self.workload.attempts, entries) for node in self.nodes}
            excesses = [f"{name}: {text}" for name, one in now.items() for text in one.excesses(earlier.get(name))]
            files = [one.count("other files") for one in now.values()]
            if (files == last_files and not excesses) or time.monotonic() > deadline:
                break
            last_files = files
            time.sleep(5)
        self.problems += [f"after {self.jobs} jobs, {excess}" for excess in excesses]
        (out / f"after-{self.jobs}.json").write_text(json.dumps({name: one.names for name, one in now.items()}, indent=1))
        print(f"\n| after {self.jobs} jobs | {' | '.join(now)} |\n|{'---|' * (len(now) + 1)}")
        for row in ROWS:
            print(f"| {row} | {' | '.join(str(one.count(row)) for one in now.values())} |")
        print(f"\nobjects in the bucket: {count_objects()}\n", flush=True)
        return now

    def stop_all(self) -> None:
        for node in reversed(self.nodes):
            self.stop(node, signal.SIGTERM)
            if left := containers(node):
                self.problems.append(f"{node.name} was idle, but has left the containers {sorted(left)}")
            if not self.workload.counts[f"on {node.name}"]:
                self.problems.append(f"{node.name} has run no job")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("troupe", type=Path, help="the binary")
    parser.add_argument("jobs", type=int, help="number of jobs")
    parser.add_argument("--weed", type=Path, required=True, help="the binary of SeaweedFS")
    parser.add_argument("--first", type=int, default=200, help="jobs before the first count (default: 200)")
    parser.add_argument("--restart-every", type=int, default=60, help="jobs between two restarts (default: 60)")
    parser.add_argument("--seed", type=int, default=Random().randrange(1 << 32), help="default: a random one")
    parser.add_argument("--out", type=Path, default=Path("target/soak"), help="gets a folder with the data and logs")
    args = parser.parse_args()
    if not 0 < args.first < args.jobs or args.restart_every < 1:
        parser.error("use positive numbers, and more jobs than --first")
    return args


def main() -> None:
    args = parse_arguments()
    if not run("docker", "images", "-q", BUSYBOX):
        sys.exit(f"cannot find the image {BUSYBOX}; run scripts/base-image.sh")
    # The servers are stopped after SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    os.environ.setdefault("TROUPE_WAIT_SECONDS", "300")
    args.out.mkdir(parents=True, exist_ok=True)
    out = Path(tempfile.mkdtemp(dir=args.out)).resolve()
    print(f"seed {args.seed}; logs and the names of all that is counted are in {out}", flush=True)
    began = time.monotonic()
    with ExitStack() as stack:
        forge = stack.enter_context(Forge(out / "git"))
        start_seaweed(args.weed.resolve(), out / "seaweed", forge, stack)
        nodes = start_cluster(args.troupe, out, forge, stack)
        workload = Workload(Repository(nodes[0], forge, "soak"))
        soak = Soak(nodes, workload, args.seed, args.restart_every)
        censuses: Censuses = {}
        try:
            for jobs in (args.first, args.jobs):
                soak.run_until(jobs)
                censuses = soak.settled_census(censuses, out)
            soak.stop_all()
        except (Failure, OSError) as failure:
            soak.problems.append(str(failure))
    print(json.dumps({**workload.counts, "seconds": round(time.monotonic() - began)}, sort_keys=True))
    if soak.problems:
        sys.exit("\n".join([*soak.problems, f"the soak has failed with --seed {args.seed}"]))
    for folder in filter(Path.is_dir, out.iterdir()):
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
