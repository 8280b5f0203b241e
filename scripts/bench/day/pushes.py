"""Pushes consecutive commits of real projects to builds of Troupe and to act, and compares the waits after the first.

docs/internals/time-to-verdict.md has the method. Exits with 1 if a commit's outcome differs between the sides.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from day import Contender, parse_contender, positive
from harness.bench import GIT_URL, PORT, BenchNode, BenchRepository, settle, started
from on_troupe import action_settings, wait_for_runs
from prepare import git
from pushes_prepare import IMAGE, Prepared, load_prepared, prepare
from workflows import LABEL

PORTS_OF_A_NODE = 4
ARTIFACT_PORT = PORT - 1


@dataclass(frozen=True)
class Push:
    seconds: float
    outcome: str
    reuse: str = ""


class TroupeSide:
    def __init__(self, node: BenchNode, contender: Contender, project: Prepared, directory: Path) -> None:
        self.name = contender.name
        self.node = node
        for owner in (directory / "git").glob("*"):
            (node.forge.folder / owner.name).symlink_to(owner)
        self.repo = BenchRepository(node, f"bench/{project.name}", contender.reuses)
        self.repo.borrow_commits(directory / "projects" / project.repository)

    def push(self, number: int, commit: str) -> Push:
        self.repo.git("update-ref", "refs/heads/main", commit)
        sent, delivery = self.repo.send_push()
        finished = self.node.finished(self.repo.runs_of(delivery)[0])
        if not finished.get("jobs"):
            raise SystemExit(f"the workflow of {self.repo.name} cannot run on {self.name}: {finished['error']}")
        wait_for_runs(self.node)
        self.save_log(finished["id"], f"{number}.log")
        job = next(job for job in finished["jobs"] if job["form"] == "job")
        return Push((finished["finished_at"] - sent) / 1000, finished["outcome"], self.describe_reuse(number, job))

    def save_log(self, run_id: str, name: str) -> None:
        texts = [self.node.try_cli(words, run_id).stdout for words in ["run show --steps", "logs"]]
        (self.node.directory / name).write_text("\n".join(texts))

    def describe_reuse(self, number: int, job: Any) -> str:
        setup = job.get("setup") or {}
        parts = [setup.get("why") or ""]
        if setup.get("reuse") == "hit":
            parts.append(f"a snapshot of {setup['steps']} steps")
        elif setup.get("builder"):
            parts.append(f"hidden run: {self.repo.wait_for_snapshot(job) or 'stored a snapshot'}")
            self.save_log(setup["builder"], f"{number}-hidden.log")
        if hits := (job.get("build_cache") or {}).get("hits"):
            parts.append(f"{hits} objects of the build cache")
        return "; ".join(filter(None, parts))


class ActSide:
    """Has its servers for caches and artifacts. It fetches neither commits nor actions."""

    name = "act"

    def __init__(self, program: Path, project: Prepared, directory: Path, folder: Path) -> None:
        self.folder = folder
        self.checkout = folder / project.name
        shutil.rmtree(folder, ignore_errors=True)
        self.source = directory / "projects" / project.repository
        self.checkout.mkdir(parents=True)
        git(self.checkout, "init", "-q")
        git(self.checkout, "config", "remote.origin.url", f"{GIT_URL}/bench/{project.name}")
        git(self.checkout, "symbolic-ref", "HEAD", "refs/heads/main")
        unpacked = directory / "unpacked"
        self.command = [str(program), "push", "--rm", "--pull=false", f"--platform={LABEL}={IMAGE}", "--defaultbranch=main"]
        self.command += ["--container-daemon-socket=-", "--secret=GITHUB_TOKEN=", "--use-gitignore=false"]
        for server in ["cache", "artifact"]:
            self.command += [f"--{server}-server-addr=127.0.0.1", f"--{server}-server-path={folder}/{server}s"]
        self.command.append(f"--artifact-server-port={ARTIFACT_PORT}")
        self.command += [f"--local-repository={action.relative_to(unpacked)}={action}" for action in unpacked.glob("*/*")]

    def push(self, number: int, commit: str) -> Push:
        # act copies .git into the container, where borrowed objects would be missing.
        git(self.checkout, "fetch", "-q", "--depth=1", self.source.as_uri(), commit)
        git(self.checkout, "reset", "-q", "--hard", commit)
        shutil.rmtree(self.folder / "artifacts", ignore_errors=True)
        variables = os.environ | {"ACT_DISABLE_VERSION_CHECK": "1", "HOME": str(self.folder), "XDG_CACHE_HOME": str(self.folder)}
        log = self.folder / f"{number}.log"
        began = time.monotonic()
        with log.open("w") as output:
            done = subprocess.run(self.command, cwd=self.checkout, env=variables, stdout=output, stderr=output, check=False)
        seconds = time.monotonic() - began
        reuse = "a cache" if "Cache restored successfully" in log.read_text(errors="replace") else ""
        return Push(seconds, "failed" if done.returncode else "succeeded", reuse)

    def remove_files(self) -> None:
        """act fills its volume from the first image that it runs, and would then hide the tools of any other."""
        subprocess.run(["docker", "volume", "rm", "--force", "act-toolcache"], check=True, stdout=subprocess.DEVNULL)
        shutil.rmtree(self.folder / "caches", ignore_errors=True)


@contextmanager
def new_sides(directory: Path, project: Prepared, args: argparse.Namespace) -> Iterator[list[TroupeSide | ActSide]]:
    logs = directory / "logs" / project.name
    sides: list[TroupeSide | ActSide] = []
    with ExitStack() as stack:
        for index, one in enumerate(args.sides):
            port = PORT + index * PORTS_OF_A_NODE
            node = started(one.binary, logs / one.name, IMAGE, action_settings(directory), uses_init=True, port=port)
            sides.append(TroupeSide(stack.enter_context(node), one, project, directory))
        if args.act:
            act = ActSide(args.act.resolve(), project, directory, logs / ActSide.name)
            act.remove_files()
            stack.callback(act.remove_files)
            sides.append(act)
        yield sides


def measure(directory: Path, project: Prepared, args: argparse.Namespace) -> dict[str, list[Push]]:
    with new_sides(directory, project, args) as sides:
        pushes: dict[str, list[Push]] = {side.name: [] for side in sides}
        for index, commit in enumerate(project.commits[: args.pushes]):
            first = index % len(sides)
            for side in sides[first:] + sides[:first]:
                if not args.busy:
                    settle()
                push = side.push(index + 1, commit)
                pushes[side.name].append(push)
                print(f"{project.name} {index + 1} {side.name:6} {push.seconds:6.1f} s {push.outcome:9} {push.reuse}", flush=True)
    return pushes


def report(results: dict[str, dict[str, list[Push]]]) -> bool:
    """A ratio is the median of the first side's wait over another's, for the same commit. Returns whether all agree."""
    first, *others = names = list(next(iter(results.values())))
    ratios: dict[str, list[float]] = {name: [] for name in others}
    agree = True
    print(f"\n{'later pushes':20}", *(f"{name:>9}" for name in names), *(f"{'/ ' + name:>9}" for name in others))
    for project, pushes in results.items():
        waits = {name: [push.seconds for push in pushes[name][1:]] for name in names}
        for name in others:
            ratios[name].append(median(ours / theirs for ours, theirs in zip(waits[first], waits[name], strict=True)))
        outcomes = [{push.outcome for push in of_commit} for of_commit in zip(*pushes.values(), strict=True)]
        differs = any(len(one) > 1 for one in outcomes)
        agree &= not differs
        failures = outcomes.count({"failed"})
        remark = "OUTCOMES DIFFER" if differs else f"{failures} commits fail on every side" if failures else ""
        cells = [f"{median(waits[name]):7.1f} s" for name in names] + [f"{ratios[name][-1]:9.2f}" for name in others]
        print(f"{project:20}", *cells, remark)
    print(f"{'median':20}", *[" " * 9] * len(names), *(f"{median(ratios[name]):9.2f}" for name in others))
    return agree


def run_projects(directory: Path, args: argparse.Namespace) -> bool:
    projects = load_prepared(directory)
    if missing := set(args.only or []) - {project.name for project in projects}:
        raise SystemExit(f"no project is prepared with the name {', '.join(missing)}")
    names = [one.name for one in args.sides] + [ActSide.name]
    if len(set(names)) < len(names):
        raise SystemExit(f"expected a name of its own for each side, other than {ActSide.name}")
    projects = [project for project in projects if not args.only or project.name in args.only]
    if any(len(project.commits[: args.pushes]) < 2 for project in projects):
        raise SystemExit("expected at least 2 pushes")
    results = {}
    for project in projects:
        pushes = results[project.name] = measure(directory, project, args)
        (directory / "logs" / project.name / "pushes.json").write_text(json.dumps(pushes, default=asdict, indent=1))
    return report(results)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="for the prepared files and the logs")
    commands = parser.add_subparsers(dest="command", required=True)
    command = commands.add_parser("prepare", help="build the image, and copy the commits and their actions")
    command.add_argument("--clones", type=Path, required=True, help="has the projects and their actions, as OWNER/NAME")
    command.add_argument("--pushes", type=positive, default=5, help="the last commits of each project (default: %(default)s)")
    command.add_argument("list", type=argparse.FileType(), help="lines of OWNER/NAME@COMMIT WORKFLOW JOB [KEY=VALUE]...")
    command = commands.add_parser("run", help="push each commit to every side; the ratios are those of the first side")
    command.add_argument("sides", type=parse_contender, nargs="+", metavar="NAME=BINARY[,reuse=on|off]")
    command.add_argument("--act", type=Path, help="its binary; the Docker volume act-toolcache is removed")
    command.add_argument("--only", action="append", metavar="NAME", help="a project; can be repeated")
    command.add_argument("--pushes", type=positive, help="only each project's first ones")
    command.add_argument("--busy", action="store_true", help="do not wait for an idle machine")
    return parser.parse_args()


def main() -> int:
    args = parse_arguments()
    directory = args.directory.resolve()
    # So that the nodes and their containers end too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if args.command == "prepare":
        prepare(directory, args.clones.resolve(), args.list.read(), args.pushes)
        return 0
    return 0 if run_projects(directory, args) else 1


if __name__ == "__main__":
    sys.exit(main())
