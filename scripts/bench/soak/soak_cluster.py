"""Three peers, a worker and a SeaweedFS, on loopback addresses of their own."""

import json
import os
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import Request

from harness.docker import listed, remove_leftovers
from harness.forge import Forge
from harness.node import BUSYBOX, Node, Refusal, answers, fetch, start_peers
from harness.processes import spawn, until, wait_seconds

NETWORK = "127.0.62"
SEAWEED = f"{NETWORK}.100"
S3_URL = f"http://{SEAWEED}:8333"
S3_SECRET = "the-secret-of-a-soak"
SLOTS = 2
WARM_PER_SLOT = 2
SETTINGS = {
    "http.public_url": f"http://{NETWORK}.1:7070",
    "node.slots": SLOTS,
    "node.cpu_millis": 8000,
    "node.memory_mib": 8192,
    "actions.node_url": "",
    "actions.node_musl_url": "",
    # A busy machine must not look like a lost node.
    "raft.heartbeat_ms": 500,
    "raft.election_ms": 3000,
    "leases.node_ms": 120_000,
    "leases.leader_ms": 150_000,
    # Finished runs would otherwise hide a leak of memory.
    "queue.memory_seconds": 60,
    "runner.default_image": BUSYBOX,
    "runner.engine_image": BUSYBOX,
    "runner.warm_containers": WARM_PER_SLOT,
    "runner.grace_ms": 1000,
    "runner.network_guard": False,
    "runner.disk_low_mib": 1,
    "storage.bucket": "s3://soak/output",
    "storage.bucket_options.endpoint": S3_URL,
    "storage.bucket_options.metadata_endpoint": S3_URL,
    "storage.bucket_options.region": "us-east-1",
    "storage.bucket_options.access_key_id": "soak",
    "storage.bucket_options.secret_access_key": S3_SECRET,
}


def start_seaweed(weed: Path, home: Path, forge: Forge, stack: ExitStack) -> None:
    home.mkdir()
    keys = [{"accessKey": "soak", "secretKey": S3_SECRET}]
    identity = {"name": "soak", "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
    (home / "s3.json").write_text(json.dumps({"identities": [identity]}))
    options = f"""-dir=. -ip={SEAWEED} -ip.bind={SEAWEED} -master.telemetry=false -master.telemetry.url={forge.url}
        -master.volumeSizeLimitMB=256 -volume.max=32 -filer.localSocket=filer.sock
        -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock"""
    spawn(stack, [weed, "server", *options.split()], home, {"PATH": os.environ["PATH"], "HOME": str(home)})
    until("SeaweedFS serves S3", lambda: answers(Request(f"{S3_URL}/status")))
    # A bucket is a folder of the filer. A first file creates it, and shows that the volumes take writes.
    first_file = Request(f"http://{SEAWEED}:8888/buckets/soak/ready", b"ready", method="PUT")
    until("SeaweedFS stores a file", lambda: answers(first_file))


def count_objects(folder: str = "/buckets/soak/output") -> int:
    request = Request(f"http://{SEAWEED}:8888{folder}/?limit=1000000", headers={"Accept": "application/json"})
    entries = json.loads(fetch(request))["Entries"] or []
    # The highest bit of Go's file mode marks a folder.
    return sum(count_objects(entry["FullPath"]) if entry["Mode"] >> 31 else 1 for entry in entries)


class SoakNode(Node):
    def text(self, path: str, method: str = "GET", body: object = None, headers: dict[str, str] | None = None) -> str:
        """Repeats after a 503, which is the documented answer during an election."""
        deadline = time.monotonic() + wait_seconds()
        while True:
            try:
                return super().text(path, method, body, headers)
            except Refusal as refusal:
                if refusal.status != 503 or time.monotonic() > deadline:
                    raise
                time.sleep(1)


def start_cluster(binary: Path, directory: Path, forge: Forge, stack: ExitStack) -> list[Node]:
    nodes: list[Node] = []
    for number, name in enumerate(["peer-1", "peer-2", "peer-3", "worker"], 1):
        node = stack.enter_context(SoakNode(binary, directory / name, f"{NETWORK}.{number}", first_port=7070))
        node.settings |= SETTINGS | {"actions.source": forge.url}
        if "DOCKER_HOST" in os.environ:
            node.variables["DOCKER_HOST"] = os.environ["DOCKER_HOST"]
        node.callback(remove_leftovers, node)
        nodes.append(node)

    *peers, worker = nodes
    start_peers(peers)
    worker.join(peers[0], "worker")
    return nodes


def warm_containers(node: Node, *options: str) -> set[str]:
    """Lists those that no job has claimed."""
    names = listed(node, "container", "--filter", "label=troupe.warm", "--format", "{{.Names}}", *options)
    return {name for name in names if not name.startswith("troupe-")}
