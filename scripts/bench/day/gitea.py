"""A real Gitea on loopback, with one organisation whose people push, and open and merge pull requests."""

import json
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import Request, urlopen

from harness.bench import PORT
from harness.processes import run, until

GITEA_PORT = PORT + 4
GITEA_URL = f"http://127.0.0.1:{GITEA_PORT}"
ORGANIZATION = "acme"
# scripts/lib/gitea.sh creates this account. Everybody else gets its password, too.
OWNER = "team"
PASSWORD = "a-password"
# Each person's access to all repositories.
PEOPLE = {"developer": "write", "reviewer": "write", "administrator": "admin"}


def call(path: str, method: str = "GET", body: Any = None, person: str = OWNER) -> Any:
    login = b64encode(f"{person}:{PASSWORD}".encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(f"{GITEA_URL}/api/v1/{path}", data, headers, method=method)) as answer:
        return json.loads(answer.read() or "null")


def is_ready() -> bool:
    try:
        return bool(call("user"))
    except URLError:
        return False


@contextmanager
def running(folder: Path) -> Iterator[None]:
    folder.mkdir()
    with subprocess.Popen([Path(__file__).resolve().with_name("serve-gitea.sh"), str(GITEA_PORT)], cwd=folder) as child:
        try:
            until("Gitea is ready", lambda: is_ready() or child.poll() is not None, 0.5)
            if child.poll() is not None:
                raise SystemExit(f"cannot start Gitea; see {folder}/gitea.log")
            yield
        finally:
            child.terminate()


def add_people() -> None:
    call("orgs", "POST", {"username": ORGANIZATION, "visibility": "private"})
    for person, access in PEOPLE.items():
        account = {"username": person, "email": f"{person}@example.com", "password": PASSWORD, "must_change_password": False}
        call("admin/users", "POST", account)
        rights = {"permission": access, "includes_all_repositories": True, "units": ["repo.code", "repo.issues", "repo.pulls"]}
        team = call(f"orgs/{ORGANIZATION}/teams", "POST", {"name": f"{person}s", **rights})
        call(f"teams/{team['id']}/members/{person}", "PUT")


def create_connection_token() -> str:
    scopes = ["write:admin", "write:issue", "read:organization", "write:repository", "write:user"]
    return str(call(f"users/{OWNER}/tokens", "POST", {"name": "troupe", "scopes": scopes})["sha1"])


class Checkout:
    """A new private repository in Gitea, and its clone."""

    def __init__(self, folder: Path, default_branch: str) -> None:
        self.folder = folder
        self.name = f"{ORGANIZATION}/{folder.name}"
        self.default_branch = default_branch
        settings = {"name": folder.name, "private": True, "auto_init": True, "default_branch": default_branch}
        call(f"orgs/{ORGANIZATION}/repos", "POST", settings)
        run("git", "clone", "-q", self.url_for("developer"), folder)

    def url_for(self, person: str) -> str:
        return f"http://{person}:{PASSWORD}@127.0.0.1:{GITEA_PORT}/{self.name}.git"

    def git(self, *words: str) -> str:
        return run("git", *words, cwd=self.folder)

    def head(self) -> str:
        return self.git("rev-parse", "HEAD")

    def start_branch(self, branch: str) -> None:
        self.git("switch", "-qc", branch, self.default_branch)

    def push(self, message: str, person: str = "developer") -> None:
        """Commits all files to the current branch."""
        self.git("add", "--all")
        identity = ["-c", f"user.name={person}", "-c", f"user.email={person}@example.com"]
        self.git(*identity, "commit", "-q", "--allow-empty", "-m", message)
        self.git("push", "-q", self.url_for(person), "HEAD")

    def open_pull(self, title: str, person: str = "developer") -> int:
        pull = {"title": title, "head": self.git("branch", "--show-current"), "base": self.default_branch}
        return int(call(f"repos/{self.name}/pulls", "POST", pull, person)["number"])

    def merge(self, number: int) -> None:
        pull = f"repos/{self.name}/pulls/{number}"
        until(f"{pull} can be merged", lambda: call(pull)["mergeable"], 1)
        call(f"{pull}/merge", "POST", {"Do": "squash", "delete_branch_after_merge": True}, "reviewer")
        self.git("switch", "-q", self.default_branch)
        self.git("pull", "-q", "--ff-only")
