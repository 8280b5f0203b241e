"""Three peers without slots, and workers, on loopback addresses of their own."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

NETWORK = "127.0.61"
TIMEOUT_SECONDS = 300
SETTINGS = {
    "TROUPE_RUNNER__EXECUTOR": "fake",
    "TROUPE_ACTIONS__SOURCE": "http://127.0.0.1:1",
    "TROUPE_QUEUE__MAX_OPEN_JOBS": "1000000",
}


def until(what: str, holds: Callable[[], object], pause: float = 0.1) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out waiting until {what}")
        time.sleep(pause)


@dataclass
class Process:
    child: subprocess.Popen[str]
    first_line: str

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.child.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self) -> int:
        return int(Path(f"/proc/{self.child.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024


class Cluster:
    def __init__(self, binary: Path, directory: Path, logs: Path, stack: ExitStack) -> None:
        self.binary, self.directory, self.logs, self.stack = binary, directory, logs, stack
        self.environment = os.environ | SETTINGS | {"XDG_CONFIG_HOME": str(directory)}
        self.peers = {1: self.start_node(1, "init", slots=0)}
        for number, token in enumerate(json.loads(self.peers[1].first_line)["join_tokens"], 2):
            self.peers[number] = self.start_node(number, "join", token, slots=0)
        self.token = (directory / "1/data/admin-token").read_text().strip()
        self.environment |= {"TROUPE_ADDR": self.url(1), "TROUPE_TOKEN": self.token}
        until("three peers vote", lambda: len(self.call("/v1/cluster")["voters"]) == 3)

    def start(self, name: str, words: list[str], variables: dict[str, str]) -> Process:
        """Runs a command of troupe until it has printed that it is ready."""
        with (self.logs / f"{name}.log").open("w") as log:
            command, environment = [str(self.binary), *words], self.environment | variables
            child = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=environment)
        self.stack.callback(self.stack.enter_context(child).kill)
        if not (line := child.stdout.readline() if child.stdout else ""):
            raise SystemExit(f"cannot start {name}; read {log.name}")
        return Process(child, line)

    def start_node(self, number: int, *command: str, slots: int) -> Process:
        name, home = f"node-{number}", str(self.directory / str(number))
        words = [*command, "--json", "--name", name, "--dir", home, "--advertise", f"{NETWORK}.{number}"]
        return self.start(name, words, {"TROUPE_NODE__SLOTS": str(slots)})

    def url(self, peer: int) -> str:
        return f"http://{NETWORK}.{peer}:7070"

    def call(self, path: str, body: Any = None, key: str | None = None) -> Any:
        """Asks the last peer that runs. With a body, the request is a POST."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        headers |= {"Idempotency-Key": key} if key else {}
        data = None if body is None else json.dumps(body).encode()
        with urlopen(Request(self.url(max(self.peers)) + path, data, headers)) as answer:
            return json.load(answer)

    def metric(self, peer: int, name: str) -> float:
        with urlopen(f"http://{NETWORK}.{peer}:7072/metrics") as answer:
            lines = answer.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")))

    def leader(self) -> int:
        return next(peer for peer in self.peers if self.metric(peer, "troupe_raft_leader"))

    def workers(self) -> list[Any]:
        return [node for node in self.call("/v1/nodes")["items"] if node["worker"]]


@contextmanager
def started(binary: Path, logs: Path) -> Iterator[Cluster]:
    logs.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=logs) as directory, ExitStack() as stack:
        yield Cluster(binary, Path(directory), logs, stack)
