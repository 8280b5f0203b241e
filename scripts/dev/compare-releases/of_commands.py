"""Scenarios from the manuals' pages on the command line and the API."""

import json

from harness.processes import until
from harness.project import CHECKOUT, Project, job, workflow
from scenario import Steps, documented


def hold_deployment(project: Project) -> str:
    project.register(workflow(deploy=job("echo deployed", environment="live")))
    project.cli("environment set REPO live --approval")
    [run] = project.push("old")
    until("the job waits for its approval", lambda: project.first_job(run)["state"] == "held")
    return run


@documented(before="held", outcome="succeeded")
def deployment_waits_for_its_approval(project: Project) -> Steps:
    run = hold_deployment(project)
    yield None
    before = project.first_job(run)["state"]
    project.cli(f"job approve {run}.0")
    yield project.effects(run) | {"before": before}


@documented(needs_approval=True, succeeds=True)
def environment_is_set_without_options(project: Project) -> Steps:
    hold_deployment(project)
    yield None
    done = project.node.try_cli(f"environment set {project.name} live")
    [environment] = json.loads(project.cli("environment list REPO --json"))["items"]
    yield {"needs_approval": environment["approval"], "succeeds": done.returncode == 0}


@documented(outcome="failed", names_failure=True)
def environment_is_removed_while_a_job_waits(project: Project) -> Steps:
    run = hold_deployment(project)
    yield None
    done = project.node.try_cli(f"environment remove {project.name} live")
    yield project.effects(run) | {"names_failure": f"{run}.0" in done.stderr, "code": done.returncode}


@documented(keeps_secret=True, says_removed=False)
def repository_is_disabled_and_enabled_again(project: Project) -> Steps:
    node = project.node
    credentials = {"token": "of-ann", "client_id": "troupe", "client_secret": "not-a-real-secret"}
    node.call("/v1/connections/forge", "PUT", {"kind": "gitea", "url": project.forge.url, "groups": ["acme"], **credentials})
    path = f"/v1/connections/forge/repos/{project.name}"
    node.call(path, "PUT")
    project.cli("secret set REPO WORD", given="sesame")
    yield None
    answer = node.call(path, "DELETE")
    node.call(path, "PUT")
    yield {"keeps_secret": "WORD" in project.cli("secret list REPO"), "says_removed": answer["removed"] == project.name}


@documented(keeps_secret=False, outcome="succeeded")
def removed_repository_loses_its_secrets_but_not_its_runs(project: Project) -> Steps:
    project.register(workflow(old=job("true")))
    project.cli("secret set REPO WORD", given="sesame")
    [run] = project.push("old")
    project.effects(run)
    yield None
    project.cli("repo remove REPO --yes")
    project.register(workflow(new=job("true")))
    yield project.effects(run) | {"keeps_secret": "WORD" in project.cli("secret list REPO")}


@documented(got="trunk live")
def dispatch_names_no_ref(project: Project) -> Steps:
    on = {"workflow_dispatch": {"inputs": {"to": {"default": "test"}}}}
    project.register(workflow(on, say=job("echo saw got=$GITHUB_REF_NAME ${{ inputs.to }}")))
    project.git("switch", "--quiet", "--create", "trunk")
    yield None
    [run] = project.runs_of(project.cli("dispatch REPO ci.yml --input to=live"))
    yield project.effects(run)


@documented(output="hello\n", code=1)
def followed_job_gives_its_output_and_its_failure(project: Project) -> Steps:
    yield None
    done = project.node.try_cli("submit --follow --label peer --env WORD=hello", "echo $WORD; exit 7")
    yield {"output": done.stdout, "code": done.returncode}


@documented(is_same_run=True, outcome="cancelled")
def key_finds_the_queued_run_again(project: Project) -> Steps:
    submit = "submit true --label nowhere --key once"
    run = project.cli(submit)
    yield None
    again = project.cli(submit)
    project.cli(f"run cancel {run}")
    yield project.effects(run) | {"is_same_run": again == run}


@documented(reads=0, submits=False)
def token_keeps_its_right(project: Project) -> Steps:
    token = project.cli("token create reader --right read")
    yield None
    codes = [project.node.try_cli(f"{words} --token {token}").returncode for words in ("runs", "submit true")]
    yield {"reads": codes[0], "submits": codes[1] == 0, "refusal": codes[1]}


@documented(has_name=True)
def token_is_the_actor(project: Project) -> Steps:
    project.register(workflow("workflow_dispatch", say=job("echo saw actor=$GITHUB_ACTOR")))
    token = project.cli("token create starter --right submit")
    yield None
    [run] = project.runs_of(project.cli(f"dispatch REPO ci.yml --token {token}"))
    yield {"has_name": project.effects(run)["actor"] == "token:starter"}


@documented(finds_pull_request=True)
def runs_are_filtered_by_branch(project: Project) -> Steps:
    project.register(workflow("pull_request", test=job("true")))
    yield None
    [run] = project.open_pull_request("topic")
    found = project.node.get(f"runs?repo={project.name}&branch=topic")["items"]
    yield {"finds_pull_request": run in [one["id"] for one in found]}


@documented(is_rerun=True, found=2)
def build_number_names_the_latest_rerun(project: Project) -> Steps:
    project.register(workflow(test=job("true")))
    [run] = project.push("old")
    project.effects(run)
    rerun = project.cli(f"run rerun {run}")
    project.effects(rerun)
    yield None
    shown = json.loads(project.cli("run show REPO#ci.yml:1 --json"))
    found = json.loads(project.cli("runs --repo REPO --build 1 --json"))["items"]
    yield {"is_rerun": shown["id"] == rerun, "found": len(found)}


@documented(state="failure")
def commit_stays_red_after_its_run_is_deleted(project: Project) -> Steps:
    project.register(workflow(test=job("false")))
    [run] = project.push("old")
    project.effects(run)
    project.cli(f"run delete {run}")
    yield None
    verdict = project.node.get(f"verdicts/{project.name}/{project.git('rev-parse', 'HEAD')}")
    yield {"state": verdict["state"]}


@documented(kinds=["new", "base"])
def failure_is_new_until_main_has_it(project: Project) -> Steps:
    project.register(workflow(test=job(CHECKOUT, "grep good NOTE")))
    project.build("good")
    yield None

    def kind_of(note: str, branch: str) -> object:
        [run] = project.push(note, branch)
        project.effects(run)
        return project.node.get(f"attempts/{run}.0/1/failure")["kind"]["name"]

    yield {"kinds": [kind_of("bad", "main"), kind_of("worse", "topic")]}


@documented(differences_before=1, colour="green", differences_after=0)
def file_of_settings_is_applied(project: Project) -> Steps:
    project.register(workflow(say=job("echo saw colour=${{ vars.COLOUR }}")))
    project.cli("variable set REPO COLOUR blue")
    exported = json.loads(project.cli("settings export --json"))["repos"][project.name]
    file = project.node.folder / "settings.json"
    file.write_text(json.dumps({"repos": {project.name: exported | {"variables": {"COLOUR": "green"}}}}))
    yield None
    before = project.cli("settings diff settings.json")
    project.cli("settings apply settings.json")
    after = project.cli("settings diff settings.json")
    yield project.build("new") | {"differences_before": before.count("COLOUR"), "differences_after": after.count("COLOUR")}
