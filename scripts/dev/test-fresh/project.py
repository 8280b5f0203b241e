"""What a history builds: an application, and the packages that it installs.

The application needs the package `top`, which needs any release 1.x of `lib`. Only `lib` gets new releases.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from enum import StrEnum
from typing import ClassVar

from archives import Files
from lab import Lab
from registry import Registry

Step = dict[str, object]
Facts = dict[str, object]


class Event(StrEnum):
    MAIN = "push to main"
    BRANCH = "push to a branch"
    PULL = "pull request"
    FORK = "pull request of a fork"
    TAG = "tag"
    RERUN = "rerun"
    FRESH_RERUN = "fresh rerun"


class Guard(StrEnum):
    """What not every job may fetch."""

    NONE = "nothing private"
    ADDRESS = "private address"
    SUBMODULE = "private submodule"
    # Only main gets it.
    SECRET = "secret"


class Shortcut(StrEnum):
    SNAPSHOT = "snapshot"
    RESOLVED_SNAPSHOT = "snapshot of a floating install"
    DOWNLOADS = "downloads"
    COMPILERS = "compilers"
    LAYERS = "layers"
    IMAGES = "images"
    TOOLS = "tools"


@dataclass(frozen=True)
class Variant:
    style: str
    hook: str
    guard: Guard

    def is_locked(self) -> bool:
        return self.style == "locked"


@dataclass
class Release:
    version: str
    is_broken: bool = False
    is_withdrawn: bool = False

    def text(self) -> str:
        """Ends up in out/result. The job fails if that has the word `broken`."""
        return f"lib {self.version} {'broken' if self.is_broken else 'works'};"


class Project(ABC):
    # A seed chooses among these. An entry that is repeated is more likely.
    styles: ClassVar = ["locked", "floating"]
    hooks: ClassVar = ["no hook"]
    guards: ClassVar = [Guard.NONE, *Guard]
    events: ClassVar = [Event.MAIN, Event.MAIN, Event.BRANCH, *Event]
    # The stage of the Dockerfile that has the tool.
    stage: ClassVar = "few"
    # The shortcut that a job has taken if it has downloaded less than a fresh one.
    saves: ClassVar = Shortcut.DOWNLOADS
    # Some history of this tool must take each of these.
    shortcuts: ClassVar[list[Shortcut]] = []
    # What is compared, beside the folder `out`.
    installed: ClassVar[list[str]] = []

    def __init__(self, lab: Lab, owner: str, registry: Registry, variant: Variant) -> None:
        self.lab = lab
        self.owner = owner
        self.registry = registry
        self.variant = variant
        self.releases = [Release("1.0.0"), Release("1.1.0")]

    def newest(self) -> Release:
        return [release for release in self.releases if not release.is_withdrawn][-1]

    @abstractmethod
    def publish(self) -> None:
        """Makes the servers show `releases`."""

    @abstractmethod
    def files(self) -> Files:
        """Returns the tracked files, with `build.sh`, which writes out/result. Any pins name the newest release."""

    def lock_command(self) -> str:
        """Returns a script that writes the lock file of a locked variant anew."""
        return ""

    def install_steps(self) -> list[Step]:
        return []

    def variables(self, token: str) -> dict[str, str]:
        """Returns the variables of the job. `token` opens the registry, and is empty if that is public."""
        return {"INDEX_TOKEN": token} if token else {}

    def job_keys(self) -> dict[str, object]:
        return {}

    def listing_command(self) -> str:
        return f"python3 -B list_tree.py out {' '.join(self.installed)}"

    def known_facts(self) -> Facts:
        """Returns what each job must see. The comparison alone would miss what the node keeps for all repositories."""
        return {}

    def may_be_stale(self, event: Event, fact: str) -> bool:
        return False

    def action_repository(self) -> str | None:
        return None
