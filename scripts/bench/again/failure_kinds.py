#!/usr/bin/env python3
"""Replays pull requests with planted failures, and counts how many failures Troupe gives the right kind.

Jobs are plain processes, and run the pytest of this Python. Each failure is judged when its run ends, before anybody
reruns it. Fails if a real fault is retried into green, or if too few kinds are right. BENCH_PORT is the first of four ports.

The hard cases follow, each with a line of its own. Those that no evidence tells from a flake do not fail the replay.
"""

import argparse
import json
import sys
import tempfile
from collections import Counter
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from failure_plan import (
    BODIES,
    FLAKY_MODULES,
    HARD_CASES,
    HIDDEN_FAULTS,
    JOB,
    MAIN_MODULES,
    MODULES,
    Luck,
    PullRequest,
    make_hard_cases,
    make_plan,
)
from harness.bench import BenchNode, BenchRepository, started
from harness.node import Settings

KINDS = ["new", "base", "flaky", "machine", "unknown"]

WORKFLOW = """
on: [push, pull_request]
jobs:
  test:
    runs-on: linux
    env: {{ LUCK: '{luck}', PYTEST_DISABLE_PLUGIN_AUTOLOAD: '1' }}
    steps:
      - uses: actions/checkout@v4
      - run: exec '{python}' -m compileall -q shop
      - run: exec '{python}' -m pytest -q --junitxml=report.xml
"""

# Each attempt takes the next entry of the plan. A machine that shuts down ends the job's init, which is the step's parent.
LUCK_MODULE = """
import json, os, pathlib, signal

path = pathlib.Path(os.environ["LUCK"])
own, *later = json.loads(path.read_text())
path.write_text(json.dumps(later))
LOSES_RACE = own["loses_race"]
if own["is_killed"]:
    assert str(path.parent) in pathlib.Path(f"/proc/{os.getppid()}/cmdline").read_text()
    os.kill(os.getppid(), signal.SIGTERM)
    signal.pause()

def time_out():
    raise TimeoutError(f"no answer after {os.getpid() % 900} ms")

def call_service(name):
    from shop.settings import TIMES_OUT
    if name in own["flakes"] or TIMES_OUT.get(name):
        time_out()
"""

TEST = """
def test_{module}():
    from shop.{module} import total
    assert total(2, 3) == 5
    luck.call_service("{module}")
"""


@dataclass
class Score:
    # By the true kind and the kind that Troupe gave.
    kinds: Counter[tuple[str, str]] = field(default_factory=Counter)
    real_faults: int = 0
    green_faults: int = 0
    retries: int = 0
    green_retries: int = 0

    def percent_right(self) -> float:
        return 100 * sum(self.kinds[kind, kind] for kind in KINDS) / max(self.kinds.total(), 1)

    def print(self) -> None:
        print("\ntruth \\ Troupe" + "".join(f"{kind:>9}" for kind in KINDS))
        for truth in KINDS[:-1]:
            print(f"{truth:14}" + "".join(f"{self.kinds[truth, given]:9}" for given in KINDS))
        print(f"\nright kind: {self.percent_right():.1f} % of {self.kinds.total()} failures")
        print(f"jobs retried after failed tests: {self.retries}, of which {self.green_retries} passed")
        print(f"real faults retried into green: {self.green_faults} of {self.real_faults}")

    def describe_faults(self) -> str:
        given = ", ".join(f"{count} {kind}" for (_, kind), count in sorted(self.kinds.items()))
        return f"{self.green_faults} of {self.real_faults} retried into green; kinds given: {given}"


def given_kind(failure: Any, outcome: str) -> str:
    """Returns the kind of a test or job. Release 0.4 has no kinds, so its marks and outcomes stand for them."""
    if "kind" in failure:
        return str(failure["kind"]["name"])
    if outcome == "lost":
        return "machine"
    if failure.get("flaky"):
        return "flaky"
    if failure.get("base"):
        return "base" if failure["base"]["failing_since"] else "new"
    return "unknown"


