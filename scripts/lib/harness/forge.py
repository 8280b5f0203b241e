"""A small forge. It serves git repositories, keeps commit statuses, and knows enough of Gitea's API to connect."""

import gzip
import json
import os
import subprocess
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import Queue
from threading import Thread
from typing import Any, NamedTuple, Self
from urllib.parse import urlsplit
from zlib import crc32

from .processes import run

OWNER = {"id": 1, "name": "acme", "login": "acme"}
GIT_VARIABLES = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_PROTOCOL": "version=2"}


class Report(NamedTuple):
    """A commit status, or the report of another CI system."""

    millis: float
    path: str
    body: Any


class Forge(ThreadingHTTPServer):
    """Serves all repositories below `folder`, within a `with`. The API knows only those of the owner `acme`."""

    request_queue_size = 128

    def __init__(self, folder: Path, host: str = "127.0.0.1", port: int = 0) -> None:
        super().__init__((host, port), Handler)
        folder.mkdir(parents=True)
        self.folder = folder
        self.url = f"http://{host}:{self.server_port}"
        self.reports: Queue[Report] = Queue()

    def __enter__(self) -> Self:
        Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def last_status(self, commit: str, name: str) -> Any:
        statuses = [report.body for report in self.reports.queue.copy() if report.path.endswith(commit)]
        return next((one for one in reversed(statuses) if name == (one.get("context") or one["name"])), None)

    def describe(self, name: str) -> dict[str, object]:
        return {
            "id": crc32(name.encode()),
            "owner": OWNER,
            "name": name,
            "full_name": f"acme/{name}",
            "clone_url": f"{self.url}/acme/{name}",
            "default_branch": "main",
            "private": True,
            "permissions": {"admin": True},
        }

    def answer(self, method: str, path: str, body: bytes) -> tuple[int, object]:
        repos = [self.describe(folder.name) for folder in self.folder.glob("acme/*")]
        match method, path.split("/")[3:]:
            case "POST", [*_, "statuses", _]:
                status = json.loads(body)
                # `troupe repo add` tries its token with an empty status.
                if "context" not in status and "name" not in status:
                    return 422, {"message": "Validation Failed"}
                self.reports.put(Report(time.time() * 1000, path, status))
                return 201, {}
            case "POST", ["reports"]:
                self.reports.put(Report(time.time() * 1000, path, json.loads(body)))
                return 201, {}
            case "POST", ["access_token"]:
                return 400, {"error": "invalid_grant"}
            case "GET", ["user"]:
                return 200, {"id": 1, "login": "ann"}
            case "GET", ["user", "repos"] | ["orgs", "acme", "repos"]:
                return 200, repos
            case "GET", ["repos", "acme", key] | ["repositories", key]:
                return 200, next(repo for repo in repos if key in (repo["name"], str(repo["id"])))
            case "GET", ["repos", "acme", name, "branches", branch]:
                commit = run("git", "rev-parse", branch, cwd=self.folder / "acme" / name, env=GIT_VARIABLES)
                return 200, {"name": branch, "commit": {"id": commit}}
            case "GET", ["repos", "acme", _, "hooks" | "activities" | "branches" | "pulls", *_]:
                return 200, []
            case "POST", [*_, "hooks"]:
                return 201, {"id": 1}
        return 404, {"message": "not found"}


class Handler(BaseHTTPRequestHandler):
    server: Forge
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Nodes are stopped in the middle of their requests.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        path = urlsplit(self.path).path
        repository = path.removesuffix("/info/refs").removesuffix("/git-upload-pack")
        if repository != path:
            self.upload_pack(repository, gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body)
        else:
            status, value = self.server.answer(self.command, path, body)
            self.reply(status, "json", json.dumps(value).encode())

    do_POST = do_PATCH = do_PUT = do_DELETE = do_GET

    def upload_pack(self, repository: str, request: bytes) -> None:
        """Without a request, it answers with the server's capabilities. See `git help protocol-http`."""
        options = [] if request else ["--advertise-refs"]
        words = ["git", "upload-pack", "--stateless-rpc", *options, f"{self.server.folder}{repository.removesuffix('.git')}"]
        done = subprocess.run(words, input=request, capture_output=True, env=GIT_VARIABLES, check=False)
        kind = f"x-git-upload-pack-{'result' if request else 'advertisement'}"
        self.reply(404 if done.returncode else 200, kind, done.stdout)

    def reply(self, status: int, kind: str, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("Content-Type", f"application/{kind}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
