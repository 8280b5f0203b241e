"""Gives act, with its cache server, the runs that a node has had. Its wait is the time of its processes."""

import json
import os
import shutil
import subprocess
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.bench import GIT_URL
from harness.processes import run
from image import IMAGE
from languages import LANGUAGES
from prepare import create_borrowing, git
from results import Build, Job, Side
from schedule import Event, load_workload
from webhooks import Branches
from workflows import LABEL, parse, render

OUTCOMES = {"success": "succeeded", "failure": "failed", "skipped": "skipped"}


@dataclass(frozen=True)
class Run:
    event: Event
    workflow: str
    trigger: str

    @property
    def name(self) -> str:
        return f"{self.event.name} {Path(self.workflow).stem} {self.trigger}".replace(" ", "-")


class Act:
    def __init__(self, program: Path, directory: Path, folder: Path) -> None:
        self.directory = directory
        self.folder = folder
        self.program = program

    def checkout(self, one: Run) -> Path:
        """The path is also the job's workspace, and caches may depend on it."""
        return self.folder / one.event.language

    def write_files(self, one: Run, payload: Any) -> None:
        checkout = self.checkout(one)
        create_borrowing(checkout, self.directory / "projects" / one.event.language)
        git(checkout, "config", "remote.origin.url", f"{GIT_URL}/{payload['repository']['full_name']}")
        git(checkout, "reset", "-q", "--hard", one.event.commit)
        # act names containers after their workflow, so two runs at once need two names.
        workflow = parse((checkout / one.workflow).read_text()) | {"name": one.name}
        (self.folder / f"{one.name}.yml").write_text(render(workflow))
        (self.folder / f"{one.name}.json").write_text(json.dumps(payload))

    def execute(self, one: Run) -> list[Job]:
        files = self.folder / one.name
        unpacked = self.directory / "unpacked"
        words = [one.trigger, "--json", "--rm", f"--workflows={files}.yml", f"--eventpath={files}.json"]
        words += ["--pull=false", f"--platform={LABEL}={IMAGE}", "--container-daemon-socket=-", "--secret=GITHUB_TOKEN="]
        words += ["--cache-server-addr=127.0.0.1", f"--cache-server-path={self.folder}/caches/{one.event.language}"]
        words += [f"--local-repository={action.relative_to(unpacked)}={action}" for action in unpacked.glob("*/*")]
        variables = os.environ | {"ACT_DISABLE_VERSION_CHECK": "1", "HOME": str(self.folder)}
        log = Path(f"{files}.log")
        with log.open("w") as output:
            subprocess.run(
                [self.program, *words], cwd=self.checkout(one), env=variables, stdout=output, stderr=output, check=False
            )
        jobs = read_jobs(one, log.read_text())
        if not jobs:
            raise SystemExit(f"act has finished no job; see {log}")
        return jobs


def read_jobs(one: Run, log: str) -> list[Job]:
    output: dict[str, str] = defaultdict(str)
    jobs = []
    for line in [json.loads(line) for line in log.splitlines() if line.startswith("{")]:
        if line.get("raw_output"):
            output[line["job"].strip()] += line["msg"]
        if "jobResult" in line:
            results = LANGUAGES[one.event.language].find_test_results(output[line["job"].strip()])
            jobs.append(Job(one.workflow, one.trigger, line["jobID"], OUTCOMES[line["jobResult"]], results))
    return jobs


def replay(program: Path, like: Side, directory: Path, folder: Path) -> Side:
    """`folder` is emptied, and keeps the logs."""
    if like.day_seconds:
        raise SystemExit("act has no queue, so it needs the result of a run with --one-by-one")
    shutil.rmtree(folder, ignore_errors=True)
    act = Act(program, directory, folder)
    branches = {project.language: Branches(project) for project in load_workload(directory, like.workload)}
    builds = []
    for model in like.builds:
        hooks = branches[model.event.language].push(model.event)
        runs = {Run(model.event, job.workflow, job.trigger) for job in model.jobs}
        for one in runs:
            act.write_files(one, hooks[one.trigger])
        print(time.strftime("%X"), model.event.name, flush=True)
        sent_at = time.time()
        with ThreadPoolExecutor() as pool:
            jobs = [job for of_run in pool.map(act.execute, runs) for job in of_run]
        builds.append(Build(model.event, sent_at, jobs, time.time()))
    return Side(run(act.program, "--version"), like.workload, None, builds)
