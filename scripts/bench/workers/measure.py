"""Measures what workers cost three peers. Prints one line of JSON for each number of workers.

submits   Submits per second over HTTP from 64 clients. Each worker is a process.
jobs      Jobs per second, the leader's CPU time and memory, and a failover. All workers share one process. Their
          jobs are plain processes, and their data is in memory, because real workers do not use the peers' disk.
"""

import argparse
import fcntl
import json
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from local_cluster import Cluster, started, until

IDLE_SECONDS = 5
# Longer than `leases.leader_ms`, so that a lease which is not renewed has ended.
WATCH_SECONDS = 35
Figures = dict[str, float]


def measure_submits(cluster: Cluster, count: int) -> Figures:
    token = cluster.call("/v1/tokens", {"name": "bench", "right": "worker", "reusable": True})["token"]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: cluster.start_node(number, "join", token, slots=4), range(4, 4 + count)))
    until("all workers have registered", lambda: len(cluster.workers()) == count)
    subprocess.run(["sync"], check=True)
    words = ["bench", "submit", "--http", "--clients", "64", "--max", "900000", "--json", "--addr", cluster.url(cluster.leader())]
    printed = subprocess.check_output([cluster.binary, *words], env=cluster.environment, cwd=cluster.directory)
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
    leader = cluster.peers[cluster.leader()]
    before_idle = leader.cpu_seconds()
    time.sleep(IDLE_SECONDS)
    before_jobs, began = leader.cpu_seconds(), time.monotonic()
    submit(cluster, "echo done", jobs)
    wait_for_jobs(cluster)
    return {
        "jobs_per_second": jobs / (time.monotonic() - began),
        "leader_cpu_ms_per_job": (leader.cpu_seconds() - before_jobs) * 1000 / jobs,
        "leader_idle_cpu_percent": (before_jobs - before_idle) * 100 / IDLE_SECONDS,
        "leader_peak_mib": leader.peak_mib(),
    }


def has_run_new_job(cluster: Cluster) -> bool:
    try:
        run = cluster.call("/v1/runs", job("true"), key="after-failover")["id"]
        return bool(cluster.call(f"/v1/runs/{run}")["outcome"])
    except HTTPError as error:
        if error.code != 503:
            raise
        return False


def measure_failover(cluster: Cluster, count: int) -> Figures:
    """Kills the leader while as many jobs run as there are workers."""
    with (cluster.directory / "gate").open("w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        submit(cluster, f"exec flock --shared {gate.name} true", count)
        until("all jobs run", lambda: len(list_jobs(cluster, "&state=running")) == count, 0.5)
        leader = cluster.leader()
        lost_before = cluster.metric(leader, "troupe_nodes_lost_total")
        cluster.peers.pop(leader).child.kill()
        killed = time.monotonic()
        until("a new job has run", lambda: has_run_new_job(cluster), 0.05)
        first_job = time.monotonic() - killed
        until("all have moved", lambda: all(worker["linked_to"] != f"node-{leader}" for worker in cluster.workers()))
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
        "lost_leases": lost_before + sum(cluster.metric(peer, "troupe_nodes_lost_total") for peer in cluster.peers) - lost_peers,
        "failed_or_repeated_jobs": len(troubled),
    }


def measure_jobs(cluster: Cluster, count: int, jobs: int) -> Figures:
    home = cluster.stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm", ignore_cleanup_errors=True))
    # Starting a job's process blocks a thread. Real workers do not wait for each other's.
    cluster.start("workers", ["bench", "workers", str(count)], {"TMPDIR": home, "TOKIO_WORKER_THREADS": "32"})
    until("all workers have registered", lambda: len(cluster.workers()) == count)
    return measure_throughput(cluster, jobs) | measure_failover(cluster, count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["submits", "jobs"])
    parser.add_argument("workers", type=int, nargs="+", help="numbers of workers; each gets a new cluster")
    parser.add_argument("--troupe", type=Path, required=True, help="an optimized binary")
    parser.add_argument("--jobs", type=int, default=2000, help="number of jobs (default: 2000)")
    parser.add_argument("--out", type=Path, default=Path("target/bench-workers"), help="folder for the peers' data and all logs")
    args = parser.parse_args()
    for count in args.workers:
        with started(args.troupe.resolve(), args.out.resolve()) as cluster:
            figures = measure_jobs(cluster, count, args.jobs) if args.what == "jobs" else measure_submits(cluster, count)
        print(json.dumps({"workers": count} | {name: round(value, 2) for name, value in figures.items()}), flush=True)


if __name__ == "__main__":
    main()
