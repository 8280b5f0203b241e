"""Counts the jobs whose installs `troupe workflow plan` puts into their set-up. It runs no job, and needs PyYAML.

A job counts once, however large its matrix is, if a push or a pull request runs it on Linux and one of its scripts installs packages.
"""

import argparse
import json
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

# Not Troupe's own list, so that a command which Troupe does not know counts against it.
INSTALL = re.compile(
    r"\b(apt(-get)? .*install|(npm|pnpm|bun) (ci|i|install)\b|yarn( install| --[a-z]|\s*$)|pip[3x]? install|uv (sync|pip|tool install)"
    r"|(poetry|pdm|bundle|gem|brew) install|composer (install|update|require)|cargo (fetch|install)|go (install|mod download))",
    re.MULTILINE,
)
EVENTS = [
    {"event": "push", "ref": "refs/heads/main"},
    {"event": "push", "ref": "refs/heads/master"},
    {"event": "pull_request", "ref": "refs/pull/1/merge", "base_ref": "main", "payload": {"action": "opened"}},
    {"event": "pull_request", "ref": "refs/pull/1/merge", "base_ref": "master", "payload": {"action": "opened"}},
]


def installs(step: dict[str, Any], checkout: Path) -> bool:
    uses = step.get("uses", "")
    files = (checkout / uses).glob("action.y*ml") if uses.startswith("./") else []
    inner = [one for file in files for one in yaml.safe_load(file.read_text())["runs"].get("steps", [])]
    return bool(INSTALL.search(str(step.get("run", "")))) or any(installs(one, checkout) for one in inner)


def plan(troupe: str, file: Path) -> dict[str, dict[str, Any]]:
    """Returns the set-up of each job by its id, for the first of its variants that runs on Linux."""
    setups: dict[str, dict[str, Any]] = {}
    for event in EVENTS:
        command = [troupe, "--json", "workflow", "plan", str(file), "--event", "-"]
        done = subprocess.run(command, input=json.dumps(event), capture_output=True, text=True, check=False)
        for job in json.loads(done.stdout).get("jobs", []):
            if job["setup"] and "needs a machine" not in job["plan"]:
                setups.setdefault(re.split(r"[^\w-]", job["key"])[0], job["setup"])
    return setups


def judge(troupe: str, checkout: Path) -> Iterator[tuple[str, str, str]]:
    """Yields the name of each job that installs, how many of its installs are in the set-up, and Troupe's reason."""
    for file in sorted(checkout.glob(".github/workflows/*.y*ml")):
        jobs = yaml.safe_load(file.read_text()).get("jobs", {})
        for name, setup in plan(troupe, file).items():
            numbers = [number for number, step in enumerate(jobs[name].get("steps", []), 1) if installs(step, checkout)]
            if numbers:
                share = "all" if setup["steps"] >= numbers[-1] else "some" if setup["steps"] >= numbers[0] else "none"
                yield f"{checkout.name} {file.name} {name}", share, setup["why"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", required=True)
    parser.add_argument("checkouts", nargs="+", type=Path)
    arguments = parser.parse_args()
    rows = [row for checkout in arguments.checkouts for row in judge(arguments.troupe, checkout)]
    for name, share, why in rows:
        print(f"{share}\t{name}\t{why}")
    print(f"{len(rows)} jobs; installing steps in the set-up: {dict(Counter(share for _, share, _ in rows))}")


if __name__ == "__main__":
    main()
