"""The images of the lab's jobs."""

import hashlib
import os
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from harness.node import BUSYBOX
from harness.processes import run

RUNNER = "troupe/runner-small:local"
TOOLS = "troupe/network-tools:local"
# The runner image already has git, curl and Docker.
PACKAGES = ["nodejs=24", "python=3.13", "pip", "go-nocgo=1.24", "maven=3.9", "openjdk=17"]
PROGRAMS = ["node", "npm", "pip", "go", "mvn"]
# The tools only download, and every lab loads the image anew.
UNUSED = ["include", "share", "fonts", "go/src", "go/test", "go/pkg", "lib/jvm/jmods"]


def save_tools() -> Path:
    """Builds TOOLS once on this machine's engine, because the lab has no route out. Returns its archive."""
    run(Path(__file__).resolve().parents[2] / "base-image.sh", "runner-small")
    usual = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "troupe")
    cache = Path(os.environ.get("TROUPE_BUILD_CACHE", usual), "network-tools")
    definition = [run("docker", "images", "--quiet", RUNNER), PACKAGES, PROGRAMS, UNUSED]
    archive = cache / f"{hashlib.sha256(repr(definition).encode()).hexdigest()[:16]}.tar"
    if not archive.exists():
        shutil.rmtree(cache, ignore_errors=True)
        cache.mkdir(parents=True)
        with TemporaryDirectory(dir=cache) as folder:
            build_tools(Path(folder, "tools"))
        run("docker", "save", "--output", archive, TOOLS)
        run("docker", "rmi", TOOLS)
    return archive


def build_tools(folder: Path) -> None:
    run("micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", "--relocate-prefix", "/opt/tools", *PACKAGES)
    for name in UNUSED:
        shutil.rmtree(folder / name, ignore_errors=True)
    script = 'cp -a /given /opt/tools && for name; do ln -sf "/opt/tools/bin/$name" /usr/local/bin; done'
    options = ["--user=root", "--network=none", f"--volume={folder}:/given:ro"]
    container = run("docker", "create", *options, RUNNER, "sh", "-c", script, "-", *PROGRAMS)
    changes = ["USER runner", 'CMD ["/bin/bash"]', "ENV JAVA_HOME=/opt/tools/lib/jvm GOROOT=/opt/tools/go"]
    try:
        run("docker", "start", "--attach", container)
        run("docker", "commit", *(f"--change={change}" for change in changes), container, TOOLS)
    finally:
        run("docker", "rm", "--force", container)


def derive_from_busybox(name: str, script: str) -> None:
    container = run("docker", "create", BUSYBOX, "sh", "-c", script)
    run("docker", "commit", container, name)
    run("docker", "rm", container)
