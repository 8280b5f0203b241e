"""Builds the last commits of a real project with its own workflow file, with `--reuse-setup` and without.

projects.toml lists the projects. Prints the time from each webhook to the verdict. Exits with 1 if the two builds of a
commit differ in their outcome, their test counts or what they have built, or if a planted fault goes unnoticed.
"""

import argparse
import json
import re
import sys
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import yaml
from local_node import Repository, last_commits, started, without_and_with_reuse

CHECKSUM = r"^[0-9a-f]{64}  .*"
COLOR = r"\x1b\[[0-9;]*m"


@dataclass
class Project:
    repository: str
    workflow: str
    job: str
    compare: str
    faults: list[list[str]]
    digest: str = ""
    matrix: dict[str, Any] = field(default_factory=dict)
    without: list[str] = field(default_factory=list)
    edits: list[list[str]] = field(default_factory=list)
    replace: list[list[str]] = field(default_factory=list)


class Build(NamedTuple):
    seconds: float
    outcome: str
    compared: list[str]
    remarks: str


def narrowed(text: str, project: Project, first_step: str) -> str:
    """Returns the workflow with only the project's job, and without what needs servers that the benchmark lacks."""
    for old, new in project.replace:
        text = re.sub(old, new, text)
    # This loader makes text of all values, so that a version such as 3.10 stays as it is.
    workflow = yaml.load(text, yaml.BaseLoader)
    job = workflow["jobs"][project.job]
    kept = [step for step in job["steps"] if not any(name in step.get("uses", "") for name in project.without)]
    job["steps"] = [{"run": first_step}] * bool(first_step) + kept + [{"run": project.digest}] * bool(project.digest)
    job |= {"strategy": {"matrix": {"include": [project.matrix]}}} if project.matrix else {}
    job.pop("needs", None)
    return re.sub(r'"(true|false)"', r"\1", json.dumps(workflow | {"on": "push", "jobs": {project.job: job}}))


def build(repo: Repository, project: Project, commit: str, fault: list[str], first_step: str) -> Build:
    path = f".github/workflows/{project.workflow}"
    repo.take_tree(commit, path, narrowed(repo.git("show", f"{commit}:{path}"), project, first_step))
    for name, text in project.edits + [fault] * bool(fault):
        repo.write(name, ((repo.path / name).read_text() if (repo.path / name).exists() else "") + text)
    repo.commit()
    repo.node.settle()
    sent, job, attempt = repo.push()
    log = re.sub(COLOR, "", repo.node.text(f"/v1/attempts/{attempt['id']}/log"))
    # The last step is not the project's own.
    ours = attempt["steps"][-1] if project.digest else None
    digest_millis = ours["finished_at"] - ours["started_at"] if ours and ours.get("started_at") else 0
    (repo.node.directory / f"{job['id']}-{repo.path.parent.name}.log").write_text(log + json.dumps([job, attempt], indent=1))
    setup, cache = job.get("setup") or {}, job.get("build_cache")
    remarks = [setup.get("reuse"), setup.get("why"), repo.wait_for_snapshot(job), cache and json.dumps(cache)]
    compared = sorted(re.findall(f"{project.compare}|{CHECKSUM}", log, re.MULTILINE))
    seconds = (job["finished_at"] - sent - digest_millis) / 1000
    return Build(seconds, job["outcome"], compared, "; ".join(filter(None, remarks)))


def main() -> int:
    projects = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--directory", type=Path, required=True, help="for the node's files and the logs; it is emptied")
    parser.add_argument("--image", required=True)
    parser.add_argument("--clones", type=Path, required=True, help="has the project and its actions, as OWNER/NAME")
    parser.add_argument("--commits", type=int, default=10)
    parser.add_argument("--no-faults", action="store_true", help="plant no faults")
    parser.add_argument("--first-step", default="", help="a script to run first, such as one that loads a base image")
    parser.add_argument("project", choices=list(projects))
    args = parser.parse_args()
    project, clones = Project(**projects[args.project]), args.clones.resolve()
    commits = last_commits(clones / project.repository, args.commits)
    faults = [] if args.no_faults else project.faults
    times, wrong = [], 0
    with started(args.troupe.resolve(), args.directory.resolve(), args.image) as node:
        for owner in clones.iterdir():
            (node.directory / "git" / owner.name).symlink_to(owner)
        repos = without_and_with_reuse(node, clones / project.repository)
        for commit, fault in [(commit, []) for commit in commits] + [(commits[-1], fault) for fault in faults]:
            off, on = (build(repo, project, commit, fault, args.first_step) for repo in repos)
            is_right = (off.outcome, off.compared) == (on.outcome, on.compared)
            is_right &= off.outcome == "failed" if fault else bool(off.compared) or off.outcome == "failed"
            wrong += not is_right
            times += [] if fault else [(off.seconds, on.seconds, on.seconds / off.seconds)]
            result = f"{fault[0] if fault else commit[:8]} {off.outcome}, {off.seconds:.1f} s off, {on.seconds:.1f} s on"
            print(f"{result}; {on.remarks}", "" if is_right else f"WRONG {off} {on}", flush=True)
    print(f"first push {times[0][2]:.2f}; {wrong} wrong")
    if times[1:]:
        off_seconds, on_seconds, ratio = map(median, zip(*times[1:], strict=True))
        print(f"later pushes {off_seconds:.1f} s off, {on_seconds:.1f} s on, {ratio:.2f}")
    return min(wrong, 1)


if __name__ == "__main__":
    sys.exit(main())
