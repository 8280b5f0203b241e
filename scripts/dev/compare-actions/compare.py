#!/usr/bin/env python3
"""Runs each case of cases.py with the built-in actions and with the published ones, and compares the results.

Fails on a difference that the docs do not name. The jobs run as plain processes of this machine, so trust the source.
TROUPE_ACTIONS__NODE_URL or TROUPE_ACTIONS__NODE_DIRECTORY say where Node.js comes from, as for any node.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from cases import CASES, Case
from harness.forge import Forge
from harness.node import Node
from harness.processes import until

HERE = Path(__file__).resolve().parent
Reports = dict[str, dict[str, object]]

HISTORY = """
git init -q -b main; git config user.name test; git config user.email test@example.com; git config uploadpack.allowFilter true
commit() { git add -A; git commit -q -m "$1"; }
mkdir src docs; echo one >README; echo lib >src/lib.txt; echo doc >docs/a.md; ln -s README link
echo true >tool; chmod +x tool; commit one; git tag v1; git tag both
echo two >README; commit two; git tag -a v2 -m two; git branch both; git branch release/1
git checkout -q -b topic; git rm -q docs/a.md; echo topic >topic; commit topic; git update-ref refs/pull/1/head HEAD
git checkout -q main; echo three >README; commit three
"""


def shell(script: str, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["sh", "-ec", script], cwd=folder, check=True)


def workflow(cases: list[Case], forge: str) -> str:
    def job(case: Case) -> dict[str, object]:
        steps = [{"id": f"step{number}", **step} for number, step in enumerate(case.steps, 1)]
        env = {"CASE": case.name, "STEPS": "${{ toJSON(steps) }}"}
        report = {"if": "always()", "env": env, "run": f"'{sys.executable}' '{HERE}/report.py'"}
        return {"runs-on": "compare", "steps": [*steps, report]}

    # Otherwise the published actions would ask GitHub.
    env = {"GITHUB_API_URL": forge}
    jobs = {f"case{number}": job(case) for number, case in enumerate(cases)}
    return json.dumps({"on": "workflow_dispatch", "env": env, "jobs": jobs}, indent=1, ensure_ascii=False)


def reports(binary: Path, folder: Path, forge: str, source: str, file: str) -> Reports:
    """Runs a workflow on a new node."""
    with Node(binary, folder / "node") as node:
        node.variables = dict(os.environ)
        node.settings |= {
            "node.labels": ["compare"],
            "runner.executor": "fake",
            "actions.source": source,
            "actions.sources.published": forge,
            "actions.prefer_javascript": file == "published.yml",
        }
        node.create()
        node.callback(node.stop)

        node.cli(f"repo add team/app {forge}/team/app --secret compare-actions --build-merge true")
        node.cli("secret set team/app GITHUB_TOKEN", given="token")
        node.cli("dispatch team/app", file)
        until("the dispatch has a run", lambda: node.get("runs")["items"])
        said = node.try_cli("run watch team/app#1").stdout
        lines = node.try_cli("logs team/app#1").stdout

    found: Reports = {}
    for report in re.findall(r"REPORT (\{.*)", lines):
        found |= json.loads(report)
    if not found:
        sys.exit(f"{file} has no results:\n{said}{lines}")
    return found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("troupe", type=Path, help="the binary")
    parser.add_argument("source", help="URL of the server with the published actions, such as https://github.com")
    parser.add_argument("--only", default="", help="run the cases whose names match this regular expression")
    args = parser.parse_args()
    cases = [case for case in CASES if re.search(args.only, case.name)]
    docs = " ".join(" ".join(file.read_text().split()) for file in (HERE / "../../../docs/reference").glob("*.md"))
    # One command waits for all cases.
    os.environ.setdefault("TROUPE_WAIT_SECONDS", "3600")
    with tempfile.TemporaryDirectory() as temporary, Forge(Path(temporary, "git")) as server:
        top = Path(temporary)
        forge = server.url
        shell(HISTORY, top / "git/team/lib")
        shell(f"{HISTORY}\nmkdir -p .github/workflows", top / "git/team/app")
        # No setting turns the built-in checkout off, so the published one gets another owner.
        subprocess.run(["git", "clone", "-q", "--bare", f"{args.source}/actions/checkout", top / "git/published/checkout"], check=True)
        text = workflow(cases, forge)
        files = {"built-in.yml": text, "published.yml": text.replace("actions/checkout@", "published/checkout@")}
        for name, content in files.items():
            (top / "git/team/app/.github/workflows" / name).write_text(content)
        shell("git add -A; git commit -q -m cases", top / "git/team/app")
        built_in, published = (reports(args.troupe.resolve(), top / name, forge, args.source, name) for name in files)
    wrong = 0
    for case in cases:
        ours, theirs = built_in.get(case.name), published.get(case.name)
        if ours is None or theirs is None:
            problems = ["its job has no report"]
        else:
            facts = sorted(fact for fact in ours.keys() | theirs.keys() if ours.get(fact) != theirs.get(fact))
            problems = [f"{fact}: {ours.get(fact)}, published: {theirs.get(fact)}" for fact in facts]
            if case.documented:
                is_right = problems and case.documented in docs
                problems = [] if is_right else [f"it no longer differs, or the docs lack {case.documented!r}"]
        wrong += bool(problems)
        print(*(f"{case.name}: {problem}\n" for problem in problems), sep="", end="")
    named = sum(bool(case.documented) for case in cases)
    print(f"{len(cases)} cases, {named} with a difference that the docs name, {wrong} wrong")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
