"""Builds the last commits of a real project with and without reuse of set-ups, and compares the results.

The workflow file replaces the project's own. Its job must print a line that begins with `installed `, with a digest of
what the set-up has installed. Exits with 1 if an outcome or such a line differs.
"""

import argparse
import sys
from collections import Counter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import BenchRepository, started
from harness.processes import run


def build(repo: BenchRepository, commit: str, workflow: str) -> tuple[tuple[str, list[str]], str]:
    """Returns the job's outcome with what it has installed, and what became of its set-up."""
    repo.git("read-tree", "-u", "--reset", commit)
    repo.git("rm", "-rqf", "--ignore-unmatch", ".github/workflows")
    repo.write(".github/workflows/replay.yml", workflow)
    repo.commit_all()
    _, job, attempt = repo.push()
    log = repo.node.text(f"/v1/attempts/{attempt['id']}/log")
    installed = [line for line in log.splitlines() if line.startswith("installed ")]
    setup, refusal = job.get("setup", {}), repo.wait_for_snapshot(job)
    reuse = (setup.get("why") or setup.get("reuse", "")) + (f"; no snapshot: {refusal}" if refusal else "")
    return (job["outcome"], installed), reuse


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True)
    parser.add_argument("--directory", type=Path, required=True, help="for the node's files; it is emptied")
    parser.add_argument("--image", required=True)
    parser.add_argument("--commits", type=int, default=50)
    parser.add_argument("project", type=Path, help="a git repository")
    parser.add_argument("workflow", type=Path)
    args = parser.parse_args()
    commits = run("git", "rev-list", "--first-parent", "--reverse", f"-{args.commits}", "HEAD", cwd=args.project).split()
    outcomes, reuses, differences = Counter[str](), Counter[str](), 0
    with started(args.troupe.resolve(), args.directory.resolve(), args.image) as node:
        # Equal names give equal workspaces, whose path gets into programs.
        repos = [BenchRepository(node, "off/project", reuses=False), BenchRepository(node, "on/project", reuses=True)]
        for repo in repos:
            repo.borrow_commits(args.project)
        for commit in commits:
            (fresh, _), (reusing, reuse) = (build(repo, commit, args.workflow.read_text()) for repo in repos)
            is_same = fresh == reusing and (bool(fresh[1]) or fresh[0] != "succeeded")
            print(commit[:10], fresh[0], reuse, "" if is_same else f"DIFFERS: {fresh} {reusing}", flush=True)
            outcomes[fresh[0]] += 1
            reuses[reuse] += 1
            differences += not is_same
    print(f"{len(commits)} commits, {dict(outcomes)}, {differences} differ, {reuses['hit']} hits")
    return min(differences, 1)


if __name__ == "__main__":
    sys.exit(main())
