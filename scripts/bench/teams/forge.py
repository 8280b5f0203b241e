"""A mock of Gitea for scripts/bench/teams.sh, with one organisation and empty repositories.

Each team administers ten repositories. Anybody can sign in: the code `person-N` is also that person's access token,
and N decides the team.
"""

import argparse
import json
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

ORGANIZATION = {"id": 1, "name": "acme", "login": "acme"}
REPOS_PER_TEAM = 10

Answer = tuple[int, object]


class Forge(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, port: int, repos: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.repos = repos

    def repo(self, number: int) -> object:
        return {
            "id": number,
            "owner": ORGANIZATION,
            "full_name": f"acme/repo-{number}",
            "clone_url": f"http://127.0.0.1:{self.server_port}/acme/repo-{number}.git",
            "default_branch": "main",
            "private": True,
            "permissions": {"admin": True},
        }

    def get(self, path: str, person: int) -> Answer:
        team = person % (self.repos // REPOS_PER_TEAM)
        match path.removeprefix("/api/v1/").split("/"):
            case ["user"]:
                return 200, {"id": person, "login": f"person-{person}"}
            case ["user", "orgs"]:
                return 200, [ORGANIZATION]
            case ["user", "teams"]:
                return 200, [{"name": f"team-{team}", "organization": ORGANIZATION}]
            case ["user", "repos"]:
                return 200, [self.repo(team * REPOS_PER_TEAM + at + 1) for at in range(REPOS_PER_TEAM)]
            case ["orgs", "acme", "repos"]:
                return 200, [self.repo(at + 1) for at in range(self.repos)]
            case ["repositories", name] | ["repos", "acme", name]:
                return 200, self.repo(int(name.removeprefix("repo-")))
            case ["repos", "acme", _, "hooks" | "activities", *_]:
                return 200, []
        return 404, {"message": "not found"}


def post(path: str, body: str) -> Answer:
    if path.endswith("/hooks"):
        return 201, {"id": 1}
    code = parse_qs(body).get("code", [""])[0]
    if code.startswith("person-"):
        return 200, {"access_token": code, "token_type": "bearer"}
    return 400, {"error": "invalid_grant"}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Forge

    def handle(self) -> None:
        # The benchmark kills its nodes.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        person = self.headers.get("Authorization", "-0").rpartition("-")[2]
        self.answer(*self.server.get(urlsplit(self.path).path, int(person)))

    def do_POST(self) -> None:
        self.answer(*post(self.path, self.rfile.read(int(self.headers["Content-Length"])).decode()))

    def answer(self, status: int, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--repos", type=int, required=True)
    arguments = parser.parse_args()
    Forge(arguments.port, arguments.repos).serve_forever()
