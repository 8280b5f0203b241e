"""The lab's network: the host of the engine, and one link to an outside that leads nowhere further."""

import ctypes
import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from .processes import run

RESOLVER_FILE = Path("/etc/resolv.conf")
IN_OUTSIDE = ["nsenter", "--net=/run/netns/outside"]


@dataclass(frozen=True)
class Host:
    """All names below `name` have its addresses too."""

    name: str
    v4: str
    v6: str


NAME_SERVER = Host("dns.example", "10.50.0.53", "fd50::53")
PROXY = Host("proxy.example", "10.50.0.8", "fd50::8")
FORGE = Host("forge.example", "10.50.0.9", "fd50::9")
PRIVATE = Host("private.example", "10.50.0.10", "fd50::10")
# Troupe takes the ranges for documentation as private. These look public, and exist only in the lab.
LISTED = Host("listed.example", "11.50.0.1", "3000:50::1")
NEIGHBOUR = Host("neighbour.example", LISTED.v4, LISTED.v6)
UNLISTED = Host("unlisted.example", "11.50.0.2", "3000:50::2")
SERVERS = [LISTED, UNLISTED, PRIVATE]
HOSTS = [NAME_SERVER, PROXY, FORGE, NEIGHBOUR, *SERVERS]
PROXY_PORT = 3128
PROXY_URL = f"http://{PROXY.name}:{PROXY_PORT}"


def find_host(name: str) -> Host | None:
    return next((host for host in HOSTS if f".{name}".endswith(f".{host.name}") or name in (host.v4, host.v6)), None)


def require_isolation() -> None:
    routes = [json.loads(run("ip", "-json", family, "route", "show", "default")) for family in ("-4", "-6")]
    if "TROUPE_TEST_ENGINE" not in os.environ or any(routes):
        raise SystemExit("cannot build the lab here: it needs the empty namespaces of scripts/dev/with-engine.sh")


def create(stack: ExitStack, folder: Path) -> None:
    require_isolation()
    run("ip", "netns", "add", "outside")
    stack.callback(run, "ip", "netns", "delete", "outside")
    run("ip", "link", "add", "uplink", "type", "veth", "peer", "name", "uplink", "netns", "outside")
    stack.callback(run, "ip", "link", "delete", "uplink")
    for prefix, number in [(IN_OUTSIDE, 1), ([], 2)]:
        run(*prefix, "ip", "address", "add", f"10.49.0.{number}/24", "dev", "uplink")
        run(*prefix, "ip", "address", "add", f"fd49::{number}/64", "dev", "uplink", "nodad")
        run(*prefix, "ip", "link", "set", "uplink", "up")
    for gateway in ("10.49.0.1", "fd49::1"):
        run("ip", "route", "add", "default", "via", gateway)
    with outside():
        run("ip", "link", "set", "lo", "up")
        for address in {address for host in HOSTS for address in (host.v4, host.v6)}:
            run("ip", "address", "add", address, "dev", "lo", *(["nodad"] if ":" in address else []))
        # A rule without a target only counts.
        for host in SERVERS:
            run("iptables", "-A", "INPUT", "-d", host.v4)
            run("ip6tables", "-A", "INPUT", "-d", host.v6)
    # The file may be a link into /run, which is empty here.
    target = RESOLVER_FILE.resolve()
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    (folder / "resolv.conf").write_text(f"nameserver {NAME_SERVER.v4}\n")
    run("mount", "--bind", folder / "resolv.conf", target)
    stack.callback(run, "umount", "--lazy", target)


@contextmanager
def outside() -> Iterator[None]:
    """Moves this thread to the outside. The sockets, threads and processes that it creates meanwhile stay there."""

    def enter(descriptor: int) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(descriptor, 0):
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")

    with open("/proc/thread-self/ns/net") as before, open("/run/netns/outside") as there:
        enter(there.fileno())
        try:
            yield
        finally:
            enter(before.fileno())


def count_packets(host: Host) -> int:
    """Also counts what no server logs, such as a lone SYN or a ping."""
    lines = [line for tool in ("iptables", "ip6tables") for line in run(*IN_OUTSIDE, tool, "-vS", "INPUT").splitlines()]
    v4, v6 = (int(line.split()[-2]) for line in lines if f" {host.v4}/" in line or f" {host.v6}/" in line)
    return v4 + v6
