"""Plays a plan. Each run is repeated in a new repository, where no job has left anything."""

import copy
import json
from collections import Counter
from dataclasses import dataclass, field
from itertools import count
from typing import Any
from urllib.parse import quote

from application import Application, Webhook
from harness.processes import Failure, until
from harness.repository import WEBHOOK_SECRET, Repository
from lab import Lab
from plan import RERUNS, Change, Plan, Turn
from project import Event, Facts, Guard, Release, Shortcut
from registry import Registry

POLL_SECONDS = 0.1


@dataclass(frozen=True)
class Result:
    run: str
    job: Any
    log: str
    facts: Facts
    downloads: int
    pulled_layers: int

    def has_built(self) -> bool:
        return "artifact out/result" in self.facts


@dataclass(frozen=True)
class Difference:
    kind: str
    where: str
    details: list[str]


@dataclass
class Report:
    plan: Plan
    differences: list[Difference] = field(default_factory=list)
    hits: Counter[Shortcut] = field(default_factory=Counter)
    # Those of the fresh runs.
    outcomes: Counter[str] = field(default_factory=Counter)


class History:
    def __init__(self, lab: Lab, plan: Plan, registry: Registry) -> None:
        self.lab = lab
        self.plan = plan
        self.registry = registry
        self.report = Report(plan)
        self.numbers = count(1)
        # What differs between two fresh runs, such as the time in a file.
        self.unstable: set[str] = set()
        # The ids of the runs that somebody has asked for.
        self.visible: set[str] = set()

        if plan.variant.guard == Guard.SECRET:
            registry.token = "token-0"
        self.project = plan.tool(lab, f"seed-{plan.seed}", registry, plan.variant)
        self.project.publish()
        self.repo = Application(plan, self.project)

    def play(self) -> Report:
        self.register(self.repo)
        first, *turns = self.plan.turns
        webhook = self.repo.commit_turn(0, first)
        result = self.observe(self.start(self.repo, webhook))
        if result.job["outcome"] != "succeeded":
            raise Failure(f"the first run should pass: {result.job['reason']}\n{result.log[-3000:]}")
        self.wait_for_hidden_runs(result)

        for number, turn in enumerate(turns, 1):
            self.change_world(number, turn)
            if turn.event not in RERUNS:
                webhook = self.repo.commit_turn(number, turn)
            result = self.run_with_shortcuts(turn, webhook, result)
            self.wait_for_hidden_runs(result)
            self.compare(number, turn, result, webhook)

        if hidden := set(self.registry.effects) - self.visible:
            self.report.differences.append(Difference("hidden effect", "a run that nobody has asked for", sorted(hidden)))
        self.remove(self.repo)
        return self.report

    def change_world(self, number: int, turn: Turn) -> None:
        releases = self.project.releases
        for change in turn.changes:
            if change in (Change.RELEASE, Change.BROKEN_RELEASE):
                releases.append(Release(f"1.{len(releases)}.0", is_broken=change == Change.BROKEN_RELEASE))
            elif change == Change.WITHDRAWAL and self.project.newest() is not releases[0]:
                self.project.newest().is_withdrawn = True
            elif change == Change.NEW_SECRET:
                self.registry.token = f"token-{number}"
                self.store_index_token(self.repo)
        self.project.publish()

    def register(self, repo: Repository, **more: object) -> None:
        settings = {"clone_url": repo.url, "webhook_secret": WEBHOOK_SECRET, "approve_forks": False, **more}
        if self.plan.variant.guard == Guard.SUBMODULE:
            settings |= {"token": "not-a-real-token", "submodules": [f"{self.project.owner}/closed"]}
        self.lab.call(api_path(repo), "PUT", settings)

        if self.registry.token:
            self.store_index_token(repo)
        if "DEPLOY_TOKEN" in self.project.variables(""):
            self.lab.text(f"{api_path(repo)}/secrets/DEPLOY_TOKEN", "PUT", {"value": "not-a-real-token"})

    def store_index_token(self, repo: Repository) -> None:
        secret = {"value": self.registry.token, "limits": {"refs": ["main"]}}
        self.lab.text(f"{api_path(repo)}/secrets/INDEX_TOKEN", "PUT", secret)

    def remove(self, repo: Repository) -> None:
        self.lab.text(api_path(repo), "DELETE")

    def reset_downloads(self) -> None:
        self.registry.downloads.clear()
        self.lab.images.downloads[self.project.owner] = 0

    def deliver(self, repo: Repository, webhook: Webhook) -> str:
        self.reset_downloads()
        about = {"repository": {"id": 1, "full_name": repo.name, "default_branch": "main"}, "sender": {"login": "ann"}}
        return repo.deliver(webhook.event, webhook.body | about)

    def start(self, repo: Repository, webhook: Webhook) -> str:
        return self.only_run(self.deliver(repo, webhook))

    def only_run(self, delivery: str) -> str:
        runs = self.repo.runs_of(delivery)
        if len(runs) != 1:
            raise Failure(f"the webhook should start one run: {self.lab.get(f'deliveries/{delivery}')}")
        return runs[0]

    def run_with_shortcuts(self, turn: Turn, webhook: Webhook, last: Result) -> Result:
        if turn.event in RERUNS:
            self.reset_downloads()
            query = "?setup=fresh" if turn.event == Event.FRESH_RERUN else ""
            return self.observe(self.lab.call(f"/v1/runs/{last.run}/rerun{query}", "POST")["id"])
        if turn.event == Event.TAG and (action := self.project.action_repository()):
            return self.observe(self.start_during_outage(action, webhook))
        return self.observe(self.start(self.repo, webhook))

    def start_during_outage(self, action: str, webhook: Webhook) -> str:
        """The action's server is down until the node has either started a run, or decided to try again."""

        def has_tried() -> bool:
            found = self.lab.get(f"deliveries/{delivery}")
            return bool(found["state"] == "expanded" or found.get("reason"))

        self.lab.forge.unavailable.add(action)
        delivery = self.deliver(self.repo, webhook)
        until("the node has tried the action's server", has_tried, POLL_SECONDS)
        self.lab.forge.unavailable.remove(action)
        return self.only_run(delivery)

    def run_fresh(self, webhook: Webhook) -> Result:
        # The last part of the name is in the workspace's path, so it stays.
        repo = copy.copy(self.repo)
        repo.name = f"{self.project.owner}-fresh-{next(self.numbers)}/app"
        self.register(repo, reuse_setup=False)
        result = self.observe(self.start(repo, webhook))
        self.remove(repo)
        return result

    def wait_for_run(self, run: str) -> Any:
        until(f"run {run} ends", lambda: self.lab.get(f"runs/{run}").get("outcome"), POLL_SECONDS)
        return self.lab.get(f"runs/{run}")

    def wait_for_hidden_runs(self, last: Result) -> None:
        if builder := (last.job.get("setup") or {}).get("builder"):
            self.wait_for_run(builder)
        for delivery in self.lab.get(f"deliveries?repo={quote(self.repo.name, safe='')}")["items"]:
            if delivery.get("warm_up"):
                for run in self.repo.runs_of(delivery["id"]):
                    self.wait_for_run(run)

    def observe(self, run: str) -> Result:
        finished = self.wait_for_run(run)
        if not finished.get("jobs"):
            raise Failure(f"the workflow cannot run: {finished['error']}")
        job = finished["jobs"][0]
        attempt = self.lab.get(f"jobs/{job['id']}/attempts")["items"][-1]
        log = self.lab.text(f"/v1/attempts/{attempt['id']}/log")
        self.visible.add(str(finished["github_run_id"]))

        facts: Facts = {"outcome": job["outcome"]}
        for artifact in attempt["artifacts"]:
            if artifact["path"] == "listing":
                facts |= parse_listing(self.lab.text(f"/v1/attempts/{attempt['id']}/artifacts/listing?name=out"))
            else:
                facts[f"artifact out/{artifact['path']}"] = artifact["sha256"]
        return Result(run, job, log, facts, self.registry.downloads.total(), self.lab.images.downloads[self.project.owner])

    def compare(self, number: int, turn: Turn, result: Result, webhook: Webhook) -> None:
        fresh = self.run_fresh(webhook)
        self.report.outcomes[fresh.job["outcome"]] += 1
        self.report.hits.update(self.find_hits(result, fresh))

        expected = fresh.facts | self.project.known_facts()
        wrong = {fact for fact in differing(expected, result.facts) if not self.project.may_be_stale(turn.event, fact)}
        if wrong - self.unstable:
            self.unstable |= differing(fresh.facts, self.run_fresh(webhook).facts)
        if "outcome" in self.unstable:
            raise Failure(f"two fresh runs of turn {number} end differently:\n{fresh.log[-3000:]}")
        wrong -= self.unstable
        if not wrong:
            return

        order = sorted(wrong, key=lambda fact: (fact != "outcome", fact))
        details = [f"{fact}: {result.facts.get(fact)}, but should be {expected.get(fact)}" for fact in order]
        self.report.differences.append(Difference(self.classify(result, fresh, wrong), f"turn {number} ({turn})", details))
        for name, log in {"shortcuts": result.log, "fresh": fresh.log}.items():
            (self.lab.folder / f"seed-{self.plan.seed}-turn-{number}-{name}.log").write_text(log)

    def classify(self, result: Result, fresh: Result, wrong: set[str]) -> str:
        is_refused = self.plan.variant.guard != Guard.NONE and not fresh.has_built()
        if is_refused and result.has_built():
            return "leak"
        if "outcome" in wrong:
            return "false green" if result.job["outcome"] == "succeeded" else "false red"
        return "wrong artifact" if any(fact.startswith("artifact ") for fact in wrong) else "wrong files"

    def find_hits(self, result: Result, fresh: Result) -> list[Shortcut]:
        hits = []
        has_saved_downloads = result.downloads < fresh.downloads and result.has_built()
        if (result.job.get("setup") or {}).get("reuse") == "hit":
            hits.append(Shortcut.SNAPSHOT if self.plan.variant.is_locked() else Shortcut.RESOLVED_SNAPSHOT)
        elif has_saved_downloads:
            hits.append(self.project.saves)

        if Shortcut.IMAGES in self.project.shortcuts and not result.pulled_layers and result.has_built():
            hits.append(Shortcut.IMAGES)

        # The kept downloads are one object of the build cache.
        objects = (result.job.get("build_cache") or {}).get("hits", 0) - (Shortcut.DOWNLOADS in hits)
        if Shortcut.COMPILERS in self.project.shortcuts and objects > 0:
            hits.append(Shortcut.COMPILERS)
        return hits


def api_path(repo: Repository) -> str:
    return f"/v1/repos/{quote(repo.name, safe='')}"


def parse_listing(listing: str) -> Facts:
    entries = [json.loads(line.removeprefix("entry ")) for line in listing.splitlines()]
    return {f"{name} of {path}": value for path, fields in entries for name, value in fields.items()}


def differing(first: Facts, second: Facts) -> set[str]:
    return {fact for fact in first | second if first.get(fact) != second.get(fact)}
