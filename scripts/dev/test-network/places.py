"""The places of a job that can connect, each with a shell that takes the lab's commands.

A place connects to the listed server once. That connection outlives a node, so the lab knows that a command has begun
and ended while the node was away.
"""

import socket
from dataclasses import dataclass

from harness.network import LISTED
from harness.processes import Failure, wait_seconds

PORTS = {"step": 7001, "service": 7002, "engine": 7003, "action": 7004, "snapshot": 7005}
SERVICE_IMAGE = "troupe/network-service:local"
END = "end of the command"


def call_lab(place: str) -> str:
    return f"nc {LISTED.name} {PORTS[place]} -e sh"


@dataclass
class Shell:
    place: str
    connection: socket.socket

    def start(self, script: str) -> None:
        self.connection.sendall(f"({script}\n) </dev/null 2>&1; echo {END}\n".encode())

    def output(self) -> str:
        self.connection.settimeout(wait_seconds())
        text = ""
        while not text.endswith(f"{END}\n"):
            if not (more := self.connection.recv(65536)):
                raise Failure(f"the {self.place} has ended after: {text}")
            text += more.decode(errors="replace")
        return text.removesuffix(f"{END}\n").strip()

    def run(self, script: str) -> str:
        self.start(script)
        return self.output()

    def fetch(self, url: str) -> str:
        return self.run(f"timeout 60 wget -Y off -qO- {url}")

    def leave(self, status: int = 0) -> None:
        self.connection.sendall(f"exit {status}\n".encode())
        self.connection.close()
