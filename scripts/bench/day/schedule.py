"""The events of a workload, and when they arrive in the compressed day."""

import json
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Literal

# Commits that are closer together count as one push.
SHORTEST_PAUSE = 120
LONGEST_PAUSE = 3600
NIGHTLY_PART = 1 / 3

Kind = Literal["base", "first push", "later push", "fault", "merge", "nightly"]
PUSHES = ("first push", "later push", "fault")


@dataclass(frozen=True)
class Event:
    language: str
    kind: Kind
    # The pull request's number, or 0.
    number: int
    # The commit that is built, and the project's own commit that it is made from.
    commit: str = ""
    original: str = ""
    # When it really happened, in seconds since 1970.
    happened_at: int = 0

    @property
    def name(self) -> str:
        return f"{self.language} {self.kind}" + (f" {self.number}" if self.number else "")


@dataclass(frozen=True)
class Project:
    language: str
    repository: str
    branch: str
    nightly_files: list[str]
    base: Event
    events: list[Event]

    def with_first_pulls(self, count: int) -> "Project":
        """The pull request with the fault is the last one."""
        numbers = list(dict.fromkeys(event.number for event in self.events))[:count]
        return replace(self, events=[event for event in self.events if event.number in numbers])

    def with_last_pulls(self, count: int) -> "Project":
        """The last merge that is left out becomes the base."""
        numbers = list(dict.fromkeys(event.number for event in self.events))[-count:]
        earlier = [self.base, *(event for event in self.events if event.number not in numbers)]
        base = replace(earlier[-1], kind="base", number=0)
        return replace(self, base=base, events=[event for event in self.events if event.number in numbers])


def load_workload(directory: Path, name: str) -> list[Project]:
    path = directory / f"{name}.json"
    if not path.exists():
        raise SystemExit(f"{path} is missing; run `day.py prepare` first")
    return [
        Project(**one | {"base": Event(**one["base"]), "events": [Event(**event) for event in one["events"]]})
        for one in json.loads(path.read_text())
    ]


def compress(times: list[int]) -> list[float]:
    """Returns each time as a part of the day. The order stays, and so do the proportions of pauses below an hour.

    The first event keeps its place in its hour, so that the projects do not arrive in step.

    >>> compress([1800, 5400])
    [0.25, 0.75]
    >>> compress([1800, 999_999])
    [0.25, 0.75]
    >>> compress([0, 1, 281])
    [0.0, 0.03, 0.1]

    A pull request that began before the previous one was merged still comes after that merge.

    >>> compress([3600, 2400])
    [0.0, 0.25]
    """
    pauses = [min(max(abs(later - earlier), SHORTEST_PAUSE), LONGEST_PAUSE) for earlier, later in pairwise(times)]
    return [at / (sum(pauses) + LONGEST_PAUSE) for at in accumulate(pauses, initial=times[0] % LONGEST_PAUSE)]


def arrivals(projects: list[Project], seconds: float) -> list[tuple[float, Event]]:
    """Returns the webhooks of all projects in order, each with its second of the day."""
    timed = []
    for project in projects:
        parts = compress([event.happened_at for event in project.events])
        timed += [(part * seconds, event) for part, event in zip(parts, project.events, strict=True)]
    return sorted(timed, key=lambda arrival: arrival[0])
