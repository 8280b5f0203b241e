"""The people of Gitea as users of a node: they sign in, run commands, and wait for their runs."""

import html
import re
import subprocess
from typing import Any
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, build_opener

from gitea import (
    GITEA_URL,
    ORGANIZATION,
    PASSWORD,
    PEOPLE,
    Checkout,
    create_connection_token,
)
from harness.bench import BenchNode
from harness.processes import until
from on_troupe import list_all

CONNECTION = "gitea"


def sign_in(node: BenchNode, person: str) -> str:
    """Sends the forms that a browser would send, and returns a new token of the person."""
    browser = build_opener(HTTPCookieProcessor())

    def load(url: str, data: bytes | None = None) -> str:
        with browser.open(url, data) as answer:
            return str(answer.read().decode())

    def submit(page: str, url: str, **typed: str) -> str:
        hidden = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page)
        return load(url, urlencode({name: html.unescape(value) for name, value in hidden} | typed).encode())

    login = load(f"{node.url}/login/{CONNECTION}")
    consent = submit(login, f"{GITEA_URL}/user/login", user_name=person, password=PASSWORD)
    submit(consent, f"{GITEA_URL}/login/oauth/grant", granted="true")
    form = f"{node.url}/account/tokens/new"
    token = re.search(r'id="secret">([^<]+)', submit(load(form), form, name="laptop", right="admin", days="30"))
    if not token:
        raise SystemExit(f"cannot sign in as {person}: {form} shows no token")
    return token[1]


class Team:
    def __init__(self, node: BenchNode) -> None:
        self.node = node
        self.tokens = node.directory / "tokens"

    def connect(self) -> None:
        self.tokens.mkdir(mode=0o700)
        token = self.tokens / CONNECTION
        token.write_text(create_connection_token())
        forge = ["--kind=gitea", f"--url={GITEA_URL}", f"--token-file={token}", f"--group={ORGANIZATION}"]
        self.troupe(None, "connection", "add", CONNECTION, *forge)
        for person in PEOPLE:
            (self.tokens / person).write_text(sign_in(self.node, person))
        self.troupe(None, "role", "add", "administrator", "administrator")

    def troupe(self, person: str | None, *words: str, given: str = "") -> str:
        """None stands for the node's first token."""
        own = {"TROUPE_TOKEN": (self.tokens / person).read_text()} if person else {}
        variables = self.node.cli_variables() | own
        return subprocess.check_output([self.node.binary, *words], env=variables, input=given, text=True).strip()

    def add_repository(self, name: str, default_branch: str) -> Checkout:
        checkout = Checkout(self.node.directory / "checkouts" / name, default_branch)
        self.troupe("administrator", "repo", "enable", checkout.name)
        return checkout

    def wait_for_run(self, run_id: str) -> Any:
        """Returns the run once it has ended, or waits for an approval."""

        def rests() -> bool:
            run = self.node.call(f"/v1/runs/{run_id}")
            if run.get("error"):
                raise SystemExit(f"{run['path']} of {run['repo']} cannot run: {run['error']}")
            return bool(run["outcome"]) or any(job["state"] == "held" for job in run["jobs"])

        until(f"run {run_id} ends or waits for an approval", rests, 1)
        return self.node.call(f"/v1/runs/{run_id}")

    def wait_for_event(self, checkout: Checkout, event: str) -> dict[str, str]:
        """Waits for all runs of the current commit, once the event has arrived. Returns their ids by their names."""
        commit = checkout.head()

        def deliveries() -> list[Any]:
            return [one for one in list_all(self.node, "/v1/deliveries") if one["commit"] == commit]

        def is_expanded() -> bool:
            found = deliveries()
            return any(one["event"] == event for one in found) and all(one["state"] == "expanded" for one in found)

        until(f"the node has expanded the {event} of {commit} in {checkout.name}", is_expanded, 1)
        return {self.wait_for_run(run_id)["name"]: run_id for one in deliveries() for run_id in one["runs"]}
