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


@dataclass(frozen=True)
class Scenario:
    play: Play
    # The release itself must have these effects, so that two failures cannot pass for the same behaviour.
    promised: Effects

    @property
    def name(self) -> str:
        return self.play.__name__


SCENARIOS: list[Scenario] = []


def documented(**promised: object) -> Callable[[Play], Play]:
    def register(play: Play) -> Play:
        SCENARIOS.append(Scenario(play, promised))
        return play

    return register
