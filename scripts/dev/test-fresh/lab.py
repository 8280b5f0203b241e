"""The node that plays all histories, with its forge and its registry of images."""

import gzip
import json
import subprocess
from pathlib import Path
from typing import Any

from archives import pack_tar
from harness import network
from harness.forge import Forge, Handler
from harness.node import BUSYBOX, Settings
from harness.processes import run
from harness.sandbox import Sandbox
from images import IMAGE
from registry import Registry, Resource, sha256

MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
CONFIG = "application/vnd.docker.container.image.v1+json"
LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"


class GuardedForge(Forge):
    """Wants credentials for each repository that is named `closed`."""

    def __init__(self, folder: Path, host: str) -> None:
        super().__init__(folder, host)
        self.RequestHandlerClass = GuardedHandler
        self.unavailable: set[str] = set()


class GuardedHandler(Handler):
    server: GuardedForge

    def upload_pack(self, repository: str, request: bytes) -> None:
        name = repository.strip("/").removesuffix(".git")
        if name in self.server.unavailable:
            self.reply(503, "json", b"{}")
        elif name.endswith("/closed") and not self.headers["Authorization"]:
            self.send_response_only(401)
            self.send_header("WWW-Authenticate", 'Basic realm="git"')
            self.send_header("Content-Length", "0")
            self.end_headers()
        else:
            super().upload_pack(repository, request)


class Lab(Sandbox):
    forge: GuardedForge

    def __init__(self, binary: Path, folder: Path, slots: int) -> None:
        super().__init__(binary, folder)
        self.images = self.enter_context(Registry("127.0.0.1"))
        self.images.put_index("/v2/", "{}", "application/json")
        self.base_layer = export_busybox()

        runtime = self.folder / "runtimes/node24/bin/node"
        runtime.parent.mkdir(parents=True)
        runtime.write_text('#!/bin/sh\nexec /usr/bin/node "$@"\n')
        runtime.chmod(0o755)

        self.settings |= {
            "node.labels": ["ubuntu-latest"],
            "node.slots": slots,
            "actions.node_directory": f"{self.folder}/runtimes",
            "runner.registries.'docker.io'.mirror": self.images.address,
        }

    def create_forge(self) -> Forge:
        with network.outside():
            return GuardedForge(self.folder / "git", network.LISTED.v4)

    def job_settings(self) -> Settings:
        return {"runner.default_image": IMAGE, "runner.disk_low_mib": 1, "image.base": "127.0.0.1:1/none"}

    def push_image(self, name: str, version: str) -> None:
        """Moves the tag `latest` to an image of busybox that has `version` in /version."""
        layers = [self.base_layer, pack_tar({"version": f"{name} {version}\n"})]
        config = {
            "architecture": "arm64" if run("uname", "-m") == "aarch64" else "amd64",
            "os": "linux",
            "config": {"Env": ["PATH=/bin:/usr/bin"]},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer)}" for layer in layers]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": self.push_blob(name, CONFIG, json.dumps(config).encode()),
            "layers": [self.push_blob(name, LAYER, gzip.compress(layer, 1, mtime=0)) for layer in layers],
        }

        body = json.dumps(manifest).encode()
        digest = f"sha256:{sha256(body)}"
        resource = Resource(body, {"Content-Type": MANIFEST, "Docker-Content-Digest": digest}, False)
        self.images.resources |= {f"/v2/{name}/manifests/{reference}": resource for reference in (digest, "latest")}

    def push_blob(self, name: str, kind: str, content: bytes) -> dict[str, Any]:
        digest = f"sha256:{sha256(content)}"
        self.images.put_archive(f"/v2/{name}/blobs/{digest}", content)
        return {"mediaType": kind, "size": len(content), "digest": digest}


def export_busybox() -> bytes:
    container = run("docker", "create", BUSYBOX, "true")
    layer = subprocess.check_output(["docker", "export", container])
    run("docker", "rm", container)
    return layer
