"""The scenario from the manuals' pages on the Debian package."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from harness.processes import Failure
from harness.project import Project
from releases import ROOT, commit_of
from scenario import Correction, Steps, documented


def install_on_arm(binary: Path, work: Path, machine: Path) -> None:
    """Packs the files of the binary's release, with `true` in its place, and installs them below `machine`."""
    commit = commit_of(binary)
    (work / "bin").mkdir(parents=True)
    if commit:
        archive = subprocess.check_output(["git", "archive", commit, "Cargo.toml", "config", "scripts"], cwd=ROOT)
        subprocess.run(["tar", "-x"], cwd=work, input=archive, check=True)
    dpkg = work / "bin/dpkg"
    dpkg.write_text(f'#!/bin/sh\n[ "$1" = --print-architecture ] && exec echo arm64\nexec {shutil.which("dpkg")} "$@"\n')
    dpkg.chmod(0o755)
    variables = {
        "PATH": f"{work}/bin:{os.environ['PATH']}:/usr/sbin:/sbin",
        "HOME": str(work),
        "DEB_HOST_ARCH": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
        "TROUPE_BIN": "/bin/true",
        "TROUPE_PACKAGE_DIR": str(work),
    }

    def run(*words: str | Path) -> None:
        done = subprocess.run(words, env=variables, input="", capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"{words[0]} failed: {done.stderr}")

    run((work if commit else ROOT) / "scripts/package.sh", "deb")
    (machine / "var/lib/dpkg").mkdir(parents=True, exist_ok=True)
    forced = "--force-architecture,depends,not-root,script-chrootless"
    run("dpkg", f"--root={machine}", f"--log={work}/dpkg.log", forced, "--install", *work.glob("*.deb"))


@documented(
    "0.2 0.3",
    Correction(
        "An Arm machine took the jobs for ubuntu-latest, which is GitHub's label for x64.",
        {"takes_ubuntu_latest": False},
        is_only_for_new_clusters=True,
    ),
    lost_files=[],
    takes_ubuntu_latest=True,
)
def package_is_upgraded_on_arm(project: Project) -> Steps:
    machine = project.folder / "machine"
    install_on_arm(project.node.binary, project.folder / "old", machine)
    files = sorted((machine / "usr").rglob("*"))
    yield None
    install_on_arm(project.node.binary, project.folder / "new", machine)
    [labels] = re.findall("^labels = .*", (machine / "etc/troupe/troupe.toml").read_text(), re.MULTILINE)
    lost = [str(file.relative_to(machine)) for file in files if not file.exists()]
    yield {"lost_files": lost, "takes_ubuntu_latest": "ubuntu-latest" in labels}
