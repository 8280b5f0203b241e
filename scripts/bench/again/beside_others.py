"""Measures the time from a push to its status beside act and Buildbot, and how fast pull requests become runs.

Each job prints one line in a container of the same image, and each system runs four jobs at once. act has no server,
so its time is that of its process. Buildbot's workers call `docker run`, and its time ends with its last report.
Neither fetches the commit. The systems take turns, each on an idle machine.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import FORGE_PORT, PORT, BenchNode, BenchRepository, settle, started
from harness.processes import run, until

SLOTS = 4
BUILDBOT_PORT, WORKER_PORT = PORT + 5, PORT + 6
WORKFLOW = ".github/workflows/ci.yml"
JOB = {"runs-on": "linux", "steps": [{"run": "echo done"}]}
# The jobs of each shape, and their number.
SHAPES: dict[str, tuple[dict[str, Any], int]] = {
    "one": ({"j0": JOB}, 1),
    "chain": ({f"j{n}": JOB | ({"needs": f"j{n - 1}"} if n else {}) for n in range(5)}, 5),
    "matrix": ({"j0": JOB | {"strategy": {"max-parallel": SLOTS, "matrix": {"n": list(range(20))}}}}, 20),
}


def next_report(node: BenchNode, is_wanted: Callable[[Any], bool]) -> tuple[float, Any]:
    while not is_wanted((report := node.forge.reports.get(timeout=60)).body):
        pass
    return report.millis, report.body


def repository_for(node: BenchNode, shape: str) -> BenchRepository:
    repo = BenchRepository(node, f"bench/{shape}", False)
    repo.send_statuses()
    repo.write(WORKFLOW, json.dumps({"name": "ci", "on": "push", "jobs": SHAPES[shape][0]}))
    return repo


def time_troupe(repo: BenchRepository) -> float:
    sent, _ = repo.send_push()
    at, status = next_report(repo.node, lambda one: one.get("context") == "troupe / ci" and one["state"] != "pending")
    if status["state"] != "success":
        raise SystemExit(f"Troupe's run has failed: {status}")
    return at - sent


def time_act(act: Path, repo: BenchRepository, image: str) -> float:
    words = ["push", "--pull=false", "-P", f"linux={image}", "--no-cache-server", "--container-daemon-socket", "-"]
    home = {"ACT_DISABLE_VERSION_CHECK": "1", "HOME": str(repo.node.directory)}
    began = time.time()
    subprocess.run([act, *words], cwd=repo.folder, env=os.environ | home, check=True, capture_output=True)
    return (time.time() - began) * 1000


def time_buildbot(node: BenchNode, shape: str) -> float:
    change = {"branch": shape, "author": "b", "comments": "a change", "revision": str(time.time()), "repository": "r"}
    sent = time.time() * 1000
    urlopen(f"http://127.0.0.1:{BUILDBOT_PORT}/change_hook/base", urlencode(change).encode()).close()
    reports = [next_report(node, lambda one: bool(one.get("complete"))) for _ in range(SHAPES[shape][1])]
    if any(build["results"] for _, build in reports):
        raise SystemExit("a build of Buildbot has failed")
    return reports[-1][0] - sent


@contextmanager
def buildbot(programs: Path, directory: Path, image: str) -> Iterator[None]:
    run(programs / "buildbot", "create-master", "--quiet", directory)
    ports = {"STATUS": FORGE_PORT, "WEB": BUILDBOT_PORT, "WORKERS": WORKER_PORT}
    variables = {f"BENCH_{name}": str(value) for name, value in (ports | {"IMAGE": image, "SLOTS": SLOTS}).items()}
    (directory / "master.cfg").write_text(Path(__file__).with_name("buildbot.cfg").read_text())
    log = directory / "all.log"
    with ExitStack() as stack:
        output = stack.enter_context(log.open("w"))

        def start(program: str, home: Path) -> None:
            words: list[str | Path] = [programs / program, "start", "--nodaemon", home]
            child = subprocess.Popen(words, stdout=output, stderr=output, env=os.environ | variables)
            stack.callback(stack.enter_context(child).terminate)

        def said(words: str) -> int:
            return sum(path.read_text().count(words) for path in directory.glob("*.log"))

        start("buildbot", directory)
        until("Buildbot runs", lambda: said("BuildMaster is running"))
        for number in range(SLOTS):
            home = directory / f"w{number}"
            run(programs / "buildbot-worker", "create-worker", "--quiet", home, f"127.0.0.1:{WORKER_PORT}", home.name, "b")
            start("buildbot-worker", home)
        until("its workers are there", lambda: said("Got workerinfo") >= SLOTS)
        yield


def measure_pushes(node: BenchNode, args: argparse.Namespace) -> None:
    print("shape: first push of Troupe; medians of later pushes for Troupe, act and Buildbot; ratio to the faster")
    for shape in SHAPES:
        repo = repository_for(node, shape)
        turns = []
        for _ in range(1 + args.turns):
            repo.commit_all()
            settle()
            times = [time_troupe(repo)]
            settle()
            times.append(time_act(args.act, repo, args.image))
            settle()
            turns.append([*times, time_buildbot(node, shape)])
        ratios = [ours / min(others) for ours, *others in turns[1:]]
        medians = " ".join(f"{median(times):6.0f} ms" for times in zip(*turns[1:], strict=True))
        spread = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        print(f"{shape:7} {turns[0][0]:6.0f} ms; {medians}; {spread}", flush=True)


def measure_pull_requests(node: BenchNode, count: int) -> None:
    """Each pull request has four workflow files with 66 jobs, for which the node has no slot."""
    repo = BenchRepository(node, "pulls", False)
    for number, size in enumerate([30, 20, 10, 6]):
        steps = [{"uses": "actions/checkout@v4"}, *[{"run": f"make part-{n} N=${{{{ matrix.n }}}}"} for n in range(8)]]
        jobs = {"test": JOB | {"steps": steps, "strategy": {"matrix": {"n": list(range(size))}}}}
        repo.write(f".github/workflows/{number}.yml", json.dumps({"on": "pull_request", "jobs": jobs}))
    repo.commit_all()
    bodies = []
    for number in range(1, count + 1):
        repo.git("checkout", "-q", "-b", f"change-{number}", "main")
        repo.write("change", str(number))
        repo.commit_all()
        repo.git("update-ref", f"refs/pull/{number}/head", "HEAD")
        own = {"repo": {"full_name": "pulls"}}
        head = own | {"ref": f"change-{number}", "sha": repo.git("rev-parse", "HEAD")}
        pull = {"number": number, "head": head, "base": own | {"ref": "main"}}
        bodies.append({"action": "opened", "number": number, "pull_request": pull, "sender": {"login": "b"}})
    repo.git("checkout", "-q", "main")
    settle()
    began = time.time()
    for delivery in [repo.deliver("pull_request", body) for body in bodies]:
        runs = repo.runs_of(delivery)
        if not runs:
            raise SystemExit("a pull request has no runs")
        for run_id in runs:
            node.call(f"/v1/runs/{run_id}/cancel", "POST", {})
    print(f"{count} pull requests became runs, and were cancelled, at {count / (time.time() - began):.1f} a second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--act", type=Path, required=True)
    parser.add_argument("--buildbot", type=Path, required=True, help="the directory of its programs")
    parser.add_argument("--directory", type=Path, required=True, help="for the files of all three; it is emptied")
    parser.add_argument("--image", required=True)
    parser.add_argument("--turns", type=int, default=5)
    args = parser.parse_args()
    binary, directory = args.troupe.resolve(), args.directory.resolve()
    with started(binary, directory, args.image, {"node.slots": 0}) as node:
        measure_pull_requests(node, 100)
    with (
        started(binary, directory, args.image, {"node.slots": SLOTS}) as node,
        buildbot(args.buildbot.resolve(), directory / "buildbot", args.image),
    ):
        measure_pushes(node, args)


if __name__ == "__main__":
    main()
