"""A node's process, with its API and its command line."""

import json
import os
import secrets
import socket
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from .processes import Failure, run, spawn, until, wait_seconds

BUSYBOX = "troupe/busybox:local"
HTTP = build_opener(ProxyHandler({}))
# The keys are those of the configuration file, such as `node.slots`.
Settings = dict[str, object]


class Refusal(Failure):
    def __init__(self, request: Request, error: HTTPError) -> None:
        super().__init__(f"{request.get_method()} {request.selector} failed with {error.code}: {error.read().decode()}")
        self.status = error.code


def fetch(request: Request) -> str:
    try:
        with HTTP.open(request, timeout=wait_seconds()) as answer:
            return str(answer.read().decode(errors="replace"))
    except HTTPError as error:
        raise Refusal(request, error) from None


def answers(request: Request) -> bool:
    try:
        fetch(request)
    except (OSError, HTTPException, Refusal):
        return False
    return True


class Node(ExitStack):
    """Has the name of its folder `home`. `create`, `init` or `join` starts it first, and leaving the `with` kills it."""

    def __init__(self, binary: Path, home: Path, host: str = "127.0.0.1", first_port: int | None = None) -> None:
        super().__init__()
        home.mkdir(parents=True)
        self.binary = binary.resolve()
        self.home = home.resolve()
        self.name = home.name
        self.data = self.home / "data"
        self.host = host
        self.token = ""
        # The caller's settings, proxies and cloud credentials reach the node only if a script adds them.
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(self.home.parent)}

        ports = [first_port + offset if first_port else self.reserve_port() for offset in range(3)]
        self.address, cluster_address, self.metrics_address = (f"{host}:{port}" for port in ports)
        self.url = f"http://{self.address}"
        self.settings: Settings = {
            "http.listen": self.address,
            "cluster.listen": cluster_address,
            "metrics.listen": self.metrics_address,
        }

    def reserve_port(self) -> int:
        """The socket never listens, so the node can. It keeps the kernel from giving the port to others."""
        holder = self.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((self.host, 0))
        return int(holder.getsockname()[1])

    def release(self) -> str:
        return run(self.binary, "--version").split()[1].rpartition(".")[0]

    def write_config(self) -> None:
        lines = [f"{key} = {json.dumps(value)}\n" for key, value in self.settings.items()]
        (self.home / "troupe.toml").write_text("".join(lines))

    def create(self) -> None:
        """Starts a new cluster with keys that are made by hand, which works in every release."""
        self.cli("ca init --dir", str(self.home))
        self.cli(f"ca issue {self.name}", "--ca", str(self.home), "--out", str(self.home))
        (self.home / "secrets.key").touch(mode=0o600)
        (self.home / "secrets.key").write_text(secrets.token_hex(32))
        self.settings |= {
            "node.name": self.name,
            "node.data_dir": str(self.data),
            "cluster.ca": f"{self.home}/ca.pem",
            "cluster.ca_key": f"{self.home}/ca-key.pem",
            "cluster.cert": f"{self.home}/{self.name}.pem",
            "cluster.key": f"{self.home}/{self.name}-key.pem",
            "secrets.key_file": f"{self.home}/secrets.key",
        }
        self.write_config()
        self.start()

    def init(self) -> None:
        """Starts a new cluster with the size and the other defaults of `troupe init`."""
        self.set_up("init")

    def join(self, peer: "Node", right: str) -> None:
        """`right` is `join` for a peer, or `worker`."""
        self.token = peer.token
        self.set_up("join", peer.call("/v1/tokens", "POST", {"name": self.name, "right": right})["token"])

    def set_up(self, *command: str) -> None:
        self.write_config()
        self.launch(*command, "--foreground", "--dir", str(self.home), "--name", self.name, "--advertise", self.host)

    def start(self) -> None:
        self.launch("node", "--config", f"{self.home}/troupe.toml")

    def launch(self, *words: str) -> None:
        variables = dict(self.variables)
        # Outside scripts/dev/with-engine.sh, the guard would change this machine's own network. Older releases have none.
        if "TROUPE_TEST_ENGINE" not in os.environ and "\nnetwork_guard = " in self.try_cli("config reference").stdout:
            variables["TROUPE_RUNNER__NETWORK_GUARD"] = "false"
        self.process = spawn(self, [self.binary, *words], self.home, variables)
        until(f"{self.name} is ready", self.is_ready)

        # Only the node that has started the cluster gets this file.
        if not self.token or (self.data / "admin-token").exists():
            self.wait_for_cluster()

    def wait_for_cluster(self) -> None:
        release = self.release()

        def has_agreed() -> bool:
            self.check_alive()
            try:
                self.token = (self.data / "admin-token").read_text().strip()
                return self.get("cluster").get("release", "0.1") == release and bool(self.get("nodes")["items"])
            except (OSError, Refusal):
                return False

        until(f"the cluster has agreed on release {release}", has_agreed)

    def is_ready(self) -> bool:
        self.check_alive()
        return answers(Request(f"{self.url}/readyz"))

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            log = Path(f"{self.home}.log").read_text()
            raise Failure(f"{self.name} has exited with {self.process.returncode}:\n{log[-2000:]}")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(wait_seconds())

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def cli_variables(self) -> dict[str, str]:
        return self.variables | {"TROUPE_ADDR": self.address, "TROUPE_TOKEN": self.token}

    def try_cli(self, words: str, *more: str, given: str = "") -> subprocess.CompletedProcess[str]:
        """`words` is split at spaces, and `more` is not."""
        return subprocess.run(
            [self.binary, *words.split(), *more],
            cwd=self.home.parent,
            env=self.cli_variables(),
            input=given,
            capture_output=True,
            text=True,
            timeout=wait_seconds(),
            check=False,
        )

    def cli(self, words: str, *more: str, given: str = "") -> str:
        done = self.try_cli(words, *more, given=given)
        if done.returncode:
            raise Failure(f"`troupe {words}` failed with {done.returncode}: {done.stderr.strip()}")
        return done.stdout.strip()

    def text(self, path: str, method: str = "GET", body: object = None, headers: dict[str, str] | None = None) -> str:
        """Sends the administrator's token, unless there are other `headers`."""
        headers = {"Content-Type": "application/json"} | (headers or {"Authorization": f"Bearer {self.token}"})
        data = None if body is None else json.dumps(body).encode()
        return fetch(Request(self.url + path, data, headers, method=method))

    def call(self, path: str, method: str = "GET", body: object = None, headers: dict[str, str] | None = None) -> Any:
        return json.loads(self.text(path, method, body, headers))

    def get(self, path: str) -> Any:
        return self.call(f"/v1/{path}")

    def finished(self, run_id: str) -> Any:
        until(f"run {run_id} ends", lambda: self.get(f"runs/{run_id}").get("outcome"))
        return self.get(f"runs/{run_id}")


def start_peers(peers: Sequence[Node]) -> None:
    first, *others = peers
    first.init()
    for peer in others:
        peer.join(first, "join")
    until("all peers vote", lambda: len(first.get("cluster")["voters"]) == len(peers))
