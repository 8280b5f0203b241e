"""A git repository in the forge, and its webhooks."""

import hmac
import json
from pathlib import Path
from typing import Any

from .forge import GIT_VARIABLES, Forge
from .node import Node
from .processes import run, until

WEBHOOK_SECRET = "not-a-real-secret"


def git(folder: Path, *words: str | Path) -> str:
    options = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com", "-c", "gc.auto=0"]
    return run("git", *options, *words, cwd=folder, env=GIT_VARIABLES)


class Repository:
    def __init__(self, node: Node, forge: Forge, name: str) -> None:
        self.node = node
        self.forge = forge
        self.name = name
        self.url = f"{forge.url}/{name}"
        self.folder = forge.folder / name
        self.folder.mkdir(parents=True)
        self.git("init", "--quiet", "--initial-branch=main")

    def git(self, *words: str | Path) -> str:
        return git(self.folder, *words)

    def write(self, path: str, text: str) -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    def commit_all(self, message: str = "a change") -> str:
        self.git("add", "--all", "--force")
        self.git("commit", "--quiet", "--allow-empty", "--message", message)
        return self.git("rev-parse", "HEAD")

    def deliver(self, event: str, body: dict[str, Any], key: str = "") -> str:
        """Sends GitHub's webhook, and returns the id of its delivery."""
        signature = hmac.new(WEBHOOK_SECRET.encode(), json.dumps(body).encode(), "sha256").hexdigest()
        headers = {"X-GitHub-Event": event, "X-GitHub-Delivery": key or signature, "X-Hub-Signature-256": f"sha256={signature}"}
        return str(self.node.call(f"/v1/hooks/{self.name}", "POST", body, headers)["delivery"])

    def deliver_push(self, commit: str) -> str:
        return self.deliver("push", {"ref": "refs/heads/main", "after": commit, "sender": {"login": "ann"}})

    def runs_of(self, delivery: str) -> list[str]:
        until("the delivery is expanded", lambda: self.node.get(f"deliveries/{delivery}")["state"] == "expanded", 0.05)
        return list(self.node.get(f"deliveries/{delivery}").get("runs", []))
