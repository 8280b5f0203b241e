"""A test's repository, and what its user does with it."""

import json
import re
from typing import Any

from .processes import until
from .repository import WEBHOOK_SECRET, Repository
from .sandbox import Sandbox

CHECKOUT = {"uses": "actions/checkout@v4"}


def job(*steps: object, **keys: object) -> dict[str, object]:
    """A step that is a string is a script."""
    return {"runs-on": "peer", "steps": [{"run": step} if isinstance(step, str) else step for step in steps], **keys}


def action(uses: str, **inputs: object) -> dict[str, object]:
    return {"uses": f"actions/{uses}@v4", "with": {name.replace("_", "-"): value for name, value in inputs.items()}}


def workflow(on: object = "push", **jobs: object) -> str:
    return json.dumps({"name": "CI", "on": on, "jobs": jobs}, indent=1)


class Project(Repository):
    node: Sandbox

    def __init__(self, node: Sandbox, name: str) -> None:
        super().__init__(node, node.forge, f"acme/{name}")
        self.commit("README", name)

    def commit(self, path: str, text: str) -> str:
        self.write(path, text)
        return self.commit_all(f"Change {path}")

    def cli(self, words: str, given: str = "") -> str:
        """REPO stands for the repository's name."""
        return self.node.cli(words.replace("REPO", self.name), given=given)

    def register(self, text: str, folder: str = ".github", reports_to: str = "") -> None:
        self.commit(f"{folder}/workflows/ci.yml", text)
        statuses = f"--status-api {self.forge.url}/api/v1 --status-forge {reports_to} --status-token-file git/REPO/README"
        self.cli(f"repo add REPO {self.url} --secret {WEBHOOK_SECRET} {statuses if reports_to else ''}")

    def push(self, note: str, branch: str = "main") -> list[str]:
        """Commits the file NOTE to a branch that starts at main, and sends GitHub's webhook. Returns the runs."""
        before = self.git("rev-parse", "HEAD")
        commit = self.commit("NOTE", note)
        if branch != "main":
            self.git("branch", "--force", branch)
            self.git("reset", "--quiet", "--hard", before)
        body = {
            "ref": f"refs/heads/{branch}",
            "before": before,
            "after": commit,
            "head_commit": {"id": commit, "message": note},
        }
        return self.send_webhook("push", commit, body)

    def open_pull_request(self, branch: str) -> list[str]:
        repo = self.forge.describe(self.folder.name)
        base = {"ref": "main", "sha": self.git("rev-parse", "HEAD"), "repo": repo}
        commit = self.commit("NOTE", branch)
        self.git("branch", branch)
        self.git("update-ref", "refs/pull/1/head", commit)
        self.git("reset", "--quiet", "--hard", "HEAD~")
        request = {"number": 1, "title": branch, "base": base, "head": {"ref": branch, "sha": commit, "repo": repo}}
        return self.send_webhook("pull_request", commit, {"action": "opened", "number": 1, "pull_request": request})

    def send_webhook(self, event: str, key: str, fields: dict[str, Any]) -> list[str]:
        body = fields | {"repository": self.forge.describe(self.folder.name), "sender": {"login": "ann"}}
        return self.runs_of(self.deliver(event, body, key))

    def first_job(self, run: str) -> Any:
        return self.node.get(f"runs/{run}")["jobs"][0]

    def effects(self, run: str) -> dict[str, object]:
        """Waits for the run. Returns its outcome, and what its jobs have printed as `saw NAME=VALUE`."""
        finished = self.node.finished(run)
        has_log = any(job["attempts"] for job in finished["jobs"])
        log = self.cli(f"logs {run}") if has_log else ""
        return {"outcome": finished["outcome"], **dict(re.findall(r"^saw (\w+)=(.*)$", log, re.MULTILINE))}

    def build(self, note: str, branch: str = "main") -> dict[str, object]:
        [run] = self.push(note, branch)
        return self.effects(run)

    def final_status(self, name: str) -> Any:
        commit = self.git("rev-parse", "HEAD")

        def find() -> Any:
            status = self.forge.last_status(commit, name)
            return status if status and status["state"] not in ("pending", "running") else None

        return until(f"the forge has the status `{name}`", find)
