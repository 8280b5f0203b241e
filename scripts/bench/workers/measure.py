"""Measures what workers cost three peers. Prints one line of JSON for each number of workers.

submits   Submits per second over HTTP from 64 clients. Each worker is a process.
jobs      Jobs per second, the leader's CPU time and memory, and a failover. All workers share one process. Their
          jobs are plain processes, and their data is in memory, because real workers do not use the peers' disk.
"""

import argparse
import fcntl
import json
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import Request

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.node import Node, Refusal, fetch, start_peers
from harness.processes import run, spawn, until

NETWORK = "127.0.61"
IDLE_SECONDS = 5
# Longer than `leases.leader_ms`, so that a lease which is not renewed has ended.
WATCH_SECONDS = 35
Figures = dict[str, float]


class Cluster(ExitStack):
    """Three peers without slots, and workers, on loopback addresses of their own. Their logs stay in `folder`."""

    def __init__(self, binary: Path, folder: Path) -> None:
        super().__init__()
        self.binary = binary
        self.folder = folder
        self.peers: list[Node] = []

    def add_node(self, number: int, slots: int) -> Node:
        home = self.folder / f"node-{number}"
        self.callback(shutil.rmtree, home)
        node = self.enter_context(Node(self.binary, home, f"{NETWORK}.{number}"))
        node.variables = os.environ | {"XDG_CONFIG_HOME": str(home)}
        node.settings |= {
            "node.slots": slots,
            "runner.executor": "fake",
            "actions.source": "http://127.0.0.1:1",
            "queue.max_open_jobs": 1_000_000,
        }
        return node

    def call(self, path: str, body: Any = None, key: str = "") -> Any:
        """Asks the last peer that runs. With a body, the request is a POST."""
        peer = self.peers[-1]
        headers = {"Authorization": f"Bearer {peer.token}", "Idempotency-Key": key} if key else None
        return peer.call(path, "GET" if body is None else "POST", body, headers)

    def leader(self) -> Node:
        return next(peer for peer in self.peers if metric(peer, "troupe_raft_leader"))

    def workers(self) -> list[Any]:
        return [node for node in self.call("/v1/nodes")["items"] if node["worker"]]


def metric(peer: Node, name: str) -> float:
    lines = fetch(Request(f"http://{peer.metrics_address}/metrics")).splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")))


def cpu_seconds(node: Node) -> float:
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_mib(node: Node) -> int:
    return int(Path(f"/proc/{node.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024


def measure_submits(cluster: Cluster, bench: Path, count: int) -> Figures:
    workers = [cluster.add_node(number, slots=4) for number in range(4, 4 + count)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda worker: worker.join(cluster.peers[0], "worker"), workers))
    until("all workers have registered", lambda: len(cluster.workers()) == count)
    run("sync")
    options = ["--http", "--clients", "64", "--max", "900000", "--json"]
    printed = run(bench, "submit", *options, cwd=cluster.folder, env=cluster.leader().cli_variables())
    return {"submits_per_second": json.loads(printed)["stages"][0]["submits_per_second"]}


def job(script: str) -> dict[str, Any]:
    return {"script": script, "tolerate": ["bench"], "cpu_millis": 100, "memory_mib": 16}


def submit(cluster: Cluster, script: str, count: int) -> None:
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: cluster.call("/v1/runs", job(script)), range(count)))


def list_jobs(cluster: Cluster, query: str = "") -> list[Any]:
    pages = [cluster.call(f"/v1/jobs?limit=500{query}")]
    while pages[-1]["next"]:
        pages.append(cluster.call(f"/v1/jobs?limit=500{query}&cursor={pages[-1]['next']}"))
    return [item for page in pages for item in page["items"]]


def wait_for_jobs(cluster: Cluster) -> None:
    until("all jobs have ended", lambda: not cluster.call("/v1/runs?outcome=open&limit=1")["items"], 0.2)


def measure_throughput(cluster: Cluster, jobs: int) -> Figures:
    leader = cluster.leader()
    before_idle = cpu_seconds(leader)
    time.sleep(IDLE_SECONDS)
    before_jobs = cpu_seconds(leader)
    began = time.monotonic()
    submit(cluster, "echo done", jobs)
    wait_for_jobs(cluster)
    return {
        "jobs_per_second": jobs / (time.monotonic() - began),
        "leader_cpu_ms_per_job": (cpu_seconds(leader) - before_jobs) * 1000 / jobs,
        "leader_idle_cpu_percent": (before_jobs - before_idle) * 100 / IDLE_SECONDS,
        "leader_peak_mib": peak_mib(leader),
    }


