#!/usr/bin/env python3
"""Runs the built-in checkout and cache beside the published ones in Docker, and compares the files and repositories.

Fails on a difference that `INTENDED` lacks. Needs root, Node.js and the image troupe/runner-small:local.
"""

import argparse
import ipaddress
import json
import os
import re
import secrets
import shutil
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from random import Random

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from cases import CHECKOUTS, CHECKOUTS_OF_EACH_EVENT, Cases, Step, caches, history, tree
from harness.docker import remove_leftovers
from harness.forge import GIT_VARIABLES, Forge
from harness.node import Settings
from harness.processes import run
from harness.project import Project, workflow
from harness.repository import WEBHOOK_SECRET, Repository
from harness.sandbox import Sandbox

# Patterns for "CASE: FACT", each with the reason. docs/reference/actions.md and caches.md name them all.
INTENDED = {
    r"git config includeif\.": "one pattern includes the token's file at all paths of the checkout",
    r"sparse.*: git (missing objects|config (remote\.origin\.p|core\.repositoryformat))": "the node has all objects at hand",
    r"without cone: git config (extensions\.worktreeconfig|core\.sparsecheckoutcone)": "`git sparse-checkout` sets them",
    r"(tags.*|depth 0): git FETCH_HEAD": "it names the commit, not the first of the fetched refs",
    r"submodules: git (folder|refs/|FETCH_HEAD|objects|shallow|config).* in vendor/": "a submodule is a checkout of one commit",
    r"cache: (exclusion below a match|braces|glob of folders):": "patterns apply to each file, as those of artifacts do",
    r"cache: glob of links: .*published: None$": "a link is saved without looking at its target",
    r"cache: special files: (.* of special/pipe|mode of special/(open|setuid))": "no pipes, no privileges and no umask",
    r"cache: links between places: links of": "the places can be different file systems",
}

SIDES = ("actions", "published")
CASES_PER_JOB = 6
FOLDERS = ". ~/store /tmp/store"
# What the node takes back from a job must not reach the next one.
SPOIL = f"find {FOLDERS} -name .git -prune -o -type f -name '*.txt' -size +0 -exec chmod 777 {{}} + || true"
CLEAR = "find . -mindepth 1 -delete; rm -rf ~/store /tmp/store"
AUTHOR = {f"GIT_{role}_{key}": "ann" for role in ("AUTHOR", "COMMITTER") for key in ("NAME", "EMAIL")}


class DockerSandbox(Sandbox):
    def create_forge(self) -> Forge:
        """The published checkout fetches from inside its container."""
        # An engine that has started for the first time names no gateway.
        subnet = run("docker", "network", "inspect", "bridge", "--format", "{{(index .IPAM.Config 0).Subnet}}")
        return Forge(self.folder / "git", str(ipaddress.ip_network(subnet)[1]))

    def job_settings(self) -> Settings:
        return {
            "runner.default_image": "troupe/runner-small:local",
            "runner.disk_low_mib": 1,
            "runner.reachable": [f":{self.forge.server_port}"],
            "actions.node_directory": str(self.folder / "runtimes"),
        }


def shell(repo: Repository, script: str) -> None:
    run("sh", "-ec", script, cwd=repo.folder, env=GIT_VARIABLES | AUTHOR)


def add_submodule(repo: Repository, other: Repository) -> None:
    name = other.folder.name
    repo.write(".gitmodules", f'[submodule "{name}"]\npath = vendor/{name}\nurl = ../{name}\n')
    (repo.folder / "vendor" / name).mkdir(parents=True)
    repo.git("update-index", "--add", "--cacheinfo", f"160000,{other.git('rev-parse', 'HEAD')},vendor/{name}")
    repo.commit_all()


def create_project(node: Sandbox, chance: Random) -> Project:
    app = Project(node, "app")
    lib, inner = (Repository(node, node.forge, f"acme/{name}") for name in ("lib", "inner"))
    for repo in (app, lib, inner):
        repo.git("config", "uploadpack.allowFilter", "true")
        repo.git("config", "core.safecrlf", "false")
        shell(repo, history(chance))
    add_submodule(lib, inner)
    add_submodule(app, lib)

    # This forge makes no merge commits, so the published checkout could not fetch one.
    app.cli(f"repo add REPO {app.url} --secret {WEBHOOK_SECRET} --build-merge false")
    app.cli("secret set REPO GITHUB_TOKEN", given="not-a-real-token")
    return app


def write_workflow(app: Project, groups: list[Cases]) -> None:
    """Each group of cases is one job on each side."""
    jobs: dict[str, object] = {}
    for number, group in enumerate(groups):
        steps: list[Step] = []
        for name, own in group.items():
            steps += [{"run": CLEAR}] if steps else []
            steps += [*own, {"run": f'python3 -c "$DESCRIBE" {FOLDERS}; {SPOIL}', "env": {"CASE": name}}]
        for side in SIDES:
            # Otherwise the published checkout could ask GitHub.
            env = {"SIDE": side, "GITHUB_API_URL": app.forge.url, "DESCRIBE": Path(__file__).with_name("describe.py").read_text()}
            jobs[f"{side}-{number}"] = {"runs-on": "peer", "env": env, "steps": json.loads(json.dumps(steps).replace("SIDE", side))}
    app.write(".github/workflows/ci.yml", workflow(["push", "pull_request"], **jobs))
    app.commit_all()


