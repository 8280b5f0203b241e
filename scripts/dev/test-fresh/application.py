"""The repository of a history: its workflow, its commits and their webhooks."""

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

from harness.processes import Failure
from harness.project import CHECKOUT, action
from harness.repository import Repository
from images import IMAGE
from plan import Change, Plan, Turn
from project import Event, Guard, Project

LISTER = Path(__file__).resolve().parents[1] / "test-setups/list_tree.py"
SUBMODULE = '[submodule "closed"]\n\tpath = closed\n\turl = ../closed\n'


class Webhook(NamedTuple):
    event: str
    body: dict[str, Any]


class Application(Repository):
    def __init__(self, plan: Plan, project: Project) -> None:
        super().__init__(project.lab, project.lab.forge, f"{project.owner}/app")
        self.plan = plan
        self.project = project

        self.write("README", "")
        self.write("list_tree.py", LISTER.read_text())
        self.write("input.txt", "first")
        self.write("optional.txt", "")
        self.write("stage.sh", self.staging_script())
        if plan.variant.guard == Guard.SUBMODULE:
            self.add_submodule()
        self.write_project()
        self.commit_all()

    def staging_script(self) -> str:
        """A fork cannot reach every registry, and the job's outcome must not depend on this script."""
        url = f"{self.project.registry.url}/effect/$GITHUB_RUN_ID"
        return f"curl -s {url} || wget -qO- {url} || true"

    def add_submodule(self) -> None:
        closed = Repository(self.node, self.forge, f"{self.project.owner}/closed")
        closed.write("source", "private")
        (self.folder / "closed").mkdir()
        self.git("update-index", "--add", "--cacheinfo", f"160000,{closed.commit_all()},closed")
        self.write(".gitmodules", SUBMODULE)

    def write_project(self) -> None:
        """Also pins the newest release, if the variant is locked."""
        for path, text in self.project.files().items():
            self.write(path, text)
        self.write(".github/workflows/ci.yml", json.dumps(self.workflow(), indent=1))
        if self.plan.variant.is_locked() and self.project.lock_command():
            self.lock()

    def lock(self) -> None:
        variables = [f"--env={name}={value}" for name, value in self.project.variables(self.project.registry.token).items()]
        options = ["--rm", "--network=host", "--user=0", f"--volume={self.folder}:/app", "--workdir=/app", *variables]
        words = ["docker", "run", *options, IMAGE, "sh", "-ec", self.project.lock_command()]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure(f"cannot lock the packages:\n{done.stdout}{done.stderr}")

    def workflow(self) -> dict[str, object]:
        project = self.project
        guard = self.plan.variant.guard
        # The set-up looks at the size of one tracked file, and copies from the submodule.
        preparations = ["mkdir out", "if [ -s optional.txt ]; then echo found >out/optional; fi"]
        if guard == Guard.SUBMODULE:
            preparations.append("cp closed/source out/")

        steps = [
            CHECKOUT | {"with": {"submodules": guard == Guard.SUBMODULE}},
            {"run": "\n".join(preparations)},
            *project.install_steps(),
            {"run": "sh -e build.sh"},
            {"run": f"{project.listing_command()} >listing\nmv listing out/\nsh stage.sh"},
            action("upload-artifact", name="out", path="out"),
            {"run": "! grep broken out/result"},
        ]
        variables = project.variables("${{ secrets.INDEX_TOKEN }}" if guard == Guard.SECRET else "")
        job = {"runs-on": "ubuntu-latest", "env": variables, "steps": steps, **project.job_keys()}
        return {"on": ["pull_request"] if self.plan.is_for_pulls_only else ["push", "pull_request"], "jobs": {"build": job}}

    def commit_turn(self, number: int, turn: Turn) -> Webhook:
        base = self.git("rev-parse", "main")
        branch = "main" if turn.event in (Event.MAIN, Event.TAG) else "topic" if turn.event == Event.BRANCH else f"pull-{number}"
        self.git("checkout", "--quiet", "-B", branch, base)
        self.edit(number, turn)
        commit = self.commit_all()
        self.git("checkout", "--quiet", "main")

        if turn.event in (Event.PULL, Event.FORK):
            return self.open_pull_request(number + 1, branch, turn.event == Event.FORK)
        ref = f"refs/tags/v{number}" if turn.event == Event.TAG else f"refs/heads/{branch}"
        self.git("update-ref", ref, commit)
        return Webhook("push", {"ref": ref, "before": base, "after": commit})

    def edit(self, number: int, turn: Turn) -> None:
        self.write("NOTES", str(number))
        if Change.LOCK in turn.changes:
            self.write_project()
        if Change.INPUT in turn.changes:
            # One at a time, so that a miss for one file does not hide that the other is overlooked.
            if self.plan.variant.hook == "no hook" and not (self.folder / "optional.txt").read_text():
                self.write("optional.txt", "filled")
            else:
                self.write("input.txt", f"turn {number}")
        if turn.event == Event.FORK and self.plan.variant.guard == Guard.SUBMODULE:
            # Otherwise the fork's checkout would fail, with or without a snapshot.
            self.write(".gitmodules", "")

    def open_pull_request(self, number: int, branch: str, is_from_fork: bool) -> Webhook:
        commit = self.git("rev-parse", branch)
        self.git("update-ref", f"refs/pull/{number}/head", commit)

        own = {"id": 1, "full_name": self.name}
        head = {"ref": branch, "sha": commit, "repo": {"id": 2, "full_name": "stranger/app"} if is_from_fork else own}
        base = {"ref": "main", "sha": self.git("rev-parse", "main"), "repo": own}
        request = {"number": number, "title": branch, "state": "open", "base": base, "head": head}
        return Webhook("pull_request", {"action": "opened", "number": number, "pull_request": request})
