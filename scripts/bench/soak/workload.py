"""Pushes of small workflows, and the checks of how their jobs have ended."""

import json
import time
from collections import Counter
from dataclasses import dataclass, field
from random import Random
from typing import Any

from harness.node import BUSYBOX
from harness.processes import Failure
from harness.repository import WEBHOOK_SECRET, Repository

JOBS_PER_PUSH = 10
# A service costs four containers, so it is rare.
WEIGHTS = {"plain": 70, "checkout": 10, "artifact": 8, "failure": 4, "volume": 4, "service": 4}
CANCEL_EVERY = 5
PUSH_TIMEOUT_SECONDS = 600


@dataclass
class Push:
    mark: str
    kinds: dict[str, str]
    # The jobs of a push with this value never end by themselves.
    cancel_after_seconds: float | None
    delivery: str = ""
    run: str = ""
    sent_at: float = field(default_factory=time.monotonic)
    started_at: float | None = None
    is_cancelled: bool = False


def plan_push(random: Random, number: int, most_jobs: int) -> Push:
    is_endless = number % CANCEL_EVERY == 2
    kinds = random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=JOBS_PER_PUSH)
    if is_endless:
        kinds = ["plain", random.choice(["checkout", "service"])]
    elif number == 1:
        kinds[: len(WEIGHTS)] = WEIGHTS
    jobs = {f"{kind}-{index}": kind for index, kind in enumerate(kinds[:most_jobs])}
    return Push(f"push-{number}", jobs, random.uniform(0, 3) if is_endless else None)


def describe_job(kind: str, push: Push) -> dict[str, Any]:
    job: dict[str, Any] = {"runs-on": "linux", "x-troupe": {"resources": {"cpus": 1, "memory": "512Mi"}}}
    steps: list[dict[str, Any]] = []
    script = f"echo {push.mark}"
    if kind == "checkout":
        steps = [{"uses": "actions/checkout@v4"}]
        script = "cat mark"
    elif kind == "artifact":
        upload = {"name": "${{ github.job }}", "path": "mark"}
        steps = [{"run": f"{script} >mark"}, {"uses": "actions/upload-artifact@v4", "with": upload}]
    elif kind == "volume":
        job["container"] = {"image": BUSYBOX, "volumes": ["kept:/kept"]}
        steps = [{"run": "touch /kept/file"}]
    elif kind == "service":
        job["services"] = {"web": {"image": BUSYBOX, "command": "httpd -f -p 8000 -h /etc", "ports": ["8080:8000"]}}
        steps = [{"run": "until wget -qO- http://127.0.0.1:8080/hostname; do sleep 1; done", "timeout-minutes": 2}]
    ending = "sleep 900" if push.cancel_after_seconds is not None else f"exit {int(kind == 'failure')}"
    return job | {"steps": [*steps, {"run": f"echo result $({script}); {ending}"}]}


class Workload:
    def __init__(self, repository: Repository) -> None:
        self.repository = repository
        self.node = repository.node
        self.counts: Counter[str] = Counter()
        self.attempts: list[Any] = []
        self.problems: list[str] = []
        self.node.call(f"/v1/repos/{repository.name}", "PUT", {"clone_url": repository.url, "webhook_secret": WEBHOOK_SECRET})

    def send(self, push: Push) -> None:
        workflow = {"on": "push", "jobs": {name: describe_job(kind, push) for name, kind in push.kinds.items()}}
        self.repository.write(".github/workflows/soak.yml", json.dumps(workflow, indent=2))
        self.repository.write("mark", push.mark)
        push.delivery = self.repository.deliver_push(self.repository.commit_all(push.mark))

    def advance(self, push: Push) -> bool:
        """Cancels the run when that is due, and checks it when it has ended. Returns whether it has."""
        now = time.monotonic()
        if now > push.sent_at + PUSH_TIMEOUT_SECONDS:
            raise Failure(f"timed out waiting for {push}")
        if not push.run:
            push.run = "".join(self.node.call(f"/v1/deliveries/{push.delivery}").get("runs") or [])
            return False
        run = self.node.call(f"/v1/runs/{push.run}")
        if run["outcome"]:
            if {job["name"] for job in run.get("jobs", [])} != set(push.kinds):
                raise Failure(f"{push.mark} has the wrong jobs: {run}")
            for job in run["jobs"]:
                self.check_job(push, job)
            return True
        if push.cancel_after_seconds is not None and all(job["attempts"] for job in run["jobs"]):
            push.started_at = push.started_at or now
            if not push.is_cancelled and now >= push.started_at + push.cancel_after_seconds:
                self.node.text(f"/v1/runs/{push.run}/cancel", "POST")
                push.is_cancelled = True
        return False

    def check_job(self, push: Push, job: Any) -> None:
        kind = push.kinds[job["name"]]
        attempts = self.node.call(f"/v1/jobs/{job['id']}/attempts")["items"]
        self.attempts += attempts
        self.counts.update([f"kind {kind}", f"outcome {job['outcome']}", *(f"on {one['node_name']}" for one in attempts)])
        subject = f"{job['name']} of {push.mark} ({job['id']})"
        expected = "cancelled" if push.is_cancelled else "failed" if kind == "failure" else "succeeded"
        # Every restart is shorter than a lease, so no job has a reason to run twice.
        if job["outcome"] != expected or len(attempts) != 1:
            ends = [f"{one['outcome']} on {one['node_name']}: {one['reason']}" for one in attempts]
            self.problems.append(f"{subject} should have {expected} in one attempt, but has {job['outcome']}: {ends}")
        elif not push.is_cancelled:
            path = f"/v1/attempts/{attempts[0]['id']}"
            log = self.node.text(f"{path}/log")
            if log.splitlines().count(f"result {push.mark}") != 1:
                self.problems.append(f"{subject} has the wrong log: {log!r}")
            if kind == "artifact" and self.node.text(f"{path}/artifacts/mark?name={job['name']}").strip() != push.mark:
                self.problems.append(f"{subject} has the wrong artifact")
