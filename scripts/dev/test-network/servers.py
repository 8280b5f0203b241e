"""The servers of the outside. They share no code with Troupe, and log every connection, request and query."""

import ipaddress
import select
import socket
import ssl
import struct
from base64 import b64encode
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from threading import Event, Thread
from typing import Any, cast
from urllib.parse import urlsplit

from harness import network
from harness.network import (
    FORGE,
    HOSTS,
    LISTED,
    NAME_SERVER,
    PROXY,
    PROXY_PORT,
    SERVERS,
    find_host,
)
from harness.processes import run

MIB = 1 << 20
TYPE_A = 1
TYPE_CNAME = 5
TYPE_AAAA = 28
# A port without a meaning to Troupe. It answers queries, because nslookup is busybox's simplest client of UDP.
UDP_PORT = 7053
# Closes each connection at once, and only counts them.
COUNTING_PORT = 7009
MANIFEST_TYPE = "application/vnd.docker.distribution.manifest.v2+json"


@dataclass(frozen=True)
class Sighting:
    # `query`, `connection`, `request`, or `proxied` for a request to the proxy.
    kind: str
    client: str
    server: str
    name: str
    port: int
    path: str = ""

    def __str__(self) -> str:
        return f"{self.kind} from {self.client} at {self.server}: {self.name}:{self.port}{self.path}"


def in_background(work: Callable[..., object], *arguments: object) -> None:
    Thread(target=work, args=arguments, daemon=True).start()


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def listen(address: str, port: int, handle: Callable[[socket.socket], object]) -> None:
    listener = socket.create_server((address, port), family=family_of(address), backlog=4096)

    def accept() -> None:
        while True:
            handle(listener.accept()[0])

    in_background(accept)


def serve(address: str, port: int, handle: Callable[[socket.socket], object]) -> None:
    def serve_one(connection: socket.socket) -> None:
        # Refused connections end in every possible way.
        with connection, suppress(OSError):
            handle(connection)

    listen(address, port, lambda connection: in_background(serve_one, connection))


def answer_query(query: bytes) -> tuple[str, bytes]:
    """Returns the name and the answer. A name that starts with `alias.` is a CNAME, as those of CDNs are."""
    labels = []
    at = 12
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode("latin-1").lower())
        at += 1 + length
    name = ".".join(labels)
    kind = int.from_bytes(query[at + 1 : at + 3])
    host = find_host(name)
    records = []
    # The forge listens only on IPv4.
    if host and (kind == TYPE_A or (kind == TYPE_AAAA and host != FORGE)):
        owner = b"\xc0\x0c"
        if name.startswith("alias."):
            target = b"\x04edge\x03cdn\x07example\0"
            records.append(owner + struct.pack("!HHIH", TYPE_CNAME, 1, 60, len(target)) + target)
            owner = target
        address = ipaddress.ip_address(host.v4 if kind == TYPE_A else host.v6).packed
        records.append(owner + struct.pack("!HHIH", kind, 1, 60, len(address)) + address)
    header = query[:2] + struct.pack("!5H", 0x8180 if host else 0x8183, 1, len(records), 0, 0)
    return name, header + query[12 : at + 5] + b"".join(records)


