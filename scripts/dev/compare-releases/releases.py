"""The releases, and their binaries."""

import re
from pathlib import Path

from harness.processes import run

ROOT = Path(__file__).resolve().parents[3]
RELEASED = (ROOT / "tests/chaos/src/released.rs").read_text()
COMMITS = dict(re.findall(r'/// Release (\d+\.\d+)\..*\n.*"(\w{40})"', RELEASED))


def find_binary(name: str) -> Path:
    """`name` is a release, or the path of a binary."""
    if name not in COMMITS:
        return Path(name).resolve(strict=True)
    return Path(run(ROOT / "scripts/dev/released-binary.sh", COMMITS[name]))


def edition_of(release: str) -> str:
    """Releases 0.1 and 0.2 have one edition."""
    return "0.2" if release == "0.1" else release


def commit_of(binary: Path) -> str | None:
    """Returns None for a binary of the working tree. released-binary.sh names each folder after its commit."""
    return binary.parent.name if binary.parent.name in COMMITS.values() else None
