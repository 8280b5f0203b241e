"""Runs programs, and waits for conditions."""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

Found = TypeVar("Found")


class Failure(Exception):
    """A step of a test or a benchmark has failed."""


def wait_seconds() -> int:
    """Returns the limit of each wait. A script with long waits sets the variable itself."""
    return int(os.environ.get("TROUPE_WAIT_SECONDS", "120"))


def until(what: str, find: Callable[[], Found | None], pause: float = 0.2) -> Found:
    """Calls `find` until its result is true, and returns that result."""
    deadline = time.monotonic() + wait_seconds()
    while not (found := find()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {what}")
        time.sleep(pause)
    return found


def run(*words: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
    return subprocess.check_output(words, cwd=cwd, env=env, stdin=subprocess.DEVNULL, text=True).strip()


def spawn(stack: ExitStack, words: Sequence[str | Path], home: Path, env: dict[str, str]) -> subprocess.Popen[bytes]:
    """Starts a server in `home`, with its log beside that folder. Leaving `stack` kills it."""
    with Path(f"{home}.log").open("ab") as log:
        process = subprocess.Popen(words, cwd=home, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process
