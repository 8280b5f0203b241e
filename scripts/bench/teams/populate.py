"""Connects a cluster to forge.py, enables its repositories and signs its people in.

Writes two tokens of people: `person-token` may also run ad hoc jobs, and `outsider-token` may not. The cluster's
admin token must be in TROUPE_TOKEN.
"""

import argparse
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

SIGN_INS_AT_ONCE = 8
TIMEOUT_SECONDS = 600


def find(pattern: str, page: str) -> str:
    found = re.search(pattern, page)
    if not found:
        raise SystemExit(f"cannot find {pattern} in the page: {page}")
    return found[1]


def cookies(headers: HTTPMessage) -> str:
    return "; ".join(line.partition(";")[0] for line in headers.get_all("Set-Cookie", []))


class Node:
    def __init__(self, url: str) -> None:
        self.address = urlsplit(url).netloc

    def send(self, method: str, path: str, headers: dict[str, str], body: str | None = None) -> tuple[HTTPMessage, str]:
        connection = HTTPConnection(self.address, timeout=TIMEOUT_SECONDS)
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()
        if response.status >= 400:
            raise SystemExit(f"{method} {path} failed with {response.status}: {text}")
        return response.headers, text

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": f"Bearer {os.environ['TROUPE_TOKEN']}", "Content-Type": "application/json"}
        return json.loads(self.send(method, path, headers, None if body is None else json.dumps(body))[1])

    def sign_in(self, person: int) -> str:
        """Does what a browser would, and returns its cookies."""
        begun, _ = self.send("GET", "/login/forge?moved=true", {})
        query = urlencode({"code": f"person-{person}", "state": parse_qs(urlsplit(begun["Location"]).query)["state"][0]})
        return cookies(self.send("GET", f"/login/forge/callback?{query}", {"Cookie": cookies(begun)})[0])

    def create_token(self, cookie: str) -> str:
        headers = {"Cookie": cookie, "Content-Type": "application/x-www-form-urlencoded"}
        _, form = self.send("GET", "/account/tokens/new", headers)
        hidden = {name: find(f'name="{name}" value="([^"]*)"', form) for name in ("csrf", "key")}
        fields = urlencode({"name": "bench", "right": "submit", "days": 7, **hidden})
        return find('<pre id="secret">([^<]*)', self.send("POST", "/account/tokens/new", headers, fields)[1])

    def count_people(self) -> int:
        page = self.call("GET", "/v1/people?limit=500")
        count = len(page["items"])
        while page["next"]:
            page = self.call("GET", f"/v1/people?limit=500&cursor={page['next']}")
            count += len(page["items"])
        return count


def enable_repos(node: Node, forge: str, count: int) -> None:
    credentials = {"token": "bot-0", "client_id": "bench", "client_secret": "a-secret"}
    settings = {"kind": "gitea", "url": forge, "groups": ["acme"], "enable_all": ["acme"], **credentials}
    node.call("PUT", "/v1/connections/forge", settings)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not any(connection["repos"] == count for connection in node.call("GET", "/v1/connections")["items"]):
        if time.monotonic() > deadline:
            raise SystemExit(f"timed out waiting for the repositories: {node.call('GET', '/v1/connections')}")
        time.sleep(0.2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", required=True)
    parser.add_argument("--forge", required=True)
    parser.add_argument("--people", type=int, required=True)
    parser.add_argument("--repos", type=int, required=True)
    parser.add_argument("--tokens", type=Path, required=True, help="the directory for the tokens")
    arguments = parser.parse_args()
    node = Node(arguments.node)

    start = time.monotonic()
    enable_repos(node, arguments.forge, arguments.repos)
    print(f"enabled {arguments.repos} repositories in {time.monotonic() - start:.0f} s")
    start = time.monotonic()
    with ThreadPoolExecutor(SIGN_INS_AT_ONCE) as pool:
        sessions = list(pool.map(node.sign_in, range(1, arguments.people + 1)))
    print(f"signed in {node.count_people()} people in {time.monotonic() - start:.0f} s")

    node.call("PUT", "/v1/roles/developer/group:acme%2Fteam-1", {"ad_hoc": True})
    for name, session in zip(("person-token", "outsider-token"), sessions, strict=False):
        (arguments.tokens / name).write_text(node.create_token(session))


if __name__ == "__main__":
    main()