class Servers:
    def __init__(self, folder: Path) -> None:
        self.files = folder / "files"
        self.files.mkdir()
        self.log = folder / "servers.log"
        self.seen: list[Sighting] = []
        self.counted = 0
        self.proxy_login = ""
        # A download of /halves stops in its middle until this is set.
        self.second_half = Event()
        self.tls = self.create_certificates(folder)
        # The host's own resolver, like dnsmasq.
        self.serve_names("127.0.0.1", 53)
        with network.outside():
            for address in (NAME_SERVER.v4, NAME_SERVER.v6):
                self.serve_names(address, 53)
            for address in (PROXY.v4, PROXY.v6):
                serve(address, PROXY_PORT, lambda connection: ProxyHandler(connection, self))
            for address in (address for host in SERVERS for address in (host.v4, host.v6)):
                serve(address, 80, lambda connection: WebHandler(connection, self))
                serve(address, 443, self.serve_tls)
                self.serve_names(address, 53)
                self.serve_names(address, UDP_PORT)
            listen(LISTED.v4, COUNTING_PORT, self.count)

    def note(self, sighting: Sighting) -> None:
        self.seen.append(sighting)
        with self.log.open("a") as log:
            print(sighting, file=log)

    def note_on(self, connection: socket.socket, kind: str, name: str, port: int = 0, path: str = "") -> None:
        address, own_port = connection.getsockname()[:2]
        client = "a closed connection"
        with suppress(OSError):
            client = connection.getpeername()[0]
        self.note(Sighting(kind, client, address, name or address, port or own_port, path))

    def mentioning(self, text: str) -> list[str]:
        return [line for line in map(str, self.seen) if text in line]

    def count(self, connection: socket.socket) -> None:
        self.counted += 1
        connection.close()

    def create_certificates(self, folder: Path) -> ssl.SSLContext:
        def create(name: str, *more: str | Path) -> None:
            key = folder / f"{name}.key"
            run("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-out", key)
            run("openssl", "req", "-x509", "-key", key, "-subj", f"/CN={name}", "-out", folder / f"{name}.pem", *more)

        create("company", "-addext", "keyUsage=critical,keyCertSign")
        names = ",".join(f"DNS:{host.name},DNS:*.{host.name}" for host in HOSTS)
        signer: list[str | Path] = ["-CA", folder / "company.pem", "-CAkey", folder / "company.key"]
        create("server", *signer, "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "server.pem", folder / "server.key")
        context.sni_callback = self.note_server_name
        return context

    def note_server_name(self, connection: Any, name: str | None, _: object) -> None:
        self.note_on(connection, "connection", name or "")

    def serve_tls(self, connection: socket.socket) -> None:
        with self.tls.wrap_socket(connection, server_side=True) as secured:
            WebHandler(secured, self)

    def serve_names(self, address: str, port: int) -> None:
        datagrams = socket.socket(family_of(address), socket.SOCK_DGRAM)
        datagrams.bind((address, port))

        def answer(query: bytes, client: str) -> bytes:
            try:
                name, reply = answer_query(query)
            except IndexError:
                name, reply = repr(query), query
            self.note(Sighting("query", client, address, name, port))
            return reply

        def over_udp() -> None:
            while True:
                query, client = datagrams.recvfrom(4096)
                with suppress(OSError):
                    datagrams.sendto(answer(query, client[0]), client)

        def over_tcp(connection: socket.socket) -> None:
            client = connection.getpeername()[0]
            while length := int.from_bytes(connection.recv(2, socket.MSG_WAITALL)):
                reply = answer(connection.recv(length, socket.MSG_WAITALL), client)
                connection.sendall(len(reply).to_bytes(2) + reply)

        in_background(over_udp)
        serve(address, port, over_tcp)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def __init__(self, connection: socket.socket, servers: Servers) -> None:
        self.servers = servers
        super().__init__(connection, ("", 0), cast(Any, None))

    def begin(self, status: int, length: int, kind: str = "text/html") -> None:
        self.send_response_only(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(length))
        self.end_headers()

    def reply(self, status: int, body: bytes, kind: str = "text/html") -> None:
        self.begin(status, len(body), kind)
        if self.command != "HEAD":
            self.wfile.write(body)


class WebHandler(Handler):
    is_first_request = True

    def do_GET(self) -> None:
        name = urlsplit(f"//{self.headers['Host'] or ''}").hostname or ""
        # With TLS, the handshake has named the connection.
        if self.is_first_request and not isinstance(self.connection, ssl.SSLSocket):
            self.servers.note_on(self.connection, "connection", name)
        self.is_first_request = False
        self.servers.note_on(self.connection, "request", name, path=self.path)
        parts = urlsplit(self.path).path.strip("/").split("/")
        file = self.servers.files.joinpath(*parts)
        match parts:
            case [""] | ["v2"] | ["hello", *_]:
                self.reply(200, b"hello\n")
            case ["zeros", size]:
                self.begin(200, int(size) * MIB)
                self.send_zeros(int(size))
            case ["halves"]:
                self.begin(200, 16 * MIB)
                self.send_zeros(8)
                self.servers.second_half.wait()
                self.send_zeros(8)
            case _ if ".." not in parts and file.is_file():
                self.reply(200, file.read_bytes(), MANIFEST_TYPE if "manifests" in parts else "text/html")
            case _:
                self.reply(404, b"")

    do_HEAD = do_GET

    def send_zeros(self, mib: int) -> None:
        block = bytes(MIB)
        for _ in range(mib):
            self.connection.sendall(block)


class ProxyHandler(Handler):
    """Allows everything in the lab, and keeps connections open between requests, as Squid does."""

    def do_GET(self) -> None:
        url = urlsplit(f"//{self.path}" if self.command == "CONNECT" else self.path)
        port = url.port or 80
        self.servers.note_on(self.connection, "proxied", url.hostname or "", port, url.path)
        host = find_host(url.hostname or "")
        login = b64encode(self.servers.proxy_login.encode()).decode()
        if login and self.headers["Proxy-Authorization"] != f"Basic {login}":
            self.reply(407, b"")
        elif not host:
            self.reply(502, b"")
        elif self.command == "CONNECT":
            self.tunnel(host.v4, port)
        else:
            with closing(HTTPConnection(host.v4, port, source_address=(PROXY.v4, 0))) as upstream:
                upstream.request(self.command, url.path or "/", headers={"Host": url.netloc})
                response = upstream.getresponse()
                self.reply(response.status, response.read(), response.headers["Content-Type"])

    do_CONNECT = do_HEAD = do_GET

    def tunnel(self, address: str, port: int) -> None:
        self.close_connection = True
        with socket.create_connection((address, port), source_address=(PROXY.v4, 0)) as upstream:
            self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            other = {upstream: self.connection, self.connection: upstream}
            while True:
                for source in select.select(list(other), [], [])[0]:
                    if not (data := source.recv(MIB)):
                        return
                    other[source].sendall(data)
