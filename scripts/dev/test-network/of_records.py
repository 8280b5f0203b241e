"""Compares records with what the servers saw, and uses them."""

import json
from collections import Counter

import packages
from harness.network import LISTED, PROXY, UNLISTED
from harness.project import job
from lab import (
    DIRECT,
    LOOPBACK,
    PROXIED,
    Lab,
    Setup,
    case,
    expect,
    expect_equal,
    expect_in,
)
from probes import ASK, GET
from repository import Repository, read_contacts, read_record
from servers import UDP_PORT


def compare_with_servers(repo: Repository) -> set[str]:
    """Runs a job whose steps each use hosts that start with the step's name. Returns those hosts."""
    lab = repo.lab
    before = len(lab.servers.seen)
    run = repo.run_green()
    seen = [one for one in lab.servers.seen[before:] if one.client != PROXY.v4]
    connections = [one for one in seen if one.kind in ("connection", "proxied")]
    expect(lab.setup.has_proxy == any(one.kind == "proxied" for one in connections), "the job has ignored its proxy")
    served = Counter((one.name.split(".")[0], one.name, one.port, "tcp") for one in connections)
    # All datagrams from one socket count once, and nslookup repeats its query if the answer is slow.
    served.update({(one.name.split(".")[0], one.name, one.port, "udp") for one in seen if one.port == UDP_PORT})
    contacts = read_contacts(lab, run)
    recorded: Counter[tuple[str, str, int, str]] = Counter()
    for contact in contacts:
        if contact.protocol != "lookup":
            recorded[contact.origin, contact.host, contact.port, contact.protocol] += contact.times
    expect(served == recorded, f"run {run}: only served: {dict(served - recorded)}; only recorded: {dict(recorded - served)}")
    hosts = {name for _, name, _, _ in served}
    expect_equal("hosts with those only looked up", {one.host for one in contacts}, hosts)
    expect_equal("results", {one.result for one in contacts}, {"allowed"})
    expect_equal("gaps", read_record(lab, run)["gaps"], [])
    return hosts


def check_proposal(lab: Lab, steps: list[dict[str, str]]) -> None:
    repo = Repository(lab, job(*steps))
    hosts = compare_with_servers(repo)
    expect_equal("steps that connected", {host.split(".")[0] for host in hosts}, {step["name"] for step in steps})
    proposed = [line.split()[0] for line in repo.cli("network propose REPO").splitlines() if not line.startswith("#")]
    expect_equal("the proposal", {line.split(":")[0] for line in proposed}, hosts)
    repo.cli("network propose REPO --apply block")
    expect_equal("hosts under the list", compare_with_servers(repo), hosts)
    client = "curl --fail" if lab.setup.has_tools else "wget"
    repo.set_job(job(f"{client} http://{UNLISTED.name}/"))
    run = repo.start()
    lab.expect_outcome(run, "failed")
    expect_in(lab.cli(f"logs {run}"), f"refused {UNLISTED.name}")


@case(DIRECT, PROXIED, LOOPBACK, core=PROXIED)
def record_equals_what_the_servers_saw(lab: Lab) -> None:
    scripts = {
        "thrice": "for _ in 1 2 3; do wget -qO- http://HOST/; done",
        "alias": f"{GET} http://HOST/",
        # Busybox shares no cipher with the server, but names it first.
        "tls": "nc HOST 443 -e ssl_client -s 0 -n HOST || true",
        "udp": f"{ASK} -timeout=60 HOST HOST:{UDP_PORT}",
    }
    check_proposal(lab, [{"name": name, "run": run.replace("HOST", f"{name}.{LISTED.name}")} for name, run in scripts.items()])


@case(Setup(has_tools=True), Setup(has_tools=True, has_proxy=True))
def real_tools_work_under_the_proposed_list(lab: Lab) -> None:
    packages.publish(lab.servers.files)
    check_proposal(lab, packages.steps())


@case(DIRECT, PROXIED)
def list_warns_before_it_blocks(lab: Lab) -> None:
    repo = Repository(lab, job(f"wget -qO- http://{LISTED.name}/", f"wget -qO- http://{UNLISTED.name}/"))
    repo.allow(f"{LISTED.name} --mode warn")
    run = repo.run_green()
    expect_in(lab.cli(f"logs {run}"), f"would refuse {UNLISTED.name}")
    results = {(one.host, one.result) for one in read_contacts(lab, run)}
    expect_equal("results", results, {(LISTED.name, "allowed"), (UNLISTED.name, "warned")})
    repo.cli("network mode REPO block")
    lab.expect_outcome(repo.start(), "failed")


@case(DIRECT)
def new_host_is_marked_and_found_but_not_proposed(lab: Lab) -> None:
    usual = f"usual.{LISTED.name}"
    new = f"new.{UNLISTED.name}"
    repo = Repository(lab, job(f"{GET} http://{usual}/; [ $GITHUB_REF_NAME = main ] || {GET} http://{new}/"))
    runs = [repo.run_green(), repo.run_green("side")]
    expect_equal("new hosts", {one.host: one.is_new for one in read_contacts(lab, runs[1])}, {usual: False, new: True})
    for host, expected in [(usual, runs), (new, runs[1:]), (f"never.{LISTED.name}", [])]:
        found = json.loads(lab.try_cli(f"network search {host} --json").stdout)["items"]
        expect_equal(f"runs with {host}", sorted(one["run"] for one in found), expected)
    expect(new not in repo.cli("network propose REPO"), "the proposal has a host of an unprotected branch")


@case(DIRECT, PROXIED)
def secret_in_a_name_is_masked(lab: Lab) -> None:
    # Names lose their case on the way, and secrets have one.
    secret = f"Not-A-Real-Secret-{next(lab.numbers)}"
    repo = Repository(lab, job("wget -qO- http://${{ secrets.KEY }}." + UNLISTED.name))
    repo.cli("secret set REPO KEY", secret)
    recorded = repo.run_green()
    expect(lab.servers.mentioning(secret.lower()), "the job has not used the secret")
    repo.allow(LISTED.name)
    refused = repo.start()
    lab.expect_outcome(refused, "failed")
    for run in (recorded, refused):
        expect_equal("hosts", {one.host for one in read_contacts(lab, run)}, {f"***.{UNLISTED.name}"})
        for command in (f"logs {run}", f"run show {run} --json", f"network propose {repo.name}"):
            done = lab.try_cli(command)
            expect(secret.lower() not in (done.stdout + done.stderr).lower(), f"`troupe {command}` shows the secret")
    expect(secret.lower() not in (lab.folder / "peer.log").read_text().lower(), "the node's log has the secret")
