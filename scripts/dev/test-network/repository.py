"""A repository in the lab: its lists, its runs and their records."""

import shutil
from typing import Any, NamedTuple

from harness.node import BUSYBOX
from harness.project import CHECKOUT, Project, job, workflow
from lab import Lab
from places import SERVICE_IMAGE, Shell, call_lab

WORKFLOW_FILE = ".github/workflows/ci.yml"
EVENTS = ["push", "pull_request"]


class Contact(NamedTuple):
    # The name of the step or the service.
    origin: str
    host: str
    port: int
    protocol: str
    result: str
    times: int
    is_new: bool


def read_record(lab: Lab, run: str) -> Any:
    [record] = lab.json(f"network hosts {run}")["items"]
    return record


def read_contacts(lab: Lab, run: str) -> list[Contact]:
    return [
        Contact(
            origin=one.get("service") or one.get("step_name"),
            host=one["host"],
            port=one.get("port") or 0,
            protocol=one["protocol"],
            result=one["result"],
            times=one["count"],
            is_new=one["is_new"],
        )
        for one in read_record(lab, run)["contacts"]
    ]


def job_with_shell(place: str) -> dict[str, object]:
    """The job of `service` also has a shell in its step."""
    match place:
        case "service":
            return job(call_lab("step"), services={"web": {"image": SERVICE_IMAGE}})
        case "engine":
            return job(CHECKOUT, "tar -c bin | docker import - box", f"docker run box busybox {call_lab(place)}")
        case "action":
            return job(CHECKOUT, {"uses": "./action"})
        case "snapshot":
            return job({"id": "install", "run": call_lab(place)}, "./test || true") | {"x-troupe": {"setup": "install"}}
    return job(call_lab(place))


class Repository(Project):
    def __init__(self, lab: Lab, test: dict[str, object], name: str = "") -> None:
        super().__init__(lab, name or f"app{next(lab.numbers)}")
        self.lab = lab
        self.register(workflow(EVENTS, test=test))
        self.cli("repo add REPO --reuse-setup false --approve-forks false")

    def set_job(self, test: dict[str, object]) -> None:
        self.commit(WORKFLOW_FILE, workflow(EVENTS, test=test))

    def allow(self, words: str) -> None:
        if self.lab.sets_lists:
            self.cli(f"network allow REPO {words}")

    def start(self, branch: str = "main") -> str:
        [run] = self.push(str(next(self.lab.numbers)), branch)
        return run

    def run_green(self, branch: str = "main") -> str:
        run = self.start(branch)
        self.lab.expect_outcome(run)
        return run

    def start_for_fork(self, commit: str = "") -> str:
        number = next(self.lab.numbers)
        repo = self.lab.forge.describe(self.folder.name)
        commit = commit or self.git("commit-tree", "-p", "HEAD", "-m", f"Fix {number}", "HEAD^{tree}")
        self.git("update-ref", f"refs/pull/{number}/head", commit)
        base = {"ref": "main", "sha": self.git("rev-parse", "HEAD"), "repo": repo}
        head = {"ref": "fix", "sha": commit, "repo": repo | {"id": 2, "full_name": "stranger/fork", "fork": True}}
        request = {"number": number, "title": "Fix", "base": base, "head": head}
        [run] = self.send_webhook("pull_request", commit, {"action": "opened", "number": number, "pull_request": request})
        return run

    def open_shells(self, place: str) -> tuple[str, list[Shell]]:
        """Starts the job of `job_with_shell`. Returns the run, and its shells."""
        if place == "engine":
            (self.folder / "bin").mkdir()
            shutil.copy("/bin/busybox", self.folder / "bin")
            (self.folder / "bin/sh").symlink_to("busybox")
        elif place == "action":
            self.commit("action/action.yml", "runs: { using: docker, image: Dockerfile }")
            # The comment keeps the engine from using the layer of another case.
            self.commit("action/Dockerfile", f"FROM {BUSYBOX}\nRUN {call_lab(place)} # {self.folder}\nCMD true")
        elif place == "snapshot":
            self.cli("repo add REPO --reuse-setup true")
        run = self.start()
        if place == "snapshot":
            self.lab.shell(run, place).leave()
            self.lab.expect_outcome(run)
            run = self.first_job(run)["setup"]["builder"]
        return run, [self.lab.shell(run, one) for one in (["service", "step"] if place == "service" else [place])]
