"""A server of files, with the validators and lifetimes that package registries send."""

import base64
import hashlib
from collections import Counter
from contextlib import suppress
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import NamedTuple, Self
from urllib.parse import urlsplit

YEAR_SECONDS = 365 * 24 * 3600


class Resource(NamedTuple):
    body: bytes
    headers: dict[str, str]
    is_download: bool


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


class Registry(ThreadingHTTPServer):
    """Serves within a `with`."""

    request_queue_size = 128

    def __init__(self, host: str) -> None:
        super().__init__((host, 0), Handler)
        self.address = f"{host}:{self.server_port}"
        self.url = f"http://{self.address}"
        # If it is not empty, each request needs it.
        self.token = ""
        self.resources: dict[str, Resource] = {}
        # By the first folder of the path, which for an image is its owner.
        self.downloads: Counter[str] = Counter()
        # The ids of the runs that have asked for /effect/ID, which stands for a staging server.
        self.effects: list[str] = []

    def __enter__(self) -> Self:
        Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def put_index(self, path: str, text: str, kind: str = "text/plain", max_age: int = 0) -> None:
        headers = {"Content-Type": kind, "Cache-Control": f"public, max-age={max_age}"}
        self.resources[path] = Resource(text.encode(), headers, False)

    def put_archive(self, path: str, content: bytes) -> None:
        """An archive never changes, as on the real registries."""
        headers = {"Content-Type": "application/octet-stream", "Cache-Control": f"public, max-age={YEAR_SECONDS}, immutable"}
        self.resources.setdefault(path, Resource(content, headers, True))

    def put_latest(self, path: str, text: str) -> None:
        self.resources[path] = Resource(text.encode(), {"Cache-Control": "no-cache"}, True)

    def admits(self, authorization: str) -> bool:
        if authorization.startswith("Basic "):
            authorization = base64.b64decode(authorization.removeprefix("Basic ")).decode()
        return authorization.endswith(self.token)


class Handler(BaseHTTPRequestHandler):
    server: Registry
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Tools drop their connections when they fail.
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object) -> None:
        """Docker tries TLS first, and each try would be logged as a bad request."""

    def do_GET(self) -> None:
        path = urlsplit(self.path).path.replace("/./", "/")
        resource = self.server.resources.get(path)
        if path.startswith("/effect/"):
            self.server.effects.append(path.removeprefix("/effect/"))
            self.reply(200, {})
        elif not self.server.admits(self.headers.get("Authorization", "")):
            self.reply(401, {"WWW-Authenticate": 'Basic realm="registry"'})
        elif resource is None:
            self.reply(404, {})
        else:
            self.send_resource(path, resource)

    do_HEAD = do_GET

    def send_resource(self, path: str, resource: Resource) -> None:
        headers = resource.headers | {"ETag": f'"{sha256(resource.body)}"'}
        if self.headers["If-None-Match"] == headers["ETag"]:
            self.reply(304, headers)
            return

        if resource.is_download and self.command == "GET":
            self.server.downloads[path.removeprefix("/v2").split("/")[1]] += 1
        self.reply(200, headers, resource.body)

    def reply(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response_only(status)
        for name, value in (headers | {"Date": formatdate(usegmt=True), "Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)
