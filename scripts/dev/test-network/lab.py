"""A node that runs containers, the outside, and the list of cases."""

import json
import socket
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

from harness import network
from harness.forge import Forge
from harness.network import FORGE, LISTED, NAME_SERVER, PROXY_URL
from harness.node import BUSYBOX, Settings
from harness.processes import Failure, run, until
from harness.sandbox import Sandbox
from images import TOOLS, derive_from_busybox
from places import PORTS, SERVICE_IMAGE, Shell, call_lab
from servers import Servers, listen


@dataclass(frozen=True)
class Setup:
    has_proxy: bool = False
    has_guard: bool = True
    has_tools: bool = False
    resolver: str = NAME_SERVER.v4
    proxy_login: str = ""


def expect(holds: object, failure: str) -> None:
    if not holds:
        raise Failure(failure)


def expect_equal(what: str, found: object, expected: object) -> None:
    expect(found == expected, f"{what}: expected {expected!r}, found {found!r}")


def expect_in(text: str, *parts: str) -> None:
    for part in parts:
        expect(part in text, f"cannot find {part!r} in:\n{text}")


class Lab(Sandbox):
    def __init__(self, folder: Path, binary: Path, engine: str, sets_lists: bool) -> None:
        self.setup = Setup()
        super().__init__(binary, folder)
        self.engine = engine
        self.sets_lists = sets_lists
        self.numbers = count(1)
        self.servers = Servers(folder)
        self.calls: dict[str, list[socket.socket]] = {place: [] for place in PORTS}
        with network.outside():
            for place, port in PORTS.items():
                for address in (LISTED.v4, LISTED.v6):
                    listen(address, port, self.calls[place].append)
        derive_from_busybox(SERVICE_IMAGE, f"echo hello >/index.html; ({call_lab('service')}) & exec httpd -f")

    def create_forge(self) -> Forge:
        with network.outside():
            forge = Forge(self.folder / "git", FORGE.v4)
        forge.url = f"http://{FORGE.name}:{forge.server_port}"
        return forge

    def job_settings(self) -> Settings:
        settings: Settings = {
            "runner.default_image": TOOLS if self.setup.has_tools else BUSYBOX,
            "runner.disk_low_mib": 1,
            "runner.grace_ms": 500,
            # The lab's images are in no registry.
            "runner.registries.'docker.io'.mirror": "127.0.0.1:1",
            "image.base": "127.0.0.1:1/none",
            "network.ca_file": f"{self.folder}/company.pem",
        }
        if self.setup.has_proxy:
            url = PROXY_URL.replace("//", f"//{self.setup.proxy_login}@") if self.setup.proxy_login else PROXY_URL
            settings |= {"network.proxy": url, "network.no_proxy": [FORGE.name]}
        if not self.setup.has_guard:
            settings["runner.network_guard"] = False
        return settings

    def use(self, setup: Setup) -> None:
        """Starts the node, or restarts it if it has other settings."""
        if self.token and setup == self.setup and self.process.poll() is None:
            return
        for key in self.job_settings():
            del self.settings[key]
        self.setup = setup
        self.settings |= self.job_settings()
        self.servers.proxy_login = setup.proxy_login
        (self.folder / "resolv.conf").write_text(f"nameserver {setup.resolver}\n")

        if self.token:
            self.stop()
            self.write_config()
            self.start()
        else:
            self.create()

    def json(self, words: str) -> Any:
        return json.loads(self.cli(f"{words} --json"))

    def find_helper(self, node: str) -> str:
        """Returns the id of the running container that passes packets to the node with this id, or nothing."""
        return run("docker", "ps", "--quiet", "--filter", f"name=troupe-{node}-packets")

    def outcome(self, run_id: str) -> str:
        return str(self.finished(run_id)["outcome"])

    def describe(self, run_id: str) -> str:
        return self.try_cli(f"run show {run_id}").stdout + self.try_cli(f"logs {run_id}").stdout[-4000:]

    def expect_outcome(self, run_id: str, expected: str = "succeeded") -> None:
        if self.outcome(run_id) != expected:
            raise Failure(f"run {run_id} should have {expected}:\n{self.describe(run_id)}")

    def shell(self, run_id: str, place: str) -> Shell:
        calls = self.calls[place]
        until(f"the {place} of run {run_id} calls", lambda: calls or self.get(f"runs/{run_id}").get("outcome"))
        if not calls:
            raise Failure(f"the {place} has not reached the listed server:\n{self.describe(run_id)}")
        return Shell(place, calls.pop(0))

    def cancel_runs(self) -> None:
        self.use(self.setup)
        for one in self.get("runs")["items"]:
            if not one.get("outcome"):
                self.try_cli(f"run cancel {one['id']}")
                self.outcome(one["id"])
        for calls in self.calls.values():
            calls.clear()


Play = Callable[[Lab], None]


@dataclass(frozen=True)
class Case:
    play: Play
    setup: Setup
    engines: list[str]
    is_core: bool

    def name(self) -> str:
        variants = {"+proxy": self.setup.has_proxy, "+loopback": self.setup.resolver != NAME_SERVER.v4}
        return self.play.__name__ + "".join(name for name, applies in variants.items() if applies)


CASES: list[Case] = []
DIRECT = Setup()
PROXIED = Setup(has_proxy=True)
LOOPBACK = Setup(resolver="127.0.0.1")


def case(*setups: Setup, core: Setup | None = None, engines: str = "local docker") -> Callable[[Play], Play]:
    """Registers a case for each set-up. .ci/run runs the one with `core`."""

    def register(play: Play) -> Play:
        CASES.extend(Case(play, setup, engines.split(), setup == core) for setup in setups)
        return play

    return register
