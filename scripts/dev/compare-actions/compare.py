#!/usr/bin/env python3
"""Runs each case of cases.py with the built-in actions and with the published ones, and compares the results.

Fails on a difference that the docs do not name. The jobs run as plain processes of this machine, so trust the source.
TROUPE_ACTIONS__NODE_URL or TROUPE_ACTIONS__NODE_DIRECTORY say where Node.js comes from, as for any node.
"""

import argparse
import json
import os
import re
import secrets
import socket
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cases import CASES, Case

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


def serve_git(root: Path) -> str:
    """Serves the repositories below `root` on loopback. Returns the URL."""

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            path, _, query = self.path.partition("?")
            cgi = {
                "GIT_PROJECT_ROOT": str(root),
                "GIT_HTTP_EXPORT_ALL": "1",
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
                "PATH_INFO": path,
                "QUERY_STRING": query,
                "REQUEST_METHOD": self.command,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
            }
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            done = subprocess.run(["git", "http-backend"], input=body, env=os.environ | cgi, capture_output=True, check=False)
            head, _, content = done.stdout.partition(b"\r\n\r\n")
            status = re.search(rb"Status: (\d+)", head)
            self.wfile.write(b"HTTP/1.0 %s -\r\n%s\r\n\r\n%s" % (status[1] if status else b"200", head, content))

        do_GET = do_POST = answer

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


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


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


def reports(binary: Path, folder: Path, forge: str, source: str, file: str) -> Reports:
    """Runs a workflow on a new node."""
    shell(f"'{binary}' ca init >/dev/null; '{binary}' ca issue node-1 >/dev/null", folder)
    (folder / "key").touch(0o600)
    (folder / "key").write_text(secrets.token_hex(32))
    address = free_address()
    (folder / "node.toml").write_text(f"""
        node.labels = ["compare"]
        runner.executor = "fake"
        secrets.key_file = "key"
        http.listen = "{address}"
        cluster.listen = "{free_address()}"
        metrics.listen = "{free_address()}"
        actions.source = "{source}"
        actions.sources.published = "{forge}"
        actions.prefer_javascript = {json.dumps(file == "published.yml")}
    """)

    def troupe(*args: str, check: bool = True) -> str:
        client = {"TROUPE_ADDR": f"http://{address}", "TROUPE_TOKEN": (folder / "data/admin-token").read_text().strip()}
        done = subprocess.run([binary, *args], env=os.environ | client, input="token", capture_output=True, text=True, check=False)
        if check and done.returncode:
            raise ChildProcessError(done.stderr)
        return done.stdout

    command = [str(binary), "node", "--config", "node.toml"]
    with (folder / "node.log").open("w") as log, subprocess.Popen(command, cwd=folder, stderr=log) as node:
        try:
            while True:
                try:
                    # This is refused until the node has a token, leads, and knows its own release.
                    troupe("repo", "add", "team/app", f"{forge}/team/app", "--secret", "compare-actions", "--build-merge", "true")
                    break
                except (FileNotFoundError, ChildProcessError):
                    if node.poll() is not None:
                        sys.exit((folder / "node.log").read_text())
                    time.sleep(0.2)
            troupe("secret", "set", "team/app", "GITHUB_TOKEN")
            troupe("dispatch", "team/app", file)
            while not json.loads(troupe("runs", "--json"))["items"]:
                time.sleep(0.2)
            said = troupe("run", "watch", "team/app#1", check=False)
            lines = troupe("logs", "team/app#1", check=False)
        finally:
            node.terminate()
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
    with tempfile.TemporaryDirectory() as temporary:
        top = Path(temporary)
        forge = serve_git(top / "git")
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
