"""Serves repositories for fetching over HTTP, as a forge does. See `git help protocol-http`."""

import gzip
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any


@contextmanager
def serving(root: Path, port: int) -> Iterator[None]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            self.upload_pack(self.path.partition("/info/refs")[0], None)

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            is_packed = self.headers["Content-Encoding"] == "gzip"
            self.upload_pack(self.path.removesuffix("/git-upload-pack"), gzip.decompress(body) if is_packed else body)

        def upload_pack(self, name: str, request: bytes | None) -> None:
            """Without a request, it answers with the server's capabilities."""
            options = ["--stateless-rpc", *(["--advertise-refs"] if request is None else [])]
            words = ["git", "upload-pack", *options, f"{root}{name.removesuffix('.git')}"]
            variables = os.environ | {"GIT_PROTOCOL": "version=2"}
            done = subprocess.run(words, input=request or b"", capture_output=True, env=variables, check=False)
            self.send_response(404 if done.returncode else 200)
            self.send_header("Content-Type", f"application/x-git-upload-pack-{'result' if request else 'advertisement'}")
            self.send_header("Content-Length", str(len(done.stdout)))
            self.end_headers()
            self.wfile.write(done.stdout)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()