def has_run_new_job(cluster: Cluster) -> bool:
    try:
        run_id = cluster.call("/v1/runs", job("true"), key="after-failover")["id"]
        return bool(cluster.call(f"/v1/runs/{run_id}")["outcome"])
    except Refusal as refusal:
        if refusal.status != 503:
            raise
        return False


def measure_failover(cluster: Cluster, count: int) -> Figures:
    """Kills the leader while as many jobs run as there are workers."""
    with (cluster.folder / "gate").open("w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        submit(cluster, f"exec flock --shared {gate.name} true", count)
        until("all jobs run", lambda: len(list_jobs(cluster, "&state=running")) == count, 0.5)
        leader = cluster.leader()
        lost_before = metric(leader, "troupe_nodes_lost_total")
        cluster.peers.remove(leader)
        leader.process.kill()
        killed = time.monotonic()
        until("a new job has run", lambda: has_run_new_job(cluster), 0.05)
        first_job = time.monotonic() - killed
        until("all have moved", lambda: all(worker["linked_to"] != leader.name for worker in cluster.workers()), 0.1)
        moved = time.monotonic() - killed
        time.sleep(max(0, WATCH_SECONDS - moved))
    wait_for_jobs(cluster)
    lost_peers = sum(node["lost"] for node in cluster.call("/v1/nodes")["items"] if not node["worker"])
    troubled = [one["id"] for one in list_jobs(cluster) if (one["outcome"], one["attempts"]) != ("succeeded", 1)]
    for one in troubled[:10]:
        print(one, cluster.call(f"/v1/jobs/{one}/attempts")["items"][0]["reason"], file=sys.stderr)
    return {
        "seconds_until_new_job_ends": first_job,
        "seconds_until_all_are_linked": moved,
        "lost_leases": lost_before + sum(metric(peer, "troupe_nodes_lost_total") for peer in cluster.peers) - lost_peers,
        "failed_or_repeated_jobs": len(troubled),
    }


def measure_jobs(cluster: Cluster, bench: Path, count: int, jobs: int) -> Figures:
    home = cluster.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm", ignore_cleanup_errors=True))
    # Starting a job's process blocks a thread. Real workers do not wait for each other's.
    variables = cluster.peers[0].cli_variables() | {"TMPDIR": home, "TOKIO_WORKER_THREADS": "32"}
    (cluster.folder / "workers").mkdir()
    spawn(cluster, [bench, str(count), "--troupe", cluster.binary], cluster.folder / "workers", variables)
    until("all workers have registered", lambda: len(cluster.workers()) == count)
    return measure_throughput(cluster, jobs) | measure_failover(cluster, count)


def build_bench(what: str) -> Path:
    """Builds the program that starts the workers or sends the submits."""
    target = "bench --no-run -p node --bench workers" if what == "jobs" else "build --profile dist -p bench"
    printed = run("cargo", *target.split(), "--locked", "--message-format=json-render-diagnostics", cwd=Path(__file__).parent)
    programs = {one["target"]["name"]: one["executable"] for one in map(json.loads, printed.splitlines()) if one.get("executable")}
    return Path(programs["workers" if what == "jobs" else "troupe-bench"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["submits", "jobs"])
    parser.add_argument("workers", type=int, nargs="+", help="numbers of workers; each gets a new cluster")
    parser.add_argument("--troupe", type=Path, required=True, help="an optimized binary")
    parser.add_argument("--jobs", type=int, default=2000, help="number of jobs (default: 2000)")
    parser.add_argument("--out", type=Path, default=Path("target/bench-workers"), help="folder for the peers' data and all logs")
    args = parser.parse_args()
    os.environ.setdefault("TROUPE_WAIT_SECONDS", "300")
    args.out.mkdir(parents=True, exist_ok=True)
    bench = build_bench(args.what)
    for count in args.workers:
        with Cluster(args.troupe.resolve(), Path(tempfile.mkdtemp(dir=args.out)).resolve()) as cluster:
            cluster.peers = [cluster.add_node(number, slots=0) for number in (1, 2, 3)]
            start_peers(cluster.peers)
            figures = measure_jobs(cluster, bench, count, args.jobs) if args.what == "jobs" else measure_submits(cluster, bench, count)
        print(json.dumps({"workers": count} | {name: round(value, 2) for name, value in figures.items()}), flush=True)


if __name__ == "__main__":
    main()
