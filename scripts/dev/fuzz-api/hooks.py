"""Adapts the requests of schemathesis for scripts/dev/fuzz-api.sh.

Generated ids name nothing and generated signatures are wrong, so most requests would end at the first check.
"""

import atexit
import hmac
import os
import re
import zlib
from collections import Counter, defaultdict
from typing import Any

import requests
import schemathesis


def api(method: str, path: str, body: object = None) -> Any:
    headers = {"Authorization": f"Bearer {os.environ['FUZZ_TOKEN']}"}
    response = requests.request(method, f"{os.environ['FUZZ_URL']}/v1/{path}", headers=headers, json=body, timeout=30)
    response.raise_for_status()
    return response.json()


(OWN_TOKEN,) = api("GET", "tokens")["items"]
SPARE_TOKEN = api("POST", "tokens", {"name": "spare", "right": "read"})
WAITING, FAILED = api("GET", "runs")["items"]
QUEUED = api("POST", "runs", {"script": "true"})

# Values for the names in paths.
REAL: dict[str, object] = {
    "commit": FAILED["commit"],
    "connection": "forge",
    "delivery": FAILED["delivery"],
    "environment": "production",
    "job": f"{FAILED['id']}.0",
    "member": "node-1",
    "name": "nightly",
    "node": "node-1",
    "number": 1,
    "path": "report.txt",
    "pool": "spare",
    "repo": "demo",
    "repos": "spare",
    "role": "viewer",
    "run": FAILED["id"],
    "secret": "KEY",
    "sha256": "0" * 64,
    "shell": FAILED["id"],
    "token": SPARE_TOKEN["id"],
    "variable": "TEAM",
    "who": "group:staff",
    "workflow": "ci.yml",
}
# These operations need an object in another state, or would destroy what the others need.
REAL_BY_OPERATION: dict[str, dict[str, object]] = {
    "approveJob": {"job": f"{WAITING['id']}.0"},
    "rejectJob": {"job": f"{WAITING['id']}.1"},
    "pauseRun": {"run": WAITING["id"]},
    "resumeRun": {"run": WAITING["id"]},
    "cancelRun": {"run": QUEUED["id"]},
    "deleteRun": {"run": QUEUED["id"]},
    "deleteLogs": {"run": QUEUED["id"]},
    "putRepo": {"repo": "spare"},
    "removeRepo": {"repo": "spare"},
}
# With many generated fields, one is nearly always invalid. These bodies get only one.
VALID_BODIES: dict[str, dict[str, object]] = {
    "dispatch": {"workflow": FAILED["path"]},
    "planJob": {"script": "true"},
    "putNotificationRule": {"url": f"{os.environ['FUZZ_URL']}/healthz"},
    "putRepo": {"clone_url": os.environ["FUZZ_CLONE_URL"], "webhook_secret": os.environ["FUZZ_SECRET"]},
    "receiveWebhook": {"ref": "refs/heads/main", "after": FAILED["commit"]},
    "submitRun": {"script": "true"},
}
api("PUT", "repos/spare", VALID_BODIES["putRepo"])
api("PUT", "repos/demo/secrets/KEY", {"value": "a secret"})

statuses: defaultdict[str, Counter[int]] = defaultdict(Counter)


def use_real_values(case: schemathesis.Case, choice: int) -> None:
    operation = case.operation.definition.raw["operationId"]
    real = REAL | REAL_BY_OPERATION.get(operation, {})
    case.path_parameters = {name: real[name] for name in case.path_parameters or {}}
    if operation in VALID_BODIES and isinstance(case.body, dict) and case.body:
        name = list(case.body)[choice % len(case.body)]
        case.body = VALID_BODIES[operation] | {name: case.body[name]}
    if "/artifacts" in case.path and "name" in (case.query or {}):
        case.query["name"] = "report"


def close_stream(response: requests.Response, **_: object) -> None:
    """Streams of events may never end, so only their status and headers are checked."""
    if response.headers.get("content-type") == "text/event-stream":
        response.close()
        response._content = b""


def prepare(request: requests.PreparedRequest) -> requests.PreparedRequest:
    # The fuzzer reuses ids from answers. Without its token, every later request would pass with 401.
    request.url = re.sub(OWN_TOKEN["id"][1:], SPARE_TOKEN["id"][1:], request.url or "", flags=re.IGNORECASE)
    if request.path_url == "/v1/hooks/demo":
        body = request.body.encode() if isinstance(request.body, str) else request.body or b""
        signature = hmac.new(os.environ["FUZZ_SECRET"].encode(), body, "sha256").hexdigest()
        # Headers of other forges would ask for other signatures.
        for name in [name for name in request.headers if name.lower().startswith(("x-", "webhook-"))]:
            del request.headers[name]
        request.headers["X-Hub-Signature-256"] = f"sha256={signature}"
        request.headers["X-GitHub-Event"] = "push"
        request.headers["X-GitHub-Delivery"] = signature
    request.register_hook("response", close_stream)
    return request


@schemathesis.hook
def before_call(ctx: schemathesis.HookContext, case: schemathesis.Case, kwargs: dict[str, Any]) -> None:
    # Two of three cases. The choice depends only on the case, so that a failure can be repeated.
    choice = zlib.crc32(ascii((case.path_parameters, case.query, case.body if case.media_type else None)).encode())
    if choice % 3:
        use_real_values(case, choice // 3)
    kwargs["auth"] = prepare


@schemathesis.hook
def after_call(ctx: schemathesis.HookContext, case: schemathesis.Case, response: schemathesis.Response) -> None:
    statuses[case.operation.label][response.status_code] += 1
    # A generated limit could refuse all later submits.
    if case.operation.definition.raw["operationId"] == "putQueuePolicy":
        api("PUT", "queue/policy", {})


@atexit.register
def report() -> None:
    total = sum(statuses.values(), Counter())
    print(f"{total.total()} requests to {len(statuses)} operations, by status: {dict(sorted(total.items()))}")
    for operation, seen in sorted(statuses.items()):
        if min(seen) >= 300:
            print(f"never succeeded: {operation} {dict(seen)}")
