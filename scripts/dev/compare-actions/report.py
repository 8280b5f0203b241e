"""The last step of each case: prints its files, git's state, and the outputs and outcomes of its steps."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

# These differ in every run.
VOLATILE = {"artifact-id", "artifact-digest", "artifact-url"}
QUESTIONS = [
    "rev-parse HEAD",
    "rev-parse --symbolic-full-name HEAD",
    "rev-list --count HEAD",
    "tag",
    "branch --remotes --format=%(refname)",
    "status --porcelain",
]


def main() -> None:
    facts: dict[str, object] = {}
    for folder, folders, files in os.walk("."):
        if ".git" in folders:
            folders.remove(".git")
            for question in QUESTIONS:
                answer = subprocess.run(["git", *question.split()], cwd=folder, capture_output=True, text=True, check=False)
                facts[f"{folder}: git {question}"] = answer.stdout.split()
        for path in (Path(folder, name) for name in folders + files):
            if path.is_symlink():
                facts[str(path)] = f"link to {path.readlink()}"
            elif path.is_dir():
                facts[str(path)] = "folder"
            else:
                facts[str(path)] = [hashlib.sha256(path.read_bytes()).hexdigest()[:8], os.access(path, os.X_OK)]
    for id, step in json.loads(os.environ["STEPS"]).items():
        facts[f"{id}.outcome"] = step["outcome"]
        # An expression cannot tell an empty output from a missing one.
        for name, value in step["outputs"].items():
            if value and name not in VOLATILE:
                facts[f"{id}.outputs.{name}"] = value.replace(os.environ["GITHUB_WORKSPACE"], "WORKSPACE")
    print("REPORT", json.dumps({os.environ["CASE"]: facts}))


main()
