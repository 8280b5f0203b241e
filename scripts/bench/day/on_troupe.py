"""Replays a workload on a new node, and collects what its forge has seen and what its jobs have done."""

import json
import math
import sched
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

from harness.bench import BenchNode, BenchRepository, machine_ticks, settle, started
from harness.forge import Report
from harness.node import Settings
from harness.processes import run, until
from image import IMAGE
from languages import LANGUAGES
from results import Build, Job, Side
from schedule import NIGHTLY_PART, PUSHES, Event, Project, arrivals
from webhooks import Branches

# The nightly workflows are enabled for this long before their minute, and after it.
NIGHTLY_MARGIN = 20


@dataclass(frozen=True)
class Options:
    directory: Path
    workload: str
    day_seconds: float | None
    waits_for_idle_machine: bool


def list_all(node: BenchNode, path: str) -> list[Any]:
    page = node.call(path)
    items = list(page["items"])
    while page["next"]:
        page = node.call(f"{path}?cursor={quote(page['next'])}")
        items += page["items"]
    return items


def wait_for_runs(node: BenchNode) -> None:
    def have_ended() -> bool:
        # The list of runs lacks those that the node starts by itself, such as for snapshots.
        if node.call("/v1/queue")["queued"] or list_all(node, "/v1/nodes")[0]["busy"]:
            return False
        is_expanded = all(delivery["state"] == "expanded" for delivery in list_all(node, "/v1/deliveries"))
        return is_expanded and all(one["outcome"] for one in list_all(node, "/v1/runs"))

    until("all runs have ended", have_ended, 1)


def status_changes(node: BenchNode, build: Build) -> list[Report]:
    """Returns the statuses of the build's commit that differ in their state from the one before."""
    states: dict[str, str] = {}
    changes = []
    for report in node.forge.reports.queue.copy():
        is_own = report.path.endswith(build.event.commit) and report.millis / 1000 >= build.sent_at
        if is_own and states.get(report.body["context"]) != report.body["state"]:
            states[report.body["context"]] = report.body["state"]
            changes.append(report)
    return changes


def add_status_times(node: BenchNode, build: Build, run_count: int) -> None:
    def are_final() -> bool:
        states = {report.body["context"]: report.body["state"] for report in status_changes(node, build)}
        return sum(name.count(" / ") == 1 and state != "pending" for name, state in states.items()) >= run_count

    until(f"the forge has the final statuses of {build.event.name}", are_final)
    changes = [report for report in status_changes(node, build) if report.body["state"] != "pending"]
    build.verdict_at = max(build.verdict_at, changes[-1].millis / 1000)
    red = [report for report in changes if report.body["state"] == "failure"]
    build.red_at = next((report.millis / 1000 for report in red), None)
    build.red_run_at = next((report.millis / 1000 for report in red if report.body["context"].count(" / ") < 2), None)


