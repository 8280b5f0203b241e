//! Files that are written for Gitea and Forgejo.

use domain::{Action, EventKind, NewRun};
use serde_json::{Value, json};
use workflow::prerequisites::{Prerequisite, find_in_dialect};
use workflow::{Dialect, NoFiles, standard_cron};

use crate::support::{Ids, event, expand, job_spec};

const FILE: &str = ".gitea/workflows/ci.yml";

fn run_at(path: &str, text: &str) -> NewRun {
    let files = [(path.to_owned(), text.into())];
    expand(&files, &event(EventKind::Push, "refs/heads/main"), "", &mut Ids::default()).remove(0)
}

fn with_script(script: &str) -> String {
    format!("on: push\njobs:\n  a:\n    runs-on: x\n    steps:\n      - run: {script}\n")
}

#[test]
fn folder_decides_whether_the_other_names_exist() {
    for (folder, is_valid) in [(".gitea", true), (".forgejo", true), (".github", false), (".troupe", false)] {
        let run = run_at(&format!("{folder}/workflows/a.yml"), &with_script("echo ${{ gitea.ref }}"));
        assert_eq!(run.error.is_none(), is_valid, "{folder}: {:?}", run.error);
    }
    assert_eq!(Dialect::from_path(r"C:\app\.forgejo\workflows\a.yml"), Dialect::Forgejo);
}

#[test]
fn only_names_of_contexts_are_translated() {
    for (written, meant) in [
        ("é gitea.a ${{ Gitea.a }} ${{ toJSON(forge) }}", "é gitea.a ${{ github.a }} ${{ toJSON(github) }}"),
        (
            "a ${{ 'é }} forge' || vars.forge || forgejo['b'] }}",
            "a ${{ 'é }} forge' || vars.forge || github['b'] }}",
        ),
        ("a ${{ env.GITEA_ACTIONS }}", "a ${{ (env.GITEA_ACTIONS || 'true') }}"),
        ("a ${{ !secrets['gitea_token'] }}", "a ${{ !(secrets['gitea_token'] || github.token) }}"),
        (
            "a ${{ env.FORGEJO_REF }} ${{ env.REF }}",
            "a ${{ (env.FORGEJO_REF || github.ref) }} ${{ env.REF }}",
        ),
    ] {
        let run = run_at(FILE, &with_script(written));
        let action = &job_spec(&run, &run.jobs[0]).steps[0].action;
        assert!(matches!(action, Action::Run { script, .. } if script == meant), "{action:?}");
    }
}

#[test]
fn token_is_not_a_secret_that_must_be_stored() {
    let found =
        find_in_dialect(with_script("a ${{ secrets.GITEA_TOKEN }}").as_bytes(), Dialect::Gitea, &NoFiles);
    let found = Vec::from_iter(found.into_iter().map(|usage| usage.prerequisite));
    assert_eq!(found, [Prerequisite::Label("x".to_owned()), Prerequisite::ForgeToken]);
}

#[test]
fn schedules_keep_their_text_and_get_their_zone() {
    let file = |cron: &str| with_script("a").replace("push", &format!("{{schedule: [cron: '{cron}']}}"));
    for (written, fields, zone) in [
        ("@weekly", "0 0 * * 0", ""),
        ("TZ=Asia/Tokyo 5 4 ? * 2", "5 4 * * 2", "Asia/Tokyo"),
        ("CRON_TZ=Europe/Oslo @midnight", "0 0 * * *", "Europe/Oslo"),
        ("@every 20m", "*/20 * * * *", ""),
        ("@every 6h", "0 */6 * * *", ""),
    ] {
        let triggers = workflow::triggers(&[(FILE.to_owned(), file(written).into())], "refs/heads/main");
        let schedule = &triggers.schedules[0];
        assert_eq!((&*schedule.cron, &*schedule.zone), (written, zone));
        assert_eq!(standard_cron(written).as_deref(), Some(fields));
        assert!(workflow::lint(file(written).as_bytes(), &NoFiles).is_err(), "{written}");
    }
    for (written, words) in [
        ("@every 7m", "divide an hour"),
        ("@every 0s", "divide an hour"),
        ("TZ=Mars/Base @daily", "unknown timezone"),
        ("TZ=UTC", "Invalid cron"),
        ("@reboot", "Invalid cron"),
    ] {
        let errors = Dialect::Gitea.lint(file(written).as_bytes(), &NoFiles).unwrap_err();
        assert!(errors[0].message.contains(words), "{written}: {errors:?}");
    }
}

#[test]
fn keys_become_those_of_github_or_a_warning() {
    let text = r#"on: push
enable-email-notifications: true
enable-openid-connect: true
permissions: { code: read, releases: write }
jobs:
  a:
    runs-on: x
    services: { db: { image: db, cmd: [serve, 'a "b"', 5] } }
    steps: [run: a]
  b: { runs-on: x, enable-openid-connect: false, steps: [run: a] }
"#;
    let run = run_at(FILE, text);
    assert_eq!(run.error, None);
    let permissions =
        |job: usize| serde_json::from_str::<Value>(&run.jobs[job].contexts).unwrap()["permissions"].take();
    assert_eq!(permissions(0), json!({ "contents": "write", "id-token": "write" }));
    assert_eq!(permissions(1), json!({ "contents": "write" }));
    assert_eq!(job_spec(&run, &run.jobs[0]).services[0].container.command, r#""serve" "a \"b\"" "5""#);
    let [mail, contents] = &run.warnings[..] else { panic!("{:?}", run.warnings) };
    assert!(mail.contains("has no effect") && contents.contains("gets contents: write"));
}

#[test]
fn only_a_script_that_reads_the_token_gets_it() {
    let run = run_at(FILE, &(with_script("a ${FORGEJO_TOKEN}") + "      - run: b $FORGEJO_TOKEN_FILE\n"));
    let spec = job_spec(&run, &run.jobs[0]);
    assert!(spec.env.is_empty() && spec.steps[1].env.is_empty());
    assert!(spec.steps[0].env[0].1.contains("env.FORGEJO_TOKEN || github.token"), "{spec:?}");
}
