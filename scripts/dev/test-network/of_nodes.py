"""Forks, jobs without a list, workers, and nodes that cannot enforce."""

from harness.network import FORGE, LISTED, PRIVATE, UNLISTED
from harness.processes import until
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
from of_lists import finish
from probes import GET, Probes
from repository import Repository, job_with_shell, read_contacts
from servers import MIB


def probe_as_fork(repo: Repository) -> tuple[str, Probes]:
    lab = repo.lab
    run = repo.start_for_fork()
    shell = lab.shell(run, "step")
    probes = Probes(lab, PRIVATE)
    probes.send([shell])
    for public in (UNLISTED.name, UNLISTED.v4):
        expect_equal(public, shell.run(f"wget -qO- http://{public}/"), "hello")
    expect_in(shell.fetch(f"{lab.forge.url}/api/v1/user"), "ann")
    finish(lab, run, [shell])
    return run, probes


@case(DIRECT, PROXIED, LOOPBACK, core=PROXIED)
def fork_reaches_no_private_address(lab: Lab) -> None:
    run, probes = probe_as_fork(Repository(lab, job_with_shell("step")))
    probes.expect_none_seen()
    expect_in(lab.cli(f"logs {run}"), f"refused {PRIVATE.name}:80", "private addresses")
    expect_equal("the forge", {one.result for one in read_contacts(lab, run) if one.host == FORGE.name}, {"allowed"})


@case(DIRECT, PROXIED, LOOPBACK)
def job_without_a_list_does_not_notice_a_restart(lab: Lab) -> None:
    run, [service, step] = Repository(lab, job_with_shell("service")).open_shells("service")
    lab.servers.second_half.clear()
    host = f"run{next(lab.numbers)}.{LISTED.name}"
    service.start(f"wget -qO- http://{host}/halves | wc -c")
    until("the download begins", lambda: lab.servers.mentioning(f"{host}:80/halves"))
    lab.kill()
    probes = Probes(lab)
    probes.send([step], "killed")
    probes.expect_all_seen()
    lab.start()
    probes.send([step], "back")
    probes.expect_all_seen()
    lab.servers.second_half.set()
    expect_equal("the download's size", service.output(), str(16 * MIB))
    finish(lab, run, [service, step])


def start_job_that_must_not_run(lab: Lab) -> str:
    repo = Repository(lab, job(f"{GET} http://{UNLISTED.v4}/"))
    repo.run_green()
    lab.expect_outcome(repo.start_for_fork())
    repo.set_job(job(f"{GET} http://{UNLISTED.v4}/ || {GET} http://{LISTED.name}/"))
    repo.allow(LISTED.name)
    probes = Probes(lab)
    run = repo.start()
    # A later job has run, so the planner has had its chance.
    Repository(lab, job("true")).run_green()
    expect(not repo.first_job(run)["attempts"], f"the job has been placed:\n{lab.describe(run)}")
    expect_in(lab.cli(f"why {repo.first_job(run)['id']}"), "allow-list")
    probes.expect_none_seen()
    return run


@case(Setup(has_guard=False))
def listed_job_waits_for_a_node_with_a_guard(lab: Lab) -> None:
    run = start_job_that_must_not_run(lab)
    probes = Probes(lab)
    lab.use(DIRECT)
    lab.expect_outcome(run)
    probes.expect_none_seen()


@case(DIRECT, engines="podman")
def listed_job_does_not_run_on_podman(lab: Lab) -> None:
    start_job_that_must_not_run(lab)


@case(PROXIED)
def worker_enforces_and_records(lab: Lab) -> None:
    worker = lab.join_worker(lab.binary)
    try:
        repo = Repository(lab, job_with_shell("step") | {"runs-on": "worker"})
        for result, check in [("allowed", Probes.expect_all_seen), ("refused", Probes.expect_none_seen)]:
            probes = Probes(lab)
            run, shells = repo.open_shells("step")
            probes.send(shells)
            finish(lab, run, shells)
            check(probes)
            results = {one.result for one in read_contacts(lab, run) if (one.host, one.port) == (UNLISTED.v4, 80)}
            expect_equal("the record", results, {result})
            repo.allow(LISTED.name)
    finally:
        worker.stop()
