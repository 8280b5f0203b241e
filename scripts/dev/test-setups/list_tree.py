"""Prints what a later step can see of each file below the given folders, as lines of JSON.

Without arguments, it lists the working directory, except the files that FILES names.
"""

import hashlib
import json
import os
import stat
import sys
from pathlib import Path

# A file of the repository. Tools such as make compare the times of other files with those of the checkout.
CHECKED_OUT = Path("README")
DAY_SECONDS = 24 * 3600


def age(seconds: float) -> str:
    checkout = CHECKED_OUT.stat().st_mtime
    if seconds < checkout - DAY_SECONDS:
        return str(int(seconds))
    return "before the checkout" if seconds < checkout else "not before the checkout"


def is_valid_bytecode(path: Path) -> bool:
    """Python compiles a module again unless the header of its bytecode has the time of its source."""
    source = path.parent.parent / (path.name.split(".")[0] + ".py")
    return int.from_bytes(path.read_bytes()[8:12], "little") == int(source.stat().st_mtime)


def describe(path: Path, first_names: dict[int, str]) -> dict[str, object]:
    facts = path.lstat()
    fields: dict[str, object] = {
        "mode": stat.filemode(facts.st_mode),
        "owner": [facts.st_uid, facts.st_gid],
        "attributes": sorted(os.listxattr(path, follow_symlinks=False)),
    }
    if path.is_symlink():
        fields["target"] = str(path.readlink())
    elif path.is_file():
        fields["same file as"] = first_names.setdefault(facts.st_ino, str(path))
        fields["content"] = hashlib.sha256(path.read_bytes()).hexdigest()[:16]
        if path.suffix == ".pyc":
            fields["is valid"] = is_valid_bytecode(path)
        # Modules keep the times that their bytecode names, and files outside the workspace those of the snapshot.
        if "site-packages" not in path.parts and not path.is_absolute():
            fields["time"] = age(facts.st_mtime)
    return fields


def find_paths(folders: list[str]) -> list[Path]:
    if folders:
        return [path for folder in folders for path in Path(folder).rglob("*")]
    checked_out = set(Path("FILES").read_text().split())
    return [path for path in Path().rglob("*") if path.parts[0] != ".git" and str(path) not in checked_out]


def main() -> None:
    first_names: dict[int, str] = {}
    for path in sorted(find_paths(sys.argv[1:])):
        print("entry", json.dumps([str(path), describe(path, first_names)]))


main()
