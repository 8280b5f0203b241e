"""Measures what the network guard costs. It asserts no duration."""

import re
import time
from itertools import cycle, islice, permutations
from math import sqrt
from pathlib import Path
from statistics import median

from harness.network import LISTED, NEIGHBOUR
from harness.processes import run as run_program
from harness.project import job
from lab import Lab, Setup, expect_equal
from repository import Repository, read_contacts, read_record
from servers import COUNTING_PORT

MODES = ["off", "record", "list"]
DOWNLOAD_MIB = 2048
CONNECTIONS = 100_000

CURL = "curl --fail --silent --output /dev/null"
CONNECT = f"""
import socket
address = socket.gethostbyname("{LISTED.name}")
for number in range({CONNECTIONS}):
    if number % 10 == 0:
        socket.gethostbyname(f"n{{number}}.{NEIGHBOUR.name}")
    with socket.create_connection((address, {COUNTING_PORT})) as connection:
        connection.recv(1)
"""


def create_repository(lab: Lab, mode: str, step: object, node: str = "peer") -> Repository:
    repo = Repository(lab, job(step) | {"runs-on": node})
    if mode == "list":
        repo.allow(f"{LISTED.name} *.{NEIGHBOUR.name}")
    return repo


def time_job(repo: Repository) -> float:
    """Returns the milliseconds that the job prints, or else those from its queueing to its end."""
    # The node prepares a container for its next job meanwhile.
    time.sleep(0.7)
    run = repo.run_green()
    ended = repo.first_job(run)
    printed = re.search(r"took ([\d.]+)", repo.cli(f"logs {run}"))
    return float(printed[1]) * 1000 if printed else float(ended["finished_at"] - ended["queued_at"])


def summarize(millis: list[float]) -> str:
    """Gives the median with its 95 % confidence interval, which comes from the ranks and assumes no distribution."""
    ranked = sorted(millis)
    outer = max(0, round((len(ranked) - 1.96 * sqrt(len(ranked))) / 2) - 1)
    return f"{median(ranked):.0f} ms ({ranked[outer]:.0f} to {ranked[-1 - outer]:.0f})"


def compare_with_off(lab: Lab, what: str, script: str, mode: str, rounds: int) -> None:
    repos = {"off": create_repository(lab, "off", script, "off"), mode: create_repository(lab, mode, script, "on")}
    for repo in repos.values():
        repo.run_green()
    times: dict[str, list[float]] = {name: [] for name in repos}
    # Each goes first in turn, so that a change of the machine's load meets both.
    for order in islice(cycle(permutations(repos)), rounds):
        for name in order:
            times[name].append(time_job(repos[name]))
    added = [own - off for own, off in zip(times[mode], times["off"], strict=True)]
    print(f"{what}, {rounds} rounds: off {summarize(times['off'])}; {mode} adds {summarize(added)}")


def measure_times(lab: Lab) -> None:
    for name in ("on", "off"):
        # A worker gets the settings that the peer has when it joins.
        lab.use(Setup(has_tools=True, has_guard=name == "on"))
        lab.join_worker(lab.binary, name)
        create_repository(lab, "off", "true", name).run_green()
    download = f"sleep 1; {CURL} --write-out 'took %{{time_total}}' http://{LISTED.name}/zeros/{DOWNLOAD_MIB}"
    for mode, job_rounds, download_rounds in [("record", 100, 30), ("list", 12, 12)]:
        compare_with_off(lab, "job with one request", f"{CURL} http://{LISTED.name}/", mode, job_rounds)
        compare_with_off(lab, f"download of {DOWNLOAD_MIB} MiB", download, mode, download_rounds)


def memory_mib(process: int) -> float:
    """Leaves out the pages of the program's file."""
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{process}/status").read_text())[0]) / 1024


def measure_connections(lab: Lab, mode: str) -> None:
    lab.use(Setup(has_tools=True, has_guard=mode != "off"))
    create_repository(lab, mode, "true").run_green()
    processes = {"node": lab.process.pid}
    if mode != "off":
        helper = lab.find_helper(lab.json("node show peer")["id"])
        processes["helper"] = int(run_program("docker", "inspect", "--format", "{{.State.Pid}}", helper))
    sizes = {name: [memory_mib(process)] for name, process in processes.items()}
    lab.servers.counted = 0
    repo = create_repository(lab, mode, {"shell": "python3 {0}", "run": CONNECT, "timeout-minutes": 20})
    run = repo.start()
    while not (ended := repo.first_job(run)).get("finished_at"):
        time.sleep(0.5)
        for name, process in processes.items():
            sizes[name].append(memory_mib(process))
    lab.expect_outcome(run)
    expect_equal("connections at the server", lab.servers.counted, CONNECTIONS)
    print(f"{CONNECTIONS} connections, {mode}: {(ended['finished_at'] - ended['queued_at']) / 1000:.1f} s")
    for name, mib in sizes.items():
        print(f"  {name}: {mib[0]:.1f} MiB before, {mib[len(mib) // 2]:.1f} halfway, {max(mib):.1f} at most")
    if mode != "off":
        contacts = read_contacts(lab, run)
        recorded = sum(one.times for one in contacts if one.port == COUNTING_PORT)
        print(f"  record: {len(contacts)} contacts, {recorded} connections, gaps {read_record(lab, run)['gaps']}")


def measure_memory(lab: Lab) -> None:
    for mode in MODES:
        measure_connections(lab, mode)