class Player:
    """Sends the events of one project."""

    def __init__(self, node: BenchNode, project: Project, commits: Path, reuses: bool | None) -> None:
        self.node = node
        self.project = project
        self.branches = Branches(project)
        self.builds: list[Build] = []
        self.repo = BenchRepository(node, project.repository, reuses)
        self.repo.borrow_commits(commits)
        self.repo.git("symbolic-ref", "HEAD", f"refs/heads/{project.branch}")
        self.repo.send_statuses()

    def send_base(self) -> None:
        """A workflow can be disabled only once the node knows it. That must happen before the next full minute."""

        def knows_workflows() -> bool:
            listed = self.node.text(f"/v1/repos/{self.repo.name_in_url}/workflows")
            return all(path in listed for path in self.project.nightly_files)

        until("the minute has enough time left", lambda: time.time() % 60 < 60 - NIGHTLY_MARGIN)
        minute = time.time() // 60
        self.send(self.project.base)
        until(f"the node knows the workflows of {self.repo.name}", knows_workflows, 0.2)
        self.switch_nightly(False)
        if time.time() // 60 != minute:
            raise SystemExit(f"the node took so long to read {self.repo.name} that its nightly run may have started")

    def switch_nightly(self, enabled: bool) -> None:
        for path in self.project.nightly_files:
            self.node.call(f"/v1/switches/{self.repo.name_in_url}", "PUT", {"workflow": path, "enabled": enabled})

    def send(self, event: Event) -> None:
        hooks = self.branches.push(event)
        for ref, commit in self.branches.refs.items():
            if commit == event.commit:
                self.repo.git("update-ref", ref, commit)
        self.builds.append(Build(event, time.time()))
        for name, body in hooks.items():
            self.repo.deliver(name, body)
        print(time.strftime("%X"), event.name, flush=True)

    def finished_runs(self) -> list[Any]:
        return [self.node.finished(one["id"]) for one in list_all(self.node, "/v1/runs") if one["repo"] == self.repo.name]

    def slot_seconds(self) -> float:
        return float(sum(row["machine_seconds"] for row in self.node.call(f"/v1/usage?repo={self.repo.name_in_url}")["items"]))

    def read_job(self, build: Build, of_run: Any, job: Any) -> Job:
        attempts = list_all(self.node, f"/v1/jobs/{job['id']}/attempts")
        log = self.node.text(f"/v1/attempts/{attempts[-1]['id']}/log") if attempts and attempts[-1]["log_bytes"] else ""
        name = f"{build.event.name} {job['id']}.log".replace(" ", "-")
        (self.node.directory / name).write_text(log + json.dumps([job, attempts], indent=1))
        return Job(
            workflow=of_run["path"],
            trigger=of_run["event"],
            key=job["key"].partition(" ")[0],
            outcome=job["outcome"],
            test_results=LANGUAGES[self.project.language].find_test_results(log),
            seconds=sum(attempt["finished_at"] - attempt["placed_at"] for attempt in attempts) / 1000,
            cpu_seconds=(job.get("used") or {}).get("processor_millis", 0) / 1000,
            remarks=json.dumps([job.get("setup"), job.get("build_cache")]),
        )

    def collect(self) -> list[Build]:
        by_commit = defaultdict(list)
        for one in self.finished_runs():
            if one.get("error"):
                raise SystemExit(f"{one['path']} of {self.repo.name} cannot run: {one['error']}")
            # The nightly event names no commit.
            by_commit["" if one["event"] == "schedule" else one["commit"]].append(one)
        for build in self.builds:
            runs = by_commit[build.event.commit]
            build.jobs = [self.read_job(build, one, job) for one in runs for job in one["jobs"] if job["form"] == "job"]
            build.verdict_at = max((one["finished_at"] / 1000 for one in runs), default=build.sent_at)
            if runs and build.event.kind in PUSHES:
                add_status_times(self.node, build, len(runs))
        return self.builds


def play_day(players: dict[str, Player], seconds: float) -> None:
    """Events arrive on time, however far the node is behind."""
    # A schedule is due at a full minute, so the day begins accordingly.
    nightly_at = math.ceil((time.time() + max(seconds * NIGHTLY_PART, NIGHTLY_MARGIN)) / 60) * 60
    begins_at = nightly_at - seconds * NIGHTLY_PART
    clock = sched.scheduler(time.time)
    for second, event in arrivals([player.project for player in players.values()], seconds):
        clock.enterabs(begins_at + second, 0, players[event.language].send, (event,))
    for language, player in players.items():
        player.builds.append(Build(Event(language, "nightly", 0), nightly_at))
        clock.enterabs(nightly_at - NIGHTLY_MARGIN, 0, player.switch_nightly, (True,))
        clock.enterabs(nightly_at + NIGHTLY_MARGIN, 0, player.switch_nightly, (False,))
    clock.run()


def describe(node: BenchNode) -> str:
    own = list_all(node, "/v1/nodes")[0]
    reuse = "on" if list_all(node, "/v1/repos")[0].get("reuse_setup") else "off"
    return f"{run(node.binary, '--version')}, {own['slots']} slots, {own['cpu_millis'] / 1000:g} CPUs, reuse {reuse}"


def action_settings(directory: Path) -> Settings:
    return {"actions.node_directory": str(directory / "tools"), "actions.node_url": ""}


def replay(binary: Path, reuses: bool | None, projects: list[Project], folder: Path, options: Options) -> Side:
    """`folder` is emptied, and keeps the logs of the node and its jobs."""
    with started(binary, folder, IMAGE, action_settings(options.directory), uses_init=True) as node:

        def come_to_rest() -> None:
            wait_for_runs(node)
            if options.waits_for_idle_machine:
                settle()

        (folder / "git/actions").symlink_to(options.directory / "git/actions")
        players = {one.language: Player(node, one, options.directory / "projects" / one.language, reuses) for one in projects}
        for player in players.values():
            player.send_base()
            if not options.day_seconds:
                come_to_rest()
        come_to_rest()
        of_bases = {language: player.slot_seconds() for language, player in players.items()}
        ticks = machine_ticks().working
        if options.day_seconds:
            play_day(players, options.day_seconds)
        else:
            for event in [event for project in projects for event in project.events]:
                players[event.language].send(event)
                come_to_rest()
        come_to_rest()
        cpu_seconds = (machine_ticks().working - ticks) / 100
        builds = [build for player in players.values() for build in player.collect()]
        of_day = {language: player.slot_seconds() - of_bases[language] for language, player in players.items()}
        return Side(describe(node), options.workload, options.day_seconds, builds, of_day, of_bases, cpu_seconds)