def send(app: Project, event: str) -> str:
    """Returns the event's run."""
    if event == "pull request":
        return app.open_pull_request("change")[0]
    if event != "tag":
        return app.push(event)[0]

    app.git("tag", "--annotate", "--message=three", "v3")
    body = {"ref": "refs/tags/v3", "after": app.git("rev-parse", "v3"), "head_commit": {"id": app.git("rev-parse", "HEAD")}}
    return app.send_webhook("push", "v3", body)[0]


def compare(app: Project, event: str, run_id: str, names: list[str]) -> list[str]:
    """Returns the differences of a run, each as "EVENT: CASE: FACT: VALUES"."""
    finished = app.node.finished(run_id)
    log = app.node.try_cli(f"logs {run_id}").stdout
    if finished["outcome"] != "succeeded":
        sys.exit(f"{event}: {finished.get('error')}\n{app.node.try_cli(f'logs {run_id} --failed').stdout[-6000:]}")

    found: dict[tuple[str, str], dict[str, object]] = defaultdict(dict)
    for line in re.findall(r"FACT (\[.*)", log):
        side, name, fact, value = json.loads(line)
        found[side, name][fact] = value

    differences = []
    for name in names:
        ours, theirs = (found[side, name] for side in SIDES)
        if not ours or not theirs:
            sys.exit(f"{event}: {name}: a side has no files")
        for fact in sorted(ours.keys() | theirs.keys()):
            if ours.get(fact) != theirs.get(fact):
                differences.append(f"{event}: {name}: {ascii(fact)[1:-1]}: {ours.get(fact)}, published: {theirs.get(fact)}")
    return differences


def grouped(cases: Cases, chance: Random) -> list[Cases]:
    names = chance.sample(list(cases), len(cases))
    return [{name: cases[name] for name in names[at : at + CASES_PER_JOB]} for at in range(0, len(names), CASES_PER_JOB)]


def play(app: Project, chance: Random, only: str) -> tuple[int, list[str]]:
    """Returns the number of cases, and their differences."""
    saves, restores = caches(chance)
    # The node takes back only what is there at the job's end, so these have a job each.
    kept = [{name: restores.pop(name)} for name in ("cache: workspace", "cache: home", "cache: workspace over other files")]
    kept.append({"plain": CHECKOUTS["plain"]})
    events = {
        "first push": [saves, *grouped(CHECKOUTS, chance)],
        "second push": kept + grouped(restores, chance),
        "third push": kept,
        "tag": [CHECKOUTS_OF_EACH_EVENT],
        "pull request": [CHECKOUTS_OF_EACH_EVENT],
    }

    count = 0
    differences = []
    for event, groups in events.items():
        if not re.search(only, event):
            continue
        shell(app, tree(chance, 5))
        write_workflow(app, groups)
        names = [name for group in groups for name in group]
        count += len(names)
        differences += compare(app, event, send(app, event), names)
    return count, differences


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("troupe", type=Path, help="the binary")
    parser.add_argument("checkout", type=Path, help="a folder with actions/checkout 7")
    parser.add_argument("cache", type=Path, help="a folder with actions/cache 5")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(1_000_000))
    parser.add_argument("--only", default="", help="play the events that match this regular expression")
    args = parser.parse_args()
    print(f"seed {args.seed}", flush=True)
    chance = Random(args.seed)

    # Trees are lent only within the file system of Docker's data, which /tmp often is not.
    parent = os.environ.get("TMPDIR", "/var/tmp")
    with tempfile.TemporaryDirectory(dir=parent) as folder, DockerSandbox(args.troupe, Path(folder)) as node:
        runtime = node.folder / "runtimes/node24/bin"
        runtime.mkdir(parents=True)
        shutil.copy(shutil.which("node") or sys.exit("cannot find Node.js"), runtime)
        # No setting turns the built-in checkout off, so the published actions get another owner.
        for name in ("checkout", "cache"):
            action = Repository(node, node.forge, f"published/{name}")
            shutil.copytree(getattr(args, name), action.folder, ignore=shutil.ignore_patterns(".*"), dirs_exist_ok=True)
            action.git("tag", "v5", action.commit_all())

        node.callback(remove_leftovers, node)
        node.create()
        node.callback(node.stop)
        count, differences = play(create_project(node, chance), chance, args.only)

    wrong = [line for line in differences if not any(re.search(pattern, line) for pattern in INTENDED)]
    print(*wrong, f"{count} cases: {len(differences) - len(wrong)} facts differ on purpose, and {len(wrong)} are wrong", sep="\n")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