class Replay:
    def __init__(self, node: BenchNode) -> None:
        self.node = node
        self.repo = BenchRepository(node, "team/shop", False)
        self.luck_file = node.directory / "luck.json"
        self.pull_requests = 0
        self.can_retry = "retry_flaky" in node.call(f"/v1/repos/{self.repo.name_in_url}")
        if self.can_retry:
            self.repo.configure(retry_flaky=True)

    def write_module(self, module: str, body: str) -> None:
        if body in HIDDEN_FAULTS:
            self.repo.write("shop/settings.py", f"import luck\n\nTIMES_OUT = dict({module}={HIDDEN_FAULTS[body]})\n")
        else:
            self.repo.write(f"shop/{module}.py", f"import luck\n\ndef total(a, b):\n    {BODIES[body]}\n")

    def set_luck(self, attempts: list[Luck]) -> None:
        self.luck_file.write_text(json.dumps([asdict(luck) for luck in attempts]))

    def wait_for_run(self, delivery: str) -> Any:
        return self.node.finished(self.repo.runs_of(delivery)[0])

    def push_main(self, broken: list[str], luck: Luck) -> Any:
        for module in MAIN_MODULES:
            self.write_module(module, "wrong" if module in broken else "correct")
        self.repo.commit_all()
        self.set_luck([luck, Luck()])
        return self.wait_for_run(self.repo.send_push()[1])

    def rerun(self, run: Any) -> None:
        self.set_luck([Luck()])
        rerun = self.node.call(f"/v1/runs/{run['id']}/rerun", "POST")
        if self.node.finished(rerun["id"])["outcome"] != "succeeded":
            raise SystemExit("a rerun without faults has failed; check that this Python has pytest")

    def create_history(self) -> None:
        """Lets each flaky test but the last fail once on main, and pass in a rerun."""
        self.repo.write(".github/workflows/ci.yml", WORKFLOW.format(luck=self.luck_file, python=sys.executable))
        self.repo.write("luck.py", LUCK_MODULE)
        self.repo.write("shop/settings.py", "TIMES_OUT = {}\n")
        self.repo.write("test_shop.py", "import luck\n" + "".join(TEST.format(module=module) for module in MODULES))
        for module in MODULES:
            self.write_module(module, "correct")
        for module in FLAKY_MODULES[:-1]:
            self.rerun(self.push_main([], Luck([module])))

    def open_pull_request(self, number: int, planned: PullRequest) -> Any:
        branch = f"change-{number}"
        self.repo.git("checkout", "-qb", branch)
        self.repo.write("NEWS", branch)
        for module, body in planned.faults.items():
            self.write_module(module, body)
        self.repo.commit_all()
        self.repo.git("update-ref", f"refs/pull/{number}/head", branch)
        self.repo.git("checkout", "-q", "main")
        if planned.broken_at_tip != planned.broken_at_branch or number % 5 == 0:
            self.push_main(planned.broken_at_tip, Luck())
        self.repo.configure(builds_merge=planned.builds_merge)
        self.set_luck(planned.attempts)
        repository = {"id": 1, "full_name": self.repo.name, "default_branch": "main"}
        sides = {
            side: {"ref": name, "sha": self.repo.git("rev-parse", name), "repo": repository}
            for side, name in [("head", branch), ("base", "main")]
        }
        request = {"number": number, "title": "A change", "state": "open", "user": {"login": "b"}, **sides}
        event = {"action": "opened", "number": number, "pull_request": request, "repository": repository, "sender": {"login": "b"}}
        return self.wait_for_run(self.repo.deliver("pull_request", event))

    def given_kinds(self, attempt: Any) -> dict[str, str]:
        if attempt["outcome"] == "succeeded":
            return {}
        failure = self.node.call(f"/v1/attempts/{attempt['id']}/failure")
        failures = {test["name"].rpartition("test_")[2]: test for test in failure["tests"]} or {JOB: failure}
        return {module: given_kind(one, attempt["outcome"]) for module, one in failures.items()}

    def play_all(self, plan: list[PullRequest]) -> Score:
        score = Score()
        for planned in plan:
            self.pull_requests += 1
            self.play(self.pull_requests, planned, score)
        return score

    def play(self, number: int, planned: PullRequest, score: Score) -> None:
        run = self.open_pull_request(number, planned)
        job = run["jobs"][0]["id"]
        attempts = self.node.call(f"/v1/jobs/{job}/attempts")["items"]
        truth: dict[str, str] = {}
        for attempt, luck in zip(attempts, planned.attempts[: len(attempts)], strict=True):
            truth = planned.true_kinds(luck)
            given = self.given_kinds(attempt)
            label = f"#{number} ({planned.scenario}), attempt {attempt['id'].rpartition('/')[2]}"
            if given.keys() != truth.keys():
                raise SystemExit(f"{label}: expected failures of {sorted(truth)}, found {sorted(given)}: {attempt['reason']}")
            for module, kind in truth.items():
                score.kinds[kind, given[module]] += 1
                if kind != given[module]:
                    print(f"{label}: {module} is {kind}, but Troupe says {given[module]}", flush=True)
        is_green = run["outcome"] == "succeeded"
        was_retried = any(attempt["outcome"] == "failed" for attempt in attempts[:-1])
        score.real_faults += bool(planned.faults)
        score.green_faults += bool(planned.faults) and is_green
        score.retries += was_retried
        score.green_retries += was_retried and is_green
        # An author whom only flaky tests hold up reruns the job.
        if set(truth.values()) == {"flaky"} and not planned.faults:
            self.rerun(run)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, metavar="BINARY")
    parser.add_argument("--pull-requests", type=int, default=100)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--min-percent", type=float, default=95, help="fail if a smaller share has the right kind")
    args = parser.parse_args()
    print(f"seed {args.seed}, {args.pull_requests} pull requests", flush=True)
    settings: Settings = {"runner.executor": "fake", "actions.node_url": "", "actions.node_musl_url": ""}
    with (
        tempfile.TemporaryDirectory() as directory,
        started(args.binary.resolve(), Path(directory) / "node", "troupe/busybox:local", settings) as node,
    ):
        replay = Replay(node)
        if not replay.can_retry:
            print("this binary cannot retry flaky tests")
        replay.create_history()
        score = replay.play_all(make_plan(args.seed, args.pull_requests))
        replay.push_main([], Luck())
        hard = {fault: replay.play_all(make_hard_cases(args.seed, fault)) for fault in HARD_CASES}
    score.print()
    print("\nnot counted above, real faults with the message of a known flake:")
    for fault, description in HARD_CASES.items():
        print(f"  {description}: {hard[fault].describe_faults()}")
    if score.green_faults or hard["racing timeout"].green_faults:
        raise SystemExit("a real fault was retried into green")
    if score.percent_right() < args.min_percent:
        raise SystemExit(f"fewer than {args.min_percent} % of the failures have the right kind")


if __name__ == "__main__":
    main()
