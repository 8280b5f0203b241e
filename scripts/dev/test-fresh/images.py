"""Builds the image of the jobs on this machine's engine, because the comparison's own engine has no route out."""

import hashlib
import os
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from harness.processes import run

HERE = Path(__file__).resolve().parent
IMAGE = "troupe/test-fresh:local"
NODE_PACKAGES = ["npm@10", "pnpm@10"]


def save_image(stage: str) -> Path:
    """Returns an archive of this stage of the Dockerfile. The build cache keeps it."""
    run(HERE.parents[1] / "base-image.sh", "runner-small")
    base = run("docker", "images", "--quiet", "troupe/runner-small:local")
    definition = repr([base, NODE_PACKAGES, (HERE / "Dockerfile").read_text()])
    usual = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "troupe")
    cache = Path(os.environ.get("TROUPE_BUILD_CACHE", usual), "test-fresh", stage)
    archive = cache / f"{hashlib.sha256(definition.encode()).hexdigest()[:16]}.tar"
    if archive.exists():
        return archive

    shutil.rmtree(cache, ignore_errors=True)
    cache.mkdir(parents=True)
    with TemporaryDirectory(dir=cache) as context:
        build(stage, Path(context))
        run("docker", "save", "--output", f"{context}/image.tar", IMAGE)
        Path(context, "image.tar").rename(archive)
    run("docker", "rmi", IMAGE)
    return archive


def build(stage: str, context: Path) -> None:
    run("npm", "install", "--silent", "--global", "--ignore-scripts", "--prefix", context / "node", *NODE_PACKAGES)
    shutil.copy(HERE / "Dockerfile", context)

    # The package sources may be reachable from this machine's own network only.
    options = ["--network=host", *(f"--build-arg={kind}_proxy" for kind in ("http", "https", "no"))]
    classic = os.environ | {"DOCKER_BUILDKIT": "0"}
    run("docker", "build", "--quiet", "--force-rm", *options, "--target", stage, "--tag", IMAGE, context, env=classic)
