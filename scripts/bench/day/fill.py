"""Fills a new node through a real Gitea, so that people can try the pages. It measures nothing."""

import signal
import traceback
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path
from subprocess import CalledProcessError

import gitea
from harness.bench import GIT_URL, started
from harness.processes import Failure
from image import IMAGE
from on_troupe import action_settings
from prepare import create_borrowing
from schedule import PUSHES, Event, Project
from shop_story import Shop
from team import Team


class Contributor:
    """Brings the events of one project to Gitea."""

    def __init__(self, team: Team, project: Project, directory: Path) -> None:
        self.project = project
        self.checkout = team.add_repository(project.repository.partition("/")[2], project.branch)
        # Gitea's number for each pull request of the project.
        self.numbers: dict[int, int] = {}
        create_borrowing(self.checkout.folder, directory / "projects" / project.language)

    def send(self, event: Event) -> None:
        if event.kind == "merge":
            self.checkout.merge(self.numbers[event.number])
            return
        is_new_pull = event.kind in PUSHES and event.number not in self.numbers
        if is_new_pull:
            self.checkout.start_branch(f"change-{event.number}")
        self.checkout.git("read-tree", "-u", "--reset", event.commit)
        for path in self.project.nightly_files:
            (self.checkout.folder / path).unlink(missing_ok=True)
        subject = self.checkout.git("log", "-1", "--format=%s", event.original)
        self.checkout.push(subject)
        if is_new_pull:
            self.numbers[event.number] = self.checkout.open_pull(subject)


def play_projects(team: Team, projects: list[Project], directory: Path) -> None:
    """Plays in rounds of one event for each project, so that no push cancels the runs of the last."""
    contributors = {project.language: Contributor(team, project, directory) for project in projects}
    for one_round in zip_longest(*([project.base, *project.events] for project in projects)):
        events = [event for event in one_round if event]
        for event in events:
            contributors[event.language].send(event)
        for event in events:
            team.wait_for_event(contributors[event.language].checkout, "pull_request" if event.kind in PUSHES else "push")
            print(f"built {event.name}", flush=True)


def play(team: Team, projects: list[Project], directory: Path) -> None:
    gitea.add_people()
    team.connect()
    print(f"Sign in at {team.node.url} as {' or '.join(gitea.PEOPLE)}, with the password {gitea.PASSWORD}.", flush=True)
    shop = Shop(team, team.add_repository("shop", "main"))
    shop.set_up()
    shop.play()
    print(f"filled {shop.checkout.name}", flush=True)
    play_projects(team, projects, directory)


def fill(binary: Path, projects: list[Project], directory: Path) -> bool:
    """Runs until it is interrupted. Returns whether the cluster was complete by then."""
    folder = directory / "filled"
    settings = action_settings(directory) | {"actions.node_musl_url": "", "github_app.api_url": GIT_URL}
    is_complete = False
    with (
        suppress(KeyboardInterrupt),
        started(binary, folder, IMAGE, settings, uses_init=True) as node,
        gitea.running(folder / "forge"),
    ):
        (folder / "git/actions").symlink_to(directory / "git/actions")
        try:
            play(Team(node), projects, directory)
            is_complete = True
        except (CalledProcessError, Failure, OSError, SystemExit):
            # The node keeps running, because its pages show what has gone wrong.
            traceback.print_exc()
        print(f"The cluster is {'full' if is_complete else 'incomplete'}. Press Ctrl-C to stop and delete it.", flush=True)
        signal.pause()
    return is_complete
