"""One small package for each tool, as the files of its registry, and the steps that download them."""

import gzip
import hashlib
import io
import json
import tarfile
import zipfile
from pathlib import Path

from harness.network import LISTED
from harness.processes import run
from harness.repository import git
from servers import MANIFEST_TYPE

COORDINATES = "<groupId>lab</groupId><artifactId>answer</artifactId><version>1</version>"
POM = "<project><modelVersion>4.0.0</modelVersion><packaging>pom</packaging>{}</project>"
CHILD_POM = POM.format(f"<parent>{COORDINATES}<relativePath/></parent><artifactId>app</artifactId>")
MIRROR = "<settings><mirrors><mirror><id>lab</id><mirrorOf>*</mirrorOf><url>URL/maven</url></mirror></mirrors></settings>"
# Each runs twice in an empty folder: with https, and with http.
SCRIPTS = {
    "git": "git clone URL/answer.git",
    "curl": "curl --fail --silent --show-error URL/hello URL/zeros/4 >answer",
    "npm": "npm install --cache cache --registry URL/npm/$scheme/ --no-audit --no-update-notifier answer",
    "pip": "pip install --no-cache-dir --disable-pip-version-check --trusted-host HOST:80 -t . -i URL:$port/pip answer",
    "go": "GOMODCACHE=$PWD GOPROXY=URL/go GOSUMDB=off go mod download lab.example/answer@v1.0.0",
    "maven": f"""echo '{CHILD_POM}' >pom.xml; echo "{MIRROR}" >settings.xml
        mvn --batch-mode -gs settings.xml -Dmaven.repo.local=local validate""",
}
DOCKER_BUILD = f"""cd "$(mktemp -d)"
printf '%s\\n' 'FROM docker.{LISTED.name}/box' 'RUN busybox wget -O- http://docker.{LISTED.name}/' >Dockerfile
docker build --no-cache --pull ."""


def steps() -> list[dict[str, str]]:
    """A step uses the host that has its name. So the servers know its connections without asking Troupe."""
    found = []
    for name, script in SCRIPTS.items():
        body = script.replace("URL", "$scheme://HOST").replace("HOST", f"{name}.{LISTED.name}")
        twice = f'get() {{\nscheme=$1 port=$2\ncd "$(mktemp -d)"\n{body}\n}}\nget https 443\nget http 80'
        found.append({"name": name, "run": twice})
    return [*found, {"name": "docker", "run": DOCKER_BUILD}]


def as_zip(files: dict[str, str]) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return packed.getvalue()


def as_tar(files: dict[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            entry.mode = 0o755
            archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


def digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def image_files() -> dict[str, str | bytes]:
    layer = as_tar(dict.fromkeys(["bin/busybox", "bin/sh"], Path("/bin/busybox").read_bytes()))
    platform = {"os": "linux", "architecture": run("docker", "version", "--format", "{{.Server.Arch}}")}
    config = json.dumps({**platform, "config": {}, "rootfs": {"type": "layers", "diff_ids": [digest(layer)]}})
    blobs = {"container.image.v1+json": config.encode(), "image.rootfs.diff.tar.gzip": gzip.compress(layer, 1)}
    first, *layers = (
        {"mediaType": f"application/vnd.docker.{kind}", "size": len(data), "digest": digest(data)}
        for kind, data in blobs.items()
    )
    manifest = json.dumps({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": first, "layers": layers})
    return {
        **{f"v2/box/manifests/{name}": manifest for name in ("latest", digest(manifest.encode()))},
        **{f"v2/box/blobs/{digest(data)}": data for data in blobs.values()},
    }


def npm_files(scheme: str) -> dict[str, str | bytes]:
    package = {"name": "answer", "version": "1.0.0"}
    path = f"npm/{scheme}/answer"
    versions = {"1.0.0": {**package, "dist": {"tarball": f"{scheme}://npm.{LISTED.name}/{path}.tgz"}}}
    return {
        path: json.dumps({"name": "answer", "dist-tags": {"latest": "1.0.0"}, "versions": versions}),
        f"{path}.tgz": gzip.compress(as_tar({"package/package.json": json.dumps(package).encode()})),
    }


def publish(folder: Path) -> None:
    wheel = {
        "answer-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: answer\nVersion: 1\n",
        "answer-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        "answer-1.dist-info/RECORD": "",
    }
    module = "module lab.example/answer\n"
    pom = POM.format(COORDINATES)
    files: dict[str, str | bytes] = {
        "pip/answer": '<!DOCTYPE html><a href="/pip/answer-1-py3-none-any.whl">answer</a>',
        "pip/answer-1-py3-none-any.whl": as_zip(wheel),
        "go/lab.example/answer/@v/v1.0.0.info": '{"Version": "v1.0.0"}',
        "go/lab.example/answer/@v/v1.0.0.mod": module,
        "go/lab.example/answer/@v/v1.0.0.zip": as_zip({"lab.example/answer@v1.0.0/go.mod": module}),
        "maven/lab/answer/1/answer-1.pom": pom,
        "maven/lab/answer/1/answer-1.pom.sha1": hashlib.sha1(pom.encode()).hexdigest(),
    }
    for name, content in (files | npm_files("http") | npm_files("https") | image_files()).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    git(folder, "-c", "init.defaultBranch=main", "init", "--quiet", "--separate-git-dir=answer.git", "source")
    git(folder / "source", "commit", "--quiet", "--allow-empty", "--message=Begin")
    git(folder / "source", "update-server-info")
