"""Turns a seed into the plan of a history. Pure."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random

from of_actions import Action
from of_apt import Apt
from of_compilers import Cargo, Gcc, Go
from of_docker import Container, Docker
from of_maven import Maven
from of_node import Npm, Pnpm
from of_python import Pip, Uv
from project import Event, Guard, Project, Variant

# Seeds take turns, so that a range of them has each tool equally often.
TOOLS: list[type[Project]] = [Npm, Pip, Apt, Docker, Pnpm, Uv, Cargo, Go, Maven, Gcc, Container, Action]
COMPARED_RUNS = 3


class Change(StrEnum):
    RELEASE = "release"
    BROKEN_RELEASE = "broken release"
    WITHDRAWAL = "withdrawal"
    NEW_SECRET = "new secret"
    LOCK = "new lock"
    INPUT = "changed input"


# A rerun has no new commit, so only these can precede it.
OUTSIDE_CHANGES = [Change.RELEASE, Change.RELEASE, Change.BROKEN_RELEASE, Change.WITHDRAWAL, Change.WITHDRAWAL]
RERUNS = (Event.RERUN, Event.FRESH_RERUN)


@dataclass(frozen=True)
class Turn:
    changes: list[Change]
    event: Event

    def __str__(self) -> str:
        return ", ".join([*self.changes, self.event])


@dataclass(frozen=True)
class Plan:
    seed: int
    tool: type[Project]
    variant: Variant
    # Such a workflow leaves main without shortcuts, which makes the node start warm-ups.
    is_for_pulls_only: bool
    # The first turn is not compared, since it finds nothing to reuse.
    turns: list[Turn]

    def __str__(self) -> str:
        return f"{self.tool.__name__.lower()}: {self.variant.style}, {self.variant.hook}, {self.variant.guard}"


def make_plan(seed: int) -> Plan:
    random = Random(seed)
    tool = TOOLS[seed % len(TOOLS)]
    variant = Variant(random.choice(tool.styles), random.choice(tool.hooks), random.choice(tool.guards))
    is_for_pulls_only = variant.guard != Guard.SECRET and random.random() < 0.15

    # A guard shows only in jobs that lack the right.
    outsiders = {Guard.NONE: [], Guard.SECRET: [Event.BRANCH] * 3}.get(variant.guard, [Event.FORK] * 5)
    events = [*tool.events, *outsiders]
    if is_for_pulls_only:
        events = [event for event in events if event in (Event.PULL, Event.FORK, *RERUNS)]

    first = Turn([], Event.PULL if is_for_pulls_only else Event.MAIN)
    turns = [make_turn(random, variant, random.choice(events)) for _ in range(COMPARED_RUNS)]
    return Plan(seed, tool, variant, is_for_pulls_only, [first, *turns])


def make_turn(random: Random, variant: Variant, event: Event) -> Turn:
    changes = [random.choice(OUTSIDE_CHANGES)] if random.random() < 0.6 else []
    if variant.guard == Guard.SECRET and random.random() < 0.25:
        changes.append(Change.NEW_SECRET)
    if event not in RERUNS:
        if variant.is_locked() and random.random() < 0.25:
            changes.append(Change.LOCK)
        if random.random() < 0.35:
            changes.append(Change.INPUT)
    return Turn(changes, event)
