"""Keeps the lab up for a person, with a repository whose pushes start runs."""

import os
import shlex
import time

import packages
from harness.network import LISTED
from harness.processes import Failure
from harness.project import job
from harness.repository import git
from lab import Lab
from repository import Repository

RESTART_SECONDS = 5


def write_entrance(lab: Lab) -> None:
    (lab.folder / "bin").mkdir()
    (lab.folder / "bin/troupe").symlink_to(lab.binary)
    variables = {
        "PATH": f"{lab.folder}/bin:{os.environ['PATH']}",
        "DOCKER_HOST": os.environ["DOCKER_HOST"],
        "TROUPE_ADDR": f"http://{lab.address}",
        "TROUPE_TOKEN": lab.token,
    }
    words = ["nsenter", f"--target={os.getpid()}", "--net", "--mount", "env", f"--chdir={lab.folder}/demo"]
    words += [f"{name}={value}" for name, value in variables.items()]
    script = lab.folder / "enter"
    script.touch(mode=0o700)
    script.write_text(f'#!/bin/sh\nexec {shlex.join(words)} bash -c "${{*:-bash}}"\n')
    # Another process may get this one's id.
    lab.callback(script.unlink)
    print(f"the lab is up: run `{script} 'COMMAND'`, and stop it with `kill {os.getpid()}`")


def list_branches(repo: Repository) -> dict[str, str]:
    return dict(line.split()[::-1] for line in repo.git("show-ref", "--heads").splitlines())


def announce(repo: Repository, ref: str, before: str, commit: str) -> None:
    try:
        if ref.startswith("refs/heads/fork"):
            repo.start_for_fork(commit)
        else:
            head = {"id": commit, "message": repo.git("log", "-1", "--format=%s", commit)}
            body = {"ref": ref, "before": before, "after": commit, "head_commit": head}
            repo.send_webhook("push", f"push-{next(repo.lab.numbers)}", body)
    except (Failure, OSError, ValueError) as error:
        print(f"cannot start a run for {ref}: {error}")


def stay(lab: Lab) -> None:
    packages.publish(lab.servers.files)
    client = "curl --fail" if lab.setup.has_tools else "wget -qO-"
    repo = Repository(lab, job(f"{client} http://{LISTED.name}/"), "demo")
    repo.git("config", "receive.denyCurrentBranch", "updateInstead")
    git(lab.folder, "clone", "--quiet", "-c", "user.name=Ann", "-c", "user.email=ann@example.com", str(repo.folder))
    known = list_branches(repo)
    write_entrance(lab)
    while True:
        (lab.folder / "peer.pid").write_text(str(lab.process.pid))
        while lab.process.poll() is None:
            time.sleep(1)
            for ref, commit in list_branches(repo).items() - known.items():
                announce(repo, ref, known.get(ref, "0" * 40), commit)
                known[ref] = commit
        time.sleep(RESTART_SECONDS)
        try:
            lab.start()
        except Failure as error:
            print(error)
