"""What a benchmark needs: one node with Docker, a forge, and repositories whose pushes are timed."""

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from .docker import remove_leftovers
from .forge import Forge
from .node import Node, Settings
from .processes import run, until
from .repository import WEBHOOK_SECRET, Repository

PORT = int(os.environ.get("BENCH_PORT", "17100"))
FORGE_PORT = PORT + 3
GIT_URL = f"http://127.0.0.1:{FORGE_PORT}"


class Ticks(NamedTuple):
    """Hundredths of a second on all CPUs, since the machine has started."""

    working: int
    waiting_for_disks: int


def machine_ticks() -> Ticks:
    user, nice, system, _, disks, *interrupts = map(int, Path("/proc/stat").read_text().split()[1:8])
    return Ticks(user + nice + system + sum(interrupts), disks)


def settle() -> None:
    """Waits until the machine has been nearly idle for a second, as it is between two pushes of a person."""

    def is_quiet() -> bool:
        before = sum(machine_ticks())
        time.sleep(1)
        return sum(machine_ticks()) - before < 20

    run("sync")
    until("the machine is idle", is_quiet, 0)


class BenchNode(Node):
    def __init__(self, binary: Path, directory: Path, port: int = PORT) -> None:
        super().__init__(binary, directory / "node", first_port=port)
        self.directory = self.home.parent
        self.forge = self.enter_context(Forge(self.directory / "git", port=port + 3))
        # Otherwise `troupe init` would save its login among the user's own.
        self.variables = os.environ | {"XDG_CONFIG_HOME": str(self.directory / "config")}


@contextmanager
def started(
    binary: Path, directory: Path, image: str, settings: Settings | None = None, uses_init: bool = False, port: int = PORT
) -> Iterator[BenchNode]:
    """Empties `directory`, which afterwards keeps the logs. With `uses_init`, `troupe init` chooses the node's size."""
    os.environ.setdefault("TROUPE_WAIT_SECONDS", "900")
    shutil.rmtree(directory, ignore_errors=True)
    with BenchNode(binary, directory, port) as node:
        if not uses_init:
            node.settings |= {"node.slots": 8, "node.labels": ["linux"], "node.cpu_millis": 8000, "runner.disk_low_mib": 1}
        node.settings |= {"runner.default_image": image, "actions.source": node.forge.url, **(settings or {})}
        for folder in (node.data, node.forge.folder):
            node.callback(shutil.rmtree, folder, ignore_errors=True)
        if node.settings.get("runner.executor") != "fake":
            node.callback(remove_leftovers, node)

        if uses_init:
            node.init()
        else:
            node.create()
        node.callback(node.stop)
        yield node


class BenchRepository(Repository):
    node: BenchNode

    def __init__(self, node: BenchNode, name: str, reuses: bool | None) -> None:
        """None leaves reuse at its default."""
        super().__init__(node, node.forge, name)
        self.name_in_url = quote(name, safe="")
        self.configure(webhook_secret=WEBHOOK_SECRET, reuse_setup=reuses)

    def configure(self, **settings: object) -> None:
        self.node.call(f"/v1/repos/{self.name_in_url}", "PUT", {"clone_url": self.url, **settings})

    def send_statuses(self) -> None:
        self.configure(statuses={"forge": "gitea", "api_url": f"{self.forge.url}/api/v1", "token": "b"})

    def borrow_commits(self, clone: Path) -> None:
        objects = run("git", "rev-parse", "--path-format=absolute", "--git-path", "objects", cwd=clone)
        self.write(".git/objects/info/alternates", objects)

    def send_push(self) -> tuple[float, str]:
        """Returns the time of the webhook in milliseconds, and its delivery."""
        commit = self.git("rev-parse", "HEAD")
        return time.time() * 1000, self.deliver_push(commit)

    def push(self) -> tuple[float, Any, Any]:
        """Sends the webhook. Returns its time in milliseconds, the finished job and its attempt."""
        sent, delivery = self.send_push()
        finished = self.node.finished(self.runs_of(delivery)[0])
        if not finished.get("jobs"):
            raise SystemExit(f"the workflow cannot run: {finished['error']}")
        job = next(job for job in finished["jobs"] if job["form"] == "job")
        return sent, job, self.node.get(f"jobs/{job['id']}/attempts")["items"][-1]

    def wait_for_snapshot(self, job: Any) -> str:
        """Returns why no snapshot was built, if the job asked for one."""
        setup = job.get("setup", {})
        if setup.get("reuse") != "miss" or not setup["builder"]:
            return ""
        return str(self.node.finished(setup["builder"])["jobs"][0]["reason"] or "")
