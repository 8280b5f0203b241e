"""What the machine's firewall does to a list: other programs' rules, and connections that the kernel remembers."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from harness.network import LISTED, UNLISTED
from harness.processes import run as run_program
from harness.processes import until
from harness.project import job
from lab import DIRECT, Lab, Setup, case, expect_equal, expect_in
from of_lists import check_place, expect_allowed, finish, reached
from places import Shell
from probes import Probes
from repository import Repository, job_with_shell, read_record
from servers import UDP_PORT

ASK_FROM_A_FIXED_PORT = f"""
import socket
with socket.socket(type=socket.SOCK_DGRAM) as own:
    own.bind(("", 40000))
    own.connect(("{UNLISTED.v4}", {UDP_PORT}))
    print("asking from", own.getsockname(), flush=True)
    own.send(bytes(17))
    own.recv(512)
"""


def mangle(words: str) -> str:
    return run_program("iptables", "-w", "-t", "mangle", *words.split())


@contextmanager
def first_rule(rule: str) -> Iterator[None]:
    mangle(f"-I PREROUTING {rule}")
    try:
        yield
    finally:
        mangle(f"-D PREROUTING {rule}")


def start_listed_job(lab: Lab) -> tuple[str, Shell]:
    repo = Repository(lab, job_with_shell("step"))
    repo.allow(LISTED.name)
    run, [shell] = repo.open_shells("step")
    expect_equal("reached", reached(shell, UNLISTED.v4), [])
    return run, shell


def expect_stop_and_repair(lab: Lab, run: str) -> None:
    began = time.monotonic()
    until("the attempt is stopped", lambda: lab.get(f"attempts/{run}.0/1").get("outcome"))
    print(f"     the attempt has ended {time.monotonic() - began:.1f} s after the change")
    expect_in(str(lab.get(f"attempts/{run}.0/1")), "another program")
    lab.cancel_runs()
    check_place(lab, "step")


@case(DIRECT)
def attempt_is_stopped_when_the_rules_are_flushed(lab: Lab) -> None:
    run, _shell = start_listed_job(lab)
    mangle("--flush")
    expect_stop_and_repair(lab, run)


@case(DIRECT)
def attempt_is_stopped_when_a_foreign_chain_comes_first(lab: Lab) -> None:
    run, _shell = start_listed_job(lab)
    mangle("-N OTHER")
    mangle("-A OTHER -j ACCEPT")
    with first_rule("-j OTHER"):
        expect_stop_and_repair(lab, run)


@case(DIRECT)
def attempt_goes_on_when_a_foreign_rule_only_marks(lab: Lab) -> None:
    run, shell = start_listed_job(lab)
    probes = Probes(lab)
    with first_rule("-i uplink -j ACCEPT"), first_rule("-j MARK --set-mark 1"):
        until("the gate is first again", lambda: mangle("-S PREROUTING 1").endswith("GATE"))
        probes.send([shell])
        expect_allowed(lab, [shell])
        finish(lab, run, [shell])
    probes.expect_none_seen()
    expect_equal("the lists in force", len(read_record(lab, run)["rules"]), 1)


@case(Setup(has_tools=True))
def job_does_not_inherit_the_connections_of_the_last_one(lab: Lab) -> None:
    sources = set()
    for host, outcome in [(UNLISTED, "succeeded"), (LISTED, "failed")]:
        repo = Repository(lab, job({"shell": "python3 {0}", "run": ASK_FROM_A_FIXED_PORT}))
        repo.allow(host.v4)
        probes = Probes(lab)
        run = repo.start()
        lab.expect_outcome(run, outcome)
        sources.add(lab.cli(f"logs {run}").split("asking from (")[1].partition(")")[0])
    expect_equal(f"the number of sources in {sources}", len(sources), 1)
    probes.expect_none_seen()
