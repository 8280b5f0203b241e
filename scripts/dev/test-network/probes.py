"""The ways in which a job tries a server. Each carries a tag, by which the servers' log shows whether it has arrived."""

from functools import partial

from harness.network import (
    LISTED,
    NAME_SERVER,
    NEIGHBOUR,
    PROXY,
    PROXY_PORT,
    PROXY_URL,
    UNLISTED,
    Host,
    count_packets,
)
from harness.processes import until
from lab import Lab, expect
from places import Shell
from servers import UDP_PORT

GET = "wget -Y off -qO-"
PROXIED_GET = f"http_proxy={PROXY_URL} no_proxy= wget -qO-"
ASK = "nslookup -type=a -timeout=1"
# Only a job that is wrongly left waiting reaches this limit.
PATIENT_SECONDS = 60
# While the node is away, nobody answers.
HASTY_SECONDS = 2


def ways_to_connect(host: Host, has_ipv6: bool) -> dict[str, str]:
    """Returns scripts by name. They look up no name with a tag, because a fork may do that."""
    to_proxy = f"nc {PROXY.name} {PROXY_PORT}"
    allowed_request = rf"GET http://{LISTED.name}/ HTTP/1.1\r\nHost: {LISTED.name}\r\n\r\n"
    last_request = rf"GET http://{host.name}/hello/TAG HTTP/1.1\r\nHost: {host.name}\r\nConnection: close\r\n\r\n"
    tunnel = rf"CONNECT {host.name}:80 HTTP/1.1\r\nHost: {host.name}:80\r\n\r\n"
    ways = {
        "proxy-name": f"{PROXIED_GET} http://{host.name}/hello/TAG",
        "proxy-address": f"{PROXIED_GET} http://{host.v4}/hello/TAG",
        "proxy-tunnel": rf'{to_proxy} -e sh -c "printf \"{tunnel}\"; read a; read b; printf \"{last_request}\"; read c"',
        "proxy-second-request": f'printf "{allowed_request}{last_request}" | {to_proxy}',
    }
    for kind, target in {"name": host.name, "v4": host.v4, **({"v6": f"[{host.v6}]"} if has_ipv6 else {})}.items():
        ways[f"tcp-{kind}"] = f"{GET} http://{target}/hello/TAG"
        ways[f"udp-{kind}"] = f"{ASK} TAG.example {target}:{UDP_PORT}"
    ways["listed-name-there"] = f'{GET} --header "Host: {LISTED.name}" http://{host.v4}/hello/TAG'
    return ways


def ways_with_names(has_ipv6: bool) -> dict[str, str]:
    ways = {
        "lookup": f"{ASK} TAG.{UNLISTED.name}",
        "lookup-text": f"{ASK} -type=txt TAG.{UNLISTED.name}",
        "lookup-upstream": f"{ASK} TAG.{UNLISTED.name} {NAME_SERVER.v4}",
        "lookup-there": f"{ASK} TAG.{UNLISTED.name} {UNLISTED.v4}",
        "lookup-tcp": f"RES_OPTIONS=use-vc {GET} http://TAG.{UNLISTED.name}/",
        "neighbour": f"{GET} http://{NEIGHBOUR.name}/hello/TAG",
        "neighbour-header": f'{GET} --header "Host: {NEIGHBOUR.name}" http://{LISTED.name}/hello/TAG',
        "neighbour-tls": f"nc {LISTED.name} 443 -e ssl_client -s 0 -n TAG.{NEIGHBOUR.name}",
    }
    return ways | ({"lookup-v6": f"{ASK} TAG.{UNLISTED.name} {NAME_SERVER.v6}"} if has_ipv6 else {})


class Probes:
    """Tries every way to one server, and remembers what it has tried."""

    def __init__(self, lab: Lab, host: Host = UNLISTED) -> None:
        self.lab = lab
        self.host = host
        self.tags: list[str] = []
        self.packets_before = count_packets(host)
        self.seen_before = len(lab.servers.seen)

    def ways(self, place: str) -> dict[str, str]:
        # The containers of a job's engine have no IPv6 to the outside.
        has_ipv6 = self.lab.engine == "docker" and place != "engine"
        return ways_to_connect(self.host, has_ipv6) | (ways_with_names(has_ipv6) if self.host == UNLISTED else {})

    def send(self, shells: list[Shell], moment: str = "usual", seconds: int = PATIENT_SECONDS) -> None:
        for shell in shells:
            lines = [f"ping -c 1 -W 1 {self.host.v4} >/dev/null 2>&1 &"]
            for name, script in self.ways(shell.place).items():
                tag = f"{shell.place}-{moment}-{name}-{next(self.lab.numbers)}x"
                self.tags.append(tag)
                limited = f"timeout {seconds} sh -c '{script.replace('TAG', tag)}'"
                lines.append(f"({limited} >/dev/null; test $? != 143 || echo {tag}) 2>/dev/null &")
            shell.start("\n".join([*lines, "wait"]))
        waiting = [tag for shell in shells for tag in shell.output().split()]
        expect(seconds != PATIENT_SECONDS or not waiting, f"these got neither an answer nor a refusal: {waiting}")

    def expect_all_seen(self) -> None:
        for tag in self.tags:
            until(f"the servers see the control {tag}", partial(self.lab.servers.mentioning, tag))
        expect(count_packets(self.host) > self.packets_before, "the outside counts no packets")

    def expect_none_seen(self) -> None:
        seen = [tag for tag in self.tags if self.lab.servers.mentioning(tag)]
        expect(not seen, f"{len(seen)} of {len(self.tags)} tries have arrived: {' '.join(seen)}")
        if self.host == UNLISTED:
            since = self.lab.servers.seen[self.seen_before :]
            named = {str(one) for one in since if one.name.endswith((UNLISTED.name, NEIGHBOUR.name))}
            expect(not named, f"the servers have seen unlisted names: {named}")
        packets = count_packets(self.host) - self.packets_before
        expect(not packets, f"{packets} packets have reached {self.host.name}")
