"""One scenario's repository, and what its user does with it."""

import hmac
import json
import re
from typing import Any

from cluster import Cluster, until
from forge import git

WEBHOOK_SECRET = "not-a-real-secret"
CHECKOUT = {"uses": "actions/checkout@v4"}


def job(*steps: object, **keys: object) -> dict[str, object]:
    """A step that is a string is a script."""
    return {"runs-on": "peer", "steps": [{"run": step} if isinstance(step, str) else step for step in steps], **keys}


def action(uses: str, **inputs: object) -> dict[str, object]:
    return {"uses": f"actions/{uses}@v4", "with": {name.replace("_", "-"): value for name, value in inputs.items()}}


def workflow(on: object = "push", **jobs: object) -> str:
    return json.dumps({"name": "CI", "on": on, "jobs": jobs}, indent=1)


class Project:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = f"acme/{name}"
        self.folder = cluster.forge.folder / name
        self.folder.mkdir()
        self.git("init", "--quiet", "--initial-branch=main")
        self.commit("README", name)

    def git(self, *words: str) -> str:
        return git(self.folder, *words).decode().strip()

    def commit(self, path: str, text: str) -> str:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message", f"Change {path}")
        return self.git("rev-parse", "HEAD")

    def cli(self, words: str, given: str = "") -> str:
        """REPO stands for the repository's name."""
        return self.cluster.cli(words.replace("REPO", self.name), given=given)

    def register(self, text: str, folder: str = ".github", reports_to: str = "") -> None:
        self.commit(f"{folder}/workflows/ci.yml", text)
        url = self.cluster.forge.url
        statuses = f"--status-api {url}/api/v1 --status-forge {reports_to} --status-token-file git/{self.folder.name}/README"
        self.cli(f"repo add REPO {url}/REPO --secret {WEBHOOK_SECRET} {statuses if reports_to else ''}")

    def push(self, note: str, branch: str = "main") -> list[str]:
        """Commits the file NOTE to a branch that starts at main, and sends GitHub's webhook. Returns the runs."""
        before = self.git("rev-parse", "HEAD")
        commit = self.commit("NOTE", note)
        if branch != "main":
            self.git("branch", branch)
            self.git("reset", "--quiet", "--hard", before)
        body = {
            "ref": f"refs/heads/{branch}",
            "before": before,
            "after": commit,
            "head_commit": {"id": commit, "message": note},
        }
        return self.send_webhook("push", commit, body)

    def open_pull_request(self, branch: str) -> list[str]:
        repo = self.cluster.forge.describe(self.folder.name)
        base = {"ref": "main", "sha": self.git("rev-parse", "HEAD"), "repo": repo}
        commit = self.commit("NOTE", branch)
        self.git("branch", branch)
        self.git("update-ref", "refs/pull/1/head", commit)
        self.git("reset", "--quiet", "--hard", "HEAD~")
        request = {"number": 1, "title": branch, "base": base, "head": {"ref": branch, "sha": commit, "repo": repo}}
        return self.send_webhook("pull_request", commit, {"action": "opened", "number": 1, "pull_request": request})

    def send_webhook(self, event: str, key: str, fields: dict[str, Any]) -> list[str]:
        body = fields | {"repository": self.cluster.forge.describe(self.folder.name), "sender": {"login": "ann"}}
        signature = hmac.new(WEBHOOK_SECRET.encode(), json.dumps(body).encode(), "sha256").hexdigest()
        headers = {"X-GitHub-Event": event, "X-GitHub-Delivery": key, "X-Hub-Signature-256": f"sha256={signature}"}
        return self.runs_of(json.loads(self.cluster.request("POST", f"/v1/hooks/{self.name}", body, headers))["delivery"])

    def runs_of(self, delivery: str) -> list[str]:
        until("the delivery is expanded", lambda: self.cluster.get(f"deliveries/{delivery}")["state"] == "expanded")
        return list(self.cluster.get(f"deliveries/{delivery}").get("runs", []))

    def first_job(self, run: str) -> Any:
        return self.cluster.get(f"runs/{run}")["jobs"][0]

    def effects(self, run: str) -> dict[str, object]:
        """Waits for the run. Returns its outcome, and what its jobs have printed as `saw NAME=VALUE`."""
        outcome = until(f"run {run} ends", lambda: self.cluster.get(f"runs/{run}").get("outcome"))
        has_log = any(job["attempts"] for job in self.cluster.get(f"runs/{run}")["jobs"])
        log = self.cli(f"logs {run}") if has_log else ""
        return {"outcome": outcome, **dict(re.findall(r"^saw (\w+)=(.*)$", log, re.MULTILINE))}

    def build(self, note: str, branch: str = "main") -> dict[str, object]:
        [run] = self.push(note, branch)
        return self.effects(run)

    def final_status(self, name: str) -> Any:
        commit = self.git("rev-parse", "HEAD")

        def find() -> Any:
            status = self.cluster.forge.statuses.get(commit, {}).get(name)
            return status if status and status["state"] not in ("pending", "running") else None

        return until(f"the forge has the status `{name}`", find)
