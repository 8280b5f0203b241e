"""Builds the image of the day's jobs: the small runner image, with one version of each language.

The full runner image takes many minutes to build, and the jobs use little of it.
"""

import hashlib
import shutil
from collections.abc import Mapping
from pathlib import Path

from harness.processes import run

BASE = "troupe/runner-small:local"
INSTALLER = Path(__file__).resolve().with_name("install-tools.sh")
IMAGE = "troupe/bench-day:" + hashlib.sha256(INSTALLER.read_bytes()).hexdigest()[:12]
# The name of each set-up action's folder in the tool cache.
CACHED_TOOLS = {"go": "go", "java": "Java_Temurin-Hotspot_jdk", "node": "node", "python": "Python"}


def find_program(name: str) -> Path:
    found = shutil.which(name)
    if not found:
        raise SystemExit(f"cannot build the image, because {name} is not on the PATH")
    return Path(found).resolve()


def install_from_conda(folder: Path, *words: str) -> Path:
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        run(find_program("micromamba"), "create", "-q", "-y", "-p", folder, "-c", "conda-forge", *words)
        (folder / "complete").touch()
    return folder


def copy_installation(program: str, folder: Path) -> Path:
    """Follows links, because a distribution spreads Java and Maven over many folders."""

    def dangling(parent: str, names: list[str]) -> list[str]:
        return [name for name in names if not Path(parent, name).exists()]

    shutil.copytree(find_program(program).parents[1], folder, ignore=dangling, dirs_exist_ok=True)
    return folder


def build_image(tools: Path) -> None:
    """Also installs the Node.js for actions into `tools`, which can then be `actions.node_directory`."""
    node = install_from_conda(tools / "node24", "nodejs=24")
    if run("docker", "images", "--quiet", IMAGE):
        return
    if not run("docker", "images", "--quiet", BASE):
        run(INSTALLER.parents[2] / "base-image.sh", "runner-small")
    given: dict[str, str | Path] = {
        "install": INSTALLER,
        "go": run(find_program("go"), "env", "GOROOT"),
        "java": copy_installation("javac", tools / "java"),
        "maven": copy_installation("mvn", tools / "maven"),
        "node": node,
        "python": install_from_conda(tools / "python", "python=3.13", "pip", "--relocate-prefix", "/opt/tools/python"),
        "rustup": find_program("rustup"),
        "rust": run("rustc", "--print", "sysroot"),
    }
    install_into(BASE, given, IMAGE)


def install_into(base: str, given: Mapping[str, str | Path], image: str, *changes: str) -> None:
    """Runs the file `install` in a container that has all of `given` in /given, and keeps the result as `image`."""
    mounts = [f"--volume={path}:/given/{name}:ro" for name, path in given.items()]
    container = run("docker", "create", "--user=root", *mounts, base, "nice", "-n", "19", "/given/install")
    options = [f"--change={change}" for change in ["USER runner", 'CMD ["/bin/bash"]', *changes]]
    try:
        run("docker", "start", "--attach", container)
        run("docker", "commit", *options, container, image)
    finally:
        run("docker", "rm", "--force", container)


def tool_versions() -> dict[str, str]:
    script = 'for tool; do ls "$RUNNER_TOOL_CACHE/$tool" | tail -n 1; done'
    listed = run("docker", "run", "--rm", "--network=none", IMAGE, "sh", "-c", script, "-", *CACHED_TOOLS.values())
    return dict(zip(CACHED_TOOLS, listed.split(), strict=True))
