"""Changes to the network of a running node's machine: what its jobs get, and what `troupe doctor` says."""

import json
import subprocess
import tomllib
from pathlib import Path

from harness.network import LISTED
from harness.processes import run as run_program
from harness.processes import until
from harness.project import job
from lab import DIRECT, Lab, case, expect_equal, expect_in
from repository import Repository

DEFAULTS = Path(__file__).resolve().parents[3] / "config/reference.toml"
ALL_ENGINES = "local docker podman"
CHECKS_OF_JOBS = ["firewall", "job", "service", "names", "network", "mtu"]


def examine(lab: Lab) -> dict[str, str]:
    """Returns the worst finding of each check. The only mirror is the listed server."""
    settings = [f"image.{name} = ''" for name in tomllib.loads(DEFAULTS.read_text())["image"] if name.endswith("_url")]
    settings += [f"image.apt_mirror = 'http://{LISTED.name}'", (lab.folder / "peer/troupe.toml").read_text()]
    (lab.folder / "doctor.toml").write_text("\n".join(settings))
    report = json.loads(lab.try_cli("doctor --json --config doctor.toml --timeout 100s").stdout)
    return {one["check"]: f"{one['outcome']}: {one['detail']}" for one in report["checks"]}


@case(DIRECT, engines=ALL_ENGINES)
def doctor_passes_a_sound_machine(lab: Lab) -> None:
    Repository(lab, job("true")).run_green()
    findings = examine(lab)
    expect_equal("faults", [findings[check] for check in CHECKS_OF_JOBS if not findings[check].startswith("passed")], [])


@case(DIRECT)
def doctor_fails_when_the_nat_rules_are_flushed(lab: Lab) -> None:
    Repository(lab, job("true")).run_green()
    rules = run_program("iptables-save", "-t", "nat")
    run_program("iptables", "-w", "-t", "nat", "--flush")
    try:
        expect_in(examine(lab)["network"], "failed: no NAT rule")
    finally:
        subprocess.run(["iptables-restore", "-w"], input=f"{rules}\n", text=True, check=True)


@case(DIRECT, engines=ALL_ENGINES)
def next_job_takes_a_changed_mtu_while_containers_wait(lab: Lab) -> None:
    repo = Repository(lab, job("echo mtu=$(cat /sys/class/net/eth0/mtu)"))
    try:
        for mtu in ["1500", "1400", "1500"]:
            run_program("ip", "link", "set", "uplink", "mtu", mtu)
            expect_in(lab.cli(f"logs {repo.run_green()}"), f"mtu={mtu}")
            until("a warm container waits", has_waiting_container)
    finally:
        run_program("ip", "link", "set", "uplink", "mtu", "1500")


def has_waiting_container() -> bool:
    names = run_program("docker", "ps", "--filter", "label=troupe.warm", "--format", "{{.Names}}").split()
    return any(not name.startswith("troupe-") for name in names)
