"""What a test needs: a cluster of one peer whose jobs are plain processes, and a forge."""

from pathlib import Path

from .forge import Forge
from .node import BUSYBOX, Node, Settings


class Sandbox(Node):
    def __init__(self, binary: Path, folder: Path) -> None:
        super().__init__(binary, folder / "peer")
        self.folder = self.home.parent
        self.forge = self.enter_context(self.create_forge())
        # A worker starts from a machine image, which an upgrade of the peer does not change.
        self.binary_of_workers = self.binary
        self.settings |= self.settings_of(self.name) | self.settings_of_actions()

    def settings_of_actions(self) -> Settings:
        """These keep the node from asking servers of the internet. Release 0.1 has none of them."""
        if self.release() == "0.1":
            return {}
        return {"actions.source": self.forge.url, "actions.node_url": "", "actions.node_musl_url": ""}

    def restart_with(self, binary: Path) -> None:
        self.stop()
        self.binary = binary
        self.settings |= self.settings_of_actions()
        self.write_config()
        self.start()

    def create_forge(self) -> Forge:
        return Forge(self.folder / "git")

    def job_settings(self) -> Settings:
        return {"runner.executor": "fake", "runner.default_image": BUSYBOX}

    def settings_of(self, name: str) -> Settings:
        """Every release has these settings."""
        return self.job_settings() | {
            "node.labels": [name],
            "node.slots": 4,
            "node.cpu_millis": 8000,
            "node.memory_mib": 8192,
            "http.public_url": self.url,
            "raft.log_segment_mib": 1,
            "raft.propose_timeout_ms": 60_000,
            "leases.leader_ms": 90_000,
            "leases.node_ms": 60_000,
        }

    def join_worker(self, binary: Path, name: str = "worker") -> Node:
        worker = self.enter_context(Node(binary, self.folder / name))
        worker.settings |= self.settings_of(name)
        worker.join(self, "worker")
        return worker
