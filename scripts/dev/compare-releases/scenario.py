"""The list of scenarios.

A scenario is a generator. Up to its first `yield`, it sets things up. The cluster is then restarted, perhaps with another
binary. The second `yield` gives the effects.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from harness.project import Project

Effects = Mapping[str, object]
Steps = Iterator[Effects | None]
Play = Callable[[Project], Steps]
EVERY_RELEASE = "0.1 0.2 0.3 0.4 0.5"


@dataclass(frozen=True)
class Correction:
    """An exception to the promise that a program keeps its effects. docs/operations/upgrade.md declares it."""

    # What the release did wrong.
    wrong_result: str
    # The effects that must differ today.
    effects: Effects
    # If true, a cluster that the release has set up keeps the old effects.
    is_only_for_new_clusters: bool = False


@dataclass(frozen=True)
class Scenario:
    play: Play
    releases: list[str]
    # The release itself must have these effects, so that two failures cannot pass for the same behaviour.
    promised: Effects
    correction: Correction | None
    # Why the old and the new behaviour cannot coexist. If there is a reason, the new cluster names the release's edition.
    needs_edition: str

    @property
    def name(self) -> str:
        return self.play.__name__


SCENARIOS: list[Scenario] = []


def documented(
    releases: str, correction: Correction | None = None, needs_edition: str = "", **promised: object
) -> Callable[[Play], Play]:
    def register(play: Play) -> Play:
        SCENARIOS.append(Scenario(play, releases.split(), promised, correction, needs_edition))
        return play

    return register
