"""Scenarios from the manuals' pages on workflows, caches, artifacts, identity tokens, forges and workers."""

import shlex
import sys

from harness.project import CHECKOUT, Project, action, job, workflow
from scenario import Steps, documented

# The name ends with a number that differs in each job.
PRINT_RUNNER = "echo saw runner=${{ runner.name }} | tr -d 0-9"
PRINT_SUBJECT = """
import base64, json, os, urllib.request as http
headers = {"Authorization": "bearer " + os.environ["ACTIONS_ID_TOKEN_REQUEST_TOKEN"]}
token = json.load(http.urlopen(http.Request(os.environ["ACTIONS_ID_TOKEN_REQUEST_URL"], headers=headers)))["value"]
print("saw subject=" + json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["sub"].split(":", 2)[2])
"""


@documented(note="new", secret="***", length="6", variable="blue", number="2")
def push_gets_sources_secrets_and_variables(project: Project) -> Steps:
    script = """echo saw note=$(cat NOTE); echo saw secret=$WORD; echo saw length=${#WORD}
        echo saw variable=${{ vars.COLOUR }}; echo saw number=$GITHUB_RUN_NUMBER
        echo saw event=$GITHUB_EVENT_NAME $GITHUB_REF $GITHUB_ACTOR $GITHUB_REPOSITORY $GITHUB_JOB $CI"""
    project.register(workflow(build=job(CHECKOUT, script, env={"WORD": "${{ secrets.WORD }}"})))
    project.cli("secret set REPO WORD", given="sesame")
    project.cli("variable set REPO COLOUR blue")
    project.build("old")
    yield None
    yield project.build("new")


@documented(runner="peer-")
def runner_is_named_after_its_node(project: Project) -> Steps:
    project.register(workflow(say=job(PRINT_RUNNER)))
    yield None
    yield project.build("new")


@documented(cached="old")
def branch_restores_the_cache_of_main(project: Project) -> Steps:
    script = "test -f kept || cp NOTE kept; echo saw cached=$(cat kept)"
    project.register(workflow(build=job(CHECKOUT, action("cache", path="kept", key="one"), script)))
    project.build("old")
    yield None
    yield project.build("new", "topic")


@documented(passed="old", downloaded=["old"])
def old_run_keeps_its_artifact_and_runs_again(project: Project) -> Steps:
    build = job(CHECKOUT, action("upload-artifact", name="dist", path="NOTE"))
    use = job(action("download-artifact", name="dist"), "echo saw passed=$(cat NOTE)", needs="build")
    project.register(workflow(build=build, use=use))
    [run] = project.push("old")
    project.effects(run)
    yield None
    project.commit("NOTE", "new")
    project.cli(f"artifacts {run}.0 --download download")
    files = [file.read_text() for file in (project.node.folder / "download").rglob("NOTE")]
    yield project.effects(project.cli(f"run rerun {run}")) | {"downloaded": files}


@documented(outcome="failed", result="failure", status="failure")
def failure_skips_later_jobs_and_reaches_the_forge(project: Project) -> Steps:
    test = job("exit ${{ matrix.code }}", strategy={"fail-fast": False, "matrix": {"code": [0, 1]}})
    report = job("echo saw result=${{ needs.test.result }}", needs="test") | {"if": "failure()"}
    project.register(workflow(test=test, ship=job("echo saw shipped=yes", needs="test"), report=report), reports_to="github")
    yield None
    yield project.build("new") | {"status": project.final_status("troupe / CI")["state"]}


@documented(subject="untrusted_input", saves_cache=False)
def job_of_main_also_checks_out_pages(project: Project) -> Steps:
    project.git("switch", "--quiet", "--orphan", "gh-pages")
    project.commit("index.html", "hello")
    project.git("switch", "--quiet", "main")
    publish = job(
        CHECKOUT,
        action("checkout", ref="gh-pages", path="site"),
        shlex.join([sys.executable, "-c", PRINT_SUBJECT]),
        action("cache/save", path="NOTE", key="of-pages"),
        permissions={"id-token": "write", "contents": "read"},
    )
    project.register(workflow(publish=publish))
    yield None
    yield project.build("new") | {"saves_cache": "of-pages" in project.cli("cache list REPO")}


@documented(branch="main")
def status_reaches_gitlab(project: Project) -> Steps:
    project.register(workflow(test=job("true")), reports_to="gitlab")
    yield None
    yield project.build("new") | {"branch": project.final_status("troupe / CI").get("ref")}


@documented(direct="******", called="***")
def secret_that_nobody_has_stored_is_empty(project: Project) -> Steps:
    first = job("echo saw direct=${{ secrets.GITEA_TOKEN }}$FORGEJO_TOKEN")
    call = {"uses": "./.gitea/workflows/called.yml", "needs": "first", "if": "needs.first.result == 'success'"}
    project.register(workflow(first=first, call=call), folder=".gitea")
    called = workflow("workflow_call", second=job("echo saw called=${{ secrets.GITEA_TOKEN }}"))
    project.commit(".gitea/workflows/called.yml", called)
    project.cli("secret set REPO GITHUB_TOKEN", given="sesame")
    yield None
    yield project.build("new")


@documented(outcome="succeeded", got="new ***", runner="worker-")
def worker_joins_from_an_unchanged_image(project: Project) -> Steps:
    script = "echo saw got=$(cat NOTE) ${{ secrets.WORD }}"
    build = job(CHECKOUT, script, PRINT_RUNNER, action("upload-artifact", name="dist", path="NOTE")) | {"runs-on": "worker"}
    project.register(workflow(build=build))
    project.cli("secret set REPO WORD", given="sesame")
    yield None
    project.node.join_worker(project.node.binary_of_workers)
    yield project.build("new")


@documented(states=["success", "failure"])
def one_status_covers_all_workflows(project: Project) -> Steps:
    project.register(workflow(test=job("true")), reports_to="github")
    project.build("old")
    before = project.final_status("troupe")["state"]
    yield None
    project.commit(".github/workflows/lint.yml", workflow(lint=job("false")))
    project.push("new")
    yield {"states": [before, project.final_status("troupe")["state"]]}


@documented(subject="ref:refs/heads/main")
def trusted_checkout_of_pages_keeps_the_identity(project: Project) -> Steps:
    project.git("switch", "--quiet", "--orphan", "gh-pages")
    project.commit("index.html", "hello")
    project.git("switch", "--quiet", "main")
    publish = job(
        action("checkout", ref="gh-pages", trusted_ref="gh-pages"),
        shlex.join([sys.executable, "-c", PRINT_SUBJECT]),
        permissions={"id-token": "write", "contents": "read"},
    )
    project.register(workflow(publish=publish))
    yield None
    yield project.build("new")


@documented(outcome="cancelled")
def push_cancels_the_run_of_the_replaced_commit(project: Project) -> Steps:
    project.register(workflow(test=job("true") | {"runs-on": "nowhere"}))
    project.cli("repo add REPO --cancel-replaced true")
    [run] = project.push("old", "topic")
    yield None
    project.push("new", "topic")
    yield project.effects(run)
