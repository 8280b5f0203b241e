"""Measures what it costs a job to fetch and keep 650 MiB of Docker layers, after one source file has changed.

The cost is the time from the webhook to the verdict, without the build itself, and without the time of a job whose engine
has no layers. Run nothing else meanwhile.
"""

import argparse
import re
import shutil
import sys
import time
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from harness.bench import BenchRepository, settle, started

BRANCH = "refs/heads/topic"
WORKFLOW = """on: push
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: docker version
      - run: began=$(date +%s%3N); BUILD; echo "the build took $(($(date +%s%3N) - began)) ms"
"""
# Each of four layers has 5,000 files, which compress to about a third.
LAYER = "RUN mkdir /{0} && for n in $(seq 5000); do xxd -p -c 1 -l 11360 /dev/urandom >/{0}/$n; done\n"
DOCKERFILE = 'FROM scratch\nCOPY busybox /bin/\nRUN ["/bin/busybox", "--install", "/bin"]\n{}COPY source /\n'


class BranchRepository(BenchRepository):
    """Pushes to an unprotected branch, because `main` takes no layers."""

    def deliver_push(self, commit: str) -> str:
        self.git("update-ref", BRANCH, commit)
        return self.deliver("push", {"ref": BRANCH, "after": commit, "sender": {"login": "ann"}})


def time_push(repo: BenchRepository) -> float:
    """Returns the seconds that a push takes beyond its build."""
    repo.write("source", str(time.time()))
    repo.commit_all()
    settle()

    sent, job, _ = repo.push()
    millis = time.time() * 1000 - sent
    log = repo.node.cli(f"logs {job['id']}")
    build = re.search(r"the build took (\d+) ms", log)
    if job["outcome"] != "succeeded" or not build:
        raise SystemExit(log)

    print(*re.findall("Docker engine: .*layers.*", log), f"{millis:.0f} ms, {build[0]}", sep="; ", file=sys.stderr)
    return (millis - int(build[1])) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--troupe", type=Path, required=True, action="append", help="an optimized binary; repeat to compare")
    parser.add_argument("--directory", type=Path, required=True, help="on the file system of Docker's; it is emptied")
    parser.add_argument("--image", required=True, help="a runner image")
    parser.add_argument("--busybox", type=Path, default=Path("/bin/busybox"), help="linked statically")
    parser.add_argument("--turns", type=int, default=3)
    args = parser.parse_args()

    for binary in args.troupe:
        with started(binary.resolve(), args.directory.resolve(), args.image, {"node.slots": 1}) as node:
            medians = []
            for name, build in [("empty", "true"), ("layers", "docker build --quiet .")]:
                repo = BranchRepository(node, f"acme/{name}", reuses=False)
                repo.write(".github/workflows/ci.yml", WORKFLOW.replace("BUILD", build))
                repo.write("Dockerfile", DOCKERFILE.format("".join(LAYER.format(name) for name in "abcd")))
                shutil.copy(args.busybox, repo.folder / "busybox")

                time_push(repo)
                medians.append(median(time_push(repo) for _ in range(args.turns)))
        print(f"{binary}: {medians[1] - medians[0]:.2f} s for the layers, and {medians[0]:.2f} s for a job without any")


if __name__ == "__main__":
    main()
