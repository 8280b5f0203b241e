"""Counts what a node holds, and says what is more than it may hold."""

import hashlib
import os
import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import docker
from harness.node import Node
from harness.processes import run
from soak_cluster import SLOTS, WARM_PER_SLOT, warm_containers

# The first match decides the row of a path in the data directory.
FILE_ROWS = {
    "warm folders": r"attempts/warm/[^/]+",
    "spares": r"attempts/spares/[^/]+",
    "": r"attempts/(warm|spares)/.*",
    "files of history": r"(blobs|log|state|index|backups|mirrors)/.*|attempts/\w+\.\d+-\d+(/log)?",
    "other files": r".*",
}
# These rows fill up to a limit that does not depend on the number of jobs.
LIMITS = {
    "warm containers": SLOTS * WARM_PER_SLOT,
    "other containers": 0,
    "control groups": 0,
    "networks": SLOTS,
    "stale endpoints": 0,
    "volumes": SLOTS,
    "images": 0,
    "warm folders": SLOTS * WARM_PER_SLOT,
    "spares": 1,
}
# These rows may rise by this much. Some files and connections come with their first use.
TOLERANCES = {"other files": 5, "descriptors": 24}
# Memory grows with Raft's cache of entries, until that is full. docs/internals/measurements.md derives these figures.
KIB_PER_ENTRY = 1.5
MAX_CACHED_ENTRIES = 40_000
OTHER_GROWTH_MIB = 12
ROWS = [*LIMITS, *TOLERANCES, "memory in MiB", "files of history"]


@dataclass
class Census:
    names: dict[str, list[str]]
    memory_mib: int
    raft_entries: int

    def count(self, row: str) -> int:
        return self.memory_mib if row == "memory in MiB" else len(self.names.get(row, []))

    def excesses(self, earlier: "Census | None") -> list[str]:
        limits = LIMITS | {row: earlier.count(row) + more for row, more in TOLERANCES.items() if earlier}
        if earlier:
            cached = min(self.raft_entries - earlier.raft_entries, MAX_CACHED_ENTRIES)
            limits["memory in MiB"] = earlier.memory_mib + OTHER_GROWTH_MIB + round(cached * KIB_PER_ENTRY / 1024)
        return [f"{row}: {self.count(row)}, at most {most}" for row, most in limits.items() if self.count(row) > most]


def list_control_groups(node: Node, attempts: list[Any]) -> list[str]:
    node_id = docker.node_id(node)
    own = {hashlib.sha256(f"{node_id} {attempt['id']}".encode()).hexdigest()[:24] for attempt in attempts}
    found = {name for _, folders, _ in os.walk("/sys/fs/cgroup") for name in folders}
    return [name for name in found if name.partition("troupe_")[2][:24] in own]


def take_census(node: Node, attempts: list[Any], raft_entries: int) -> Census:
    names: dict[str, list[str]] = defaultdict(list)
    containers = docker.containers(node)
    warm = warm_containers(node)
    names["warm containers"] = sorted(warm)
    names["other containers"] = sorted(containers - warm)
    names["control groups"] = list_control_groups(node, attempts)
    for kind in ("network", "volume", "image"):
        names[f"{kind}s"] = docker.listed(node, kind, "-q")
    for network in names["networks"]:
        endpoints = run("docker", "network", "inspect", "--format", "{{range .Containers}}{{println .Name}}{{end}}", network)
        names["stale endpoints"] += [name for name in endpoints.split() if name not in containers]
    for parent, folders, files in os.walk(node.data):
        for name in folders + files:
            path = str(Path(parent, name).relative_to(node.data))
            if row := next(row for row, pattern in FILE_ROWS.items() if re.fullmatch(pattern, path)):
                names[row].append(path)
    process = Path(f"/proc/{node.process.pid}")
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):
            names["descriptors"].append(os.readlink(descriptor))
    # The rest of the resident memory is the binary, which the kernel loads and drops as it likes.
    memory_kib = int((process / "status").read_text().split("RssAnon:")[1].split()[0])
    return Census(names, memory_kib // 1024, 0 if node.name == "worker" else raft_entries)
