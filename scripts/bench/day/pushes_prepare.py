"""Makes the image, the commits and the actions that pushes.py serves."""

import hashlib
import json
import re
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import cache, partial
from pathlib import Path

import image
import yaml
from harness.processes import run
from prepare import WORKFLOWS, create_borrowing, git, publish_action
from workflows import parse

INSTALLER = Path(__file__).resolve().with_name("install-more-tools.sh")
IMAGE = "troupe/bench-pushes:" + hashlib.sha256(image.IMAGE.encode() + INSTALLER.read_bytes()).hexdigest()[:12]
LINE = re.compile(r"([\w.-]+/[\w.-]+)@([0-9a-f]{7,}) +(\S+) +(\S+)((?: +[\w-]+=\S+)*)")


@dataclass(frozen=True)
class Listed:
    repository: str
    newest: str
    workflow: str
    job: str
    member: dict[str, str | bool]


@dataclass(frozen=True)
class Prepared:
    repository: str
    # From the oldest.
    commits: list[str]

    @property
    def name(self) -> str:
        return self.repository.partition("/")[2]


class UsualStyle(yaml.SafeDumper):
    """Indents lists, because some projects lint their workflows."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, False)


def parse_line(line: str) -> Listed:
    found = LINE.fullmatch(line.strip())
    if not found:
        raise SystemExit(f"expected OWNER/NAME@COMMIT WORKFLOW JOB [KEY=VALUE]..., but got: {line}")
    pairs = [word.split("=", 1) for word in found[5].split()]
    member: dict[str, str | bool] = {key: value == "true" if value in ("true", "false") else value for key, value in pairs}
    return Listed(found[1], found[2], found[3], found[4], member)


def build_image(tools: Path) -> None:
    image.build_image(tools)
    python = image.install_from_conda(tools / "python3.12", "python=3.12", "pip", "--relocate-prefix", "/opt/tools/python3.12")
    given = {"install": INSTALLER, "python3.12": python, "uv": image.install_from_conda(tools / "uv", "uv", "--no-deps")}
    if not run("docker", "images", "--quiet", IMAGE):
        image.install_into(image.IMAGE, given, IMAGE, "ENV RUSTUP_DIST_SERVER=file:///opt/tools/rustup")


def publish(clones: Path, directory: Path, uses: str) -> str:
    """setup-uv would ask GitHub for the newest release, so it is told the image's.

    A default in action.yml would not do, because Troupe would then take the step as fixed.
    """
    published = publish_action(clones, directory, uses)
    name, _, tag = published.partition("@")
    if name == "astral-sh/setup-uv":
        files = directory / "unpacked" / published
        version = run("docker", "run", "--rm", "--network=none", IMAGE, "ls", "/opt/hostedtoolcache/uv")
        line = f'process.env.INPUT_VERSION ||= "{version}";\n'
        main = files / parse((files / "action.yml").read_text())["runs"]["main"]
        main.write_text(line + main.read_text().removeprefix(line))
        git(files, "commit", "--quiet", "--all", "--amend", "--no-edit")
        git(files, "tag", "--force", tag)
    return published


def cut_workflow(text: str, listed: Listed, publish_once: Callable[[str], str]) -> str:
    """Leaves one job with one member of its matrix, which every push starts."""
    workflow = parse(text)
    job = workflow["jobs"][listed.job]
    job.pop("needs", None)
    if listed.member:
        job["strategy"]["matrix"] = {key: [value] for key, value in listed.member.items()}
    for step in job["steps"]:
        # Neither Troupe nor act runs the published checkout.
        if not step.get("uses", "./").startswith(("./", "actions/checkout@")):
            step["uses"] = publish_once(step["uses"])
    cut = yaml.dump(workflow | {"on": "push", "jobs": {listed.job: job}}, Dumper=UsualStyle, sort_keys=False)
    return cut.replace("'on': push", "on: push", 1)


def copy_commits(folder: Path, originals: list[str], listed: Listed, publish_once: Callable[[str], str]) -> list[str]:
    path = f"{WORKFLOWS}/{listed.workflow}"
    commits: list[str] = []
    for original in originals:
        workflow = cut_workflow(git(folder, "show", f"{original}:{path}"), listed, publish_once)
        git(folder, "read-tree", original)
        git(folder, "rm", "-rqf", "--cached", WORKFLOWS)
        blob = git(folder, "hash-object", "-w", "--stdin", given=workflow)
        git(folder, "update-index", "--add", "--cacheinfo", f"100644,{blob},{path}")
        parents = ["-p", commits[-1]] if commits else []
        commits.append(git(folder, "commit-tree", *parents, "-m", f"from {original}", git(folder, "write-tree")))
    return commits


def prepare(directory: Path, clones: Path, listing: str, count: int) -> None:
    projects = [parse_line(line) for line in listing.splitlines() if line.strip()]
    build_image(directory / "tools")
    publish_once = cache(partial(publish, clones, directory))
    prepared = []
    for listed in projects:
        clone, folder = clones / listed.repository, directory / "projects" / listed.repository
        create_borrowing(folder, clone)
        originals = git(clone, "rev-list", "--first-parent", "--reverse", f"-{count}", listed.newest).split()
        prepared.append(Prepared(listed.repository, copy_commits(folder, originals, listed, publish_once)))
        print(listed.repository, *(original[:10] for original in originals), flush=True)
    (directory / "pushes.json").write_text(json.dumps([asdict(one) for one in prepared], indent=1))


def load_prepared(directory: Path) -> list[Prepared]:
    if not (directory / "pushes.json").exists():
        raise SystemExit(f"{directory} has no projects; run `prepare` first")
    return [Prepared(**one) for one in json.loads((directory / "pushes.json").read_text())]
