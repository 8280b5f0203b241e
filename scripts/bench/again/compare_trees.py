"""Compares the trees of fresh and reused set-ups. scripts/dev/test-setups.sh prepares and calls it."""

import argparse
import json
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import BenchNode, BenchRepository, started
from harness.processes import run

WORKFLOW = """\
on: push
jobs:
  test:
    runs-on: linux
    x-troupe: { setup: install }
    steps:
      - uses: actions/checkout@v4
      - id: install
        run: INSTALL
      - run: python3 -B list_tree.py
      - run: TEST
"""
TARBALLS = {"lodash": "4.17.21", "prettier": "3.3.3", "semver": "7.6.3", "typescript": "5.6.3"}
NODE_FILES = {
    "package.json": json.dumps(
        {
            "private": True,
            "workspaces": ["lib"],
            "dependencies": {name: f"file:/srv/packages/{name}-{version}.tgz" for name, version in TARBALLS.items()},
        }
    ),
    "pnpm-workspace.yaml": "packages: [lib]\n",
    "lib/package.json": '{"name": "lib", "version": "1.0.0"}',
}
PYTHON_FILES = {
    "app/__init__.py": "",
    "pyproject.toml": """
        [project]
        name = "app"
        version = "1.0"
        requires-python = ">=3.11"
        dependencies = ["pytest", "click"]
        [build-system]
        requires = ["setuptools"]
        build-backend = "setuptools.build_meta"
        [tool.uv]
        no-index = true
        find-links = ["/srv/packages"]
    """,
}
NODE_TEST = "node_modules/.bin/semver 1.2.3"
PYTHON_TEST = ".venv/bin/pytest --version"
PIP = "python3 -m venv --without-pip .venv && python3 /opt/python/pip --python .venv install -e ."
# For each tool: its project, and the commands that lock, install and test it.
PROJECTS = {
    "npm": (NODE_FILES, "npm install --offline --package-lock-only", "npm ci --offline", NODE_TEST),
    "pnpm": (NODE_FILES, "pnpm install --offline --lockfile-only", "pnpm install --offline --frozen-lockfile", NODE_TEST),
    "yarn": (NODE_FILES, "yarn --offline && rm -r node_modules", "yarn --offline --frozen-lockfile", NODE_TEST),
    "pip": (PYTHON_FILES, "true", PIP, PYTHON_TEST),
    "uv": (PYTHON_FILES, "uv lock --offline", "uv sync --offline --frozen", PYTHON_TEST),
}
Tree = dict[tuple[str, str], Any]


def push(repo: BenchRepository, reuse: str) -> Tree:
    repo.commit_all()
    _, job, attempt = repo.push()
    log = repo.node.text(f"/v1/attempts/{attempt['id']}/log")
    why = repo.wait_for_snapshot(job) if job["outcome"] == "succeeded" else job["reason"]
    if why or job["setup"]["reuse"] != reuse:
        raise SystemExit(f"{repo.name}: {why or job['setup']}\n{log[-3000:]}")
    entries = [json.loads(line.removeprefix("entry ")) for line in log.splitlines() if line.startswith("entry ")]
    return {(path, field): value for path, fields in entries for field, value in fields.items()}


def compare(node: BenchNode, tool: str, image: str, lister: str) -> bool:
    files, lock, install, test = PROJECTS[tool]
    repo = BenchRepository(node, tool, reuses=False)
    workflow = WORKFLOW.replace("INSTALL", install).replace("TEST", test)
    for path, text in (files | {".github/workflows/ci.yml": workflow, "list_tree.py": lister, "README": ""}).items():
        repo.write(path, text)
    # The lock file of pnpm has paths relative to the workspace.
    workspace = f"/home/runner/work/{tool}/{tool}"
    in_image = ["docker", "run", "--rm", "--network=none", "--user=0", f"--volume={repo.folder}:{workspace}", f"--workdir={workspace}"]
    run(*in_image, image, "sh", "-ec", lock)
    repo.write("FILES", "FILES\n" + repo.git("ls-files", "--others"))
    first = push(repo, "off")
    repo.configure(reuse_setup=True)
    second = push(repo, "miss")
    reused = push(repo, "hit")
    # What differs between two fresh jobs, such as the time in a file, cannot be compared.
    stable = [key for key in first | second | reused if first.get(key) == second.get(key)]
    wrong = [key for key in stable if reused.get(key) != first.get(key)]
    for key in wrong[:20]:
        print(f"{tool}: {key[1]} of {key[0]}: {first.get(key)} when fresh, {reused.get(key)} when reused")
    paths = len({path for path, _ in reused})
    unstable = len(first | second | reused) - len(stable)
    print(f"{tool}: {paths} paths, {len(stable)} facts compared, {len(wrong)} differ; {unstable} differ between fresh jobs", flush=True)
    return paths > 0 and not wrong


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--image", required=True)
    parser.add_argument("tools", nargs="+", choices=PROJECTS)
    arguments = parser.parse_args()
    lister = (arguments.directory / "list_tree.py").read_text()
    with started(arguments.troupe, arguments.directory / "node", arguments.image) as node:
        results = [compare(node, tool, arguments.image, lister) for tool in arguments.tools]
    if not all(results):
        raise SystemExit("a reused set-up differs from a fresh one")


if __name__ == "__main__":
    main()
