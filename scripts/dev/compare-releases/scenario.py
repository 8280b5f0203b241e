"""The list of scenarios.

A scenario is a generator. Up to its first `yield`, it sets things up with a release. The cluster is then restarted, with
that release or with the candidate. The second `yield` gives the effects.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from harness.project import Project

Effects = Mapping[str, object]
Steps = Iterator[Effects | None]
Play = Callable[[Project], Steps]
EVERY_RELEASE = "0.1 0.2 0.3 0.4 0.5"


@dataclass(frozen=True)
class Scenario:
    play: Play
    releases: list[str]
    # The release itself must have these effects, so that two failures cannot pass for the same behaviour.
    promised: Effects
    # The effects that must differ today. docs/operations/upgrade.md says why.
    today: Effects


SCENARIOS: list[Scenario] = []


def documented(releases: str, today: Effects | None = None, **promised: object) -> Callable[[Play], Play]:
    def register(play: Play) -> Play:
        SCENARIOS.append(Scenario(play, releases.split(), promised, today or {}))
        return play

    return register
