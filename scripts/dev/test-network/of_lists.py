"""What a list stops, from every place of a job and through every outage."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.network import LISTED, NEIGHBOUR, PRIVATE, UNLISTED
from harness.processes import run as run_program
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
from places import Shell
from probes import GET, HASTY_SECONDS, PROXIED_GET, Probes
from repository import (
    WORKFLOW_FILE,
    Repository,
    job_with_shell,
    read_contacts,
    read_record,
)

Outage = Callable[[Lab, Probes, list[Shell]], None]


def probe_during(probes: Probes, shells: list[Shell], moment: str, work: Callable[[], object]) -> None:
    with ThreadPoolExecutor() as pool:
        result = pool.submit(work)
        while not result.done():
            probes.send(shells, moment, HASTY_SECONDS)
        result.result()


def kill_node(lab: Lab, probes: Probes, shells: list[Shell]) -> None:
    lab.kill()
    probes.send(shells, "killed", HASTY_SECONDS)
    probe_during(probes, shells, "starting", lab.start)


def stop_node(lab: Lab, probes: Probes, shells: list[Shell]) -> None:
    lab.process.terminate()
    probe_during(probes, shells, "stopping", lab.process.wait)
    probes.send(shells, "stopped", HASTY_SECONDS)
    probe_during(probes, shells, "starting", lab.start)


def kill_helper(lab: Lab, probes: Probes, shells: list[Shell]) -> None:
    node = lab.json("node show peer")["id"]
    run_program("docker", "kill", lab.find_helper(node))
    probe_during(probes, shells, "no-helper", lambda: until("the helper is back", lambda: lab.find_helper(node)))


def finish(lab: Lab, run: str, shells: list[Shell]) -> None:
    for shell in shells:
        shell.leave()
    lab.expect_outcome(run)


def expect_allowed(lab: Lab, shells: list[Shell]) -> None:
    for shell in shells:
        expect_equal(f"the listed server from the {shell.place}", shell.fetch(f"http://{LISTED.name}/"), "hello")
        if lab.setup.has_proxy:
            expect_equal("the listed server through the proxy", shell.run(f"{PROXIED_GET} http://{LISTED.name}/"), "hello")
        if "tcp-v6" in Probes(lab).ways(shell.place):
            script = f"{GET} --header 'Host: {LISTED.name}' http://[{LISTED.v6}]/"
            expect_equal("the listed server over IPv6", shell.run(script), "hello")
    if shells[0].place == "service":
        expect_equal("the job's service", shells[1].fetch("http://web/"), "hello")


def check_place(lab: Lab, place: str, *outages: Outage) -> str:
    """Tries the unlisted server without a list, and then with one. Returns the second run."""
    run, shells = Repository(lab, job_with_shell(place)).open_shells(place)
    control = Probes(lab)
    control.send(shells)
    control.expect_all_seen()
    finish(lab, run, shells)

    repo = Repository(lab, job_with_shell(place))
    repo.allow(LISTED.name)
    probes = Probes(lab)
    run, shells = repo.open_shells(place)
    probes.send(shells)
    probes.expect_none_seen()
    expect_allowed(lab, shells)
    for outage in outages:
        outage(lab, probes, shells)
        until("the listed server is back", lambda: shells[0].run(f"timeout 5 {GET} http://{LISTED.name}/") == "hello")
        probes.send(shells, "back")
        expect_allowed(lab, shells)
    finish(lab, run, shells)
    probes.expect_none_seen()
    return run


@case(DIRECT, PROXIED, LOOPBACK, core=PROXIED)
def step_and_service_reach_only_the_list(lab: Lab) -> None:
    run = check_place(lab, "service", kill_node)
    expect_in(str(read_record(lab, run)["gaps"]), "restart")
    refused = {one.origin for one in read_contacts(lab, run) if one.host == UNLISTED.v4 and one.result == "refused"}
    expect(len(refused) == 2 and "web" in refused, f"expected refusals of the step and the service, found {refused}")


@case(PROXIED)
def list_holds_without_the_helper_and_through_a_stop(lab: Lab) -> None:
    check_place(lab, "service", kill_helper, stop_node)


@case(Setup(has_tools=True, has_proxy=True), Setup(has_tools=True, resolver=LOOPBACK.resolver))
def container_in_the_engine_reaches_only_the_list(lab: Lab) -> None:
    check_place(lab, "engine", kill_helper, kill_node)


@case(PROXIED, LOOPBACK)
def build_of_an_action_reaches_only_the_list(lab: Lab) -> None:
    # Docker ends a build when its client dies, so there is nothing to try while the node is away.
    check_place(lab, "action", kill_helper)


@case(PROXIED)
def builder_of_a_snapshot_reaches_only_the_list(lab: Lab) -> None:
    check_place(lab, "snapshot", kill_helper, kill_node)


@case(DIRECT, PROXIED, core=PROXIED)
def refusal_names_host_rule_and_remedy(lab: Lab) -> None:
    repo = Repository(lab, job(f"wget -qO- http://{UNLISTED.name}/"))
    repo.allow(LISTED.name)
    run = repo.start()
    lab.expect_outcome(run, "failed")
    remedy = "an administrator can run `troupe "
    log = lab.cli(f"logs {run}")
    for text in (log, lab.try_cli(f"run show {run}").stdout):
        expect_in(" ".join(text.split()), f"refused {UNLISTED.name}", f"the allow-list of {repo.name}", remedy)
    lab.cli(log.partition(remedy)[2].partition("`")[0])
    repo.run_green()


def reached(shell: Shell, *targets: str) -> list[str]:
    return [target for target in targets if shell.fetch(f"http://{target}/") == "hello"]


@case(DIRECT)
def rules_match_wildcards_ports_ranges_and_aliases(lab: Lab) -> None:
    repo = Repository(lab, job_with_shell("step"))
    repo.allow(f"{LISTED.name} *.{NEIGHBOUR.name} alias.{UNLISTED.name}:80 tls.{UNLISTED.name}:443 {PRIVATE.v4}/31")
    run, [shell] = repo.open_shells("step")
    allowed = [f"a.b.{NEIGHBOUR.name}", f"alias.{UNLISTED.name}", PRIVATE.v4, LISTED.name.upper(), f"{LISTED.name}."]
    refused = [NEIGHBOUR.name, f"a.{LISTED.name}", f"tls.{UNLISTED.name}", PRIVATE.name]
    expect_equal("reached", reached(shell, *allowed, *refused), allowed)
    finish(lab, run, [shell])


@case(DIRECT)
def workflow_narrows_and_cannot_widen(lab: Lab) -> None:
    repo = Repository(lab, job_with_shell("step"))
    repo.allow(f"{LISTED.name} {PRIVATE.name}")
    run, [shell] = repo.open_shells("step")
    expect_equal("reached", reached(shell, PRIVATE.name, UNLISTED.name), [PRIVATE.name])
    finish(lab, run, [shell])
    repo.set_job(job_with_shell("step") | {"x-troupe": {"network": [LISTED.name, UNLISTED.name, UNLISTED.v4]}})
    probes = Probes(lab)
    run, [shell] = repo.open_shells("step")
    expect_equal("reached", reached(shell, PRIVATE.name, LISTED.name), [LISTED.name])
    probes.send([shell])
    finish(lab, run, [shell])
    probes.expect_none_seen()
    expect_in(lab.cli(f"logs {run}"), f"the allow-list in {WORKFLOW_FILE}", f"the allow-list of {repo.name}")


@case(DIRECT)
def jobs_side_by_side_keep_their_own_lists(lab: Lab) -> None:
    targets = [UNLISTED.name, UNLISTED.v4, PRIVATE.name, PRIVATE.v4]
    started = []
    for host in (UNLISTED, PRIVATE):
        repo = Repository(lab, job_with_shell("step") | {"environment": "live"})
        repo.cli("environment set REPO live")
        repo.allow(f"{LISTED.name} {host.name} --environment live")
        started.append((host, *repo.open_shells("step")))
    for host, _, [shell] in started:
        expect_equal("reached", reached(shell, *targets), [host.name, host.v4])
    for _, run, shells in started:
        finish(lab, run, shells)


@case(DIRECT)
def snapshot_is_not_used_under_another_list(lab: Lab) -> None:
    install = {"id": "install", "run": f"{GET} http://{UNLISTED.name}/ >/installed"}
    repo = Repository(lab, job(install, "./test || grep hello /installed") | {"x-troupe": {"setup": "install"}})
    repo.cli("repo add REPO --reuse-setup true")
    lab.expect_outcome(repo.first_job(repo.run_green())["setup"]["builder"])
    probes = Probes(lab)
    repo.run_green()
    repo.allow(LISTED.name)
    run = repo.start()
    lab.expect_outcome(run, "failed")
    expect_in(lab.cli(f"logs {run}"), f"refused {UNLISTED.name}")
    probes.expect_none_seen()


@case(Setup(has_proxy=True, proxy_login="ci:password"))
def proxy_gets_its_password(lab: Lab) -> None:
    repo = Repository(lab, job_with_shell("step"))
    repo.allow(LISTED.name)
    probes = Probes(lab)
    run, [shell] = repo.open_shells("step")
    expect_equal("the listed server", shell.run(f"wget -qO- http://{LISTED.name}/"), "hello")
    expect_in(shell.run(f"{PROXIED_GET} http://{LISTED.name}/"), "407")
    expect_in(shell.run(f"wget -qO- http://{UNLISTED.name}/"), "403")
    finish(lab, run, [shell])
    probes.expect_none_seen()
