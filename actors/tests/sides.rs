//! Tests artifacts and caches on two nodes that run jobs as processes (bad-input rows 20 and 29).

use std::sync::atomic::Ordering;
use std::time::Duration;

use actors::replica::Replica;
use domain::{BuiltinAction, Event, EventKind, Outcome, StepSpec};

use crate::support;
use crate::support::cluster;
use crate::support::cluster::{Cluster, Kind, event, native, push, run, spec};

const MAIN: &str = "refs/heads/main";

fn pair(number: u64) -> Cluster {
    Cluster::pair(Kind::Processes, number)
}

fn upload(with: &[(&str, &str)]) -> StepSpec {
    native(BuiltinAction::UploadArtifact, with)
}

fn download(with: &[(&str, &str)]) -> StepSpec {
    native(BuiltinAction::DownloadArtifact, with)
}

fn cache(key: &str) -> StepSpec {
    native(BuiltinAction::Cache, &[("key", key), ("path", "kept"), ("restore-keys", "deps-")])
}

#[tokio::test]
async fn artifact_is_downloaded_on_another_node() {
    let pair = pair(41);
    let make = spec(vec![
        run("mkdir -p dist/sub; echo a > dist/a; echo b > dist/sub/b; echo c > dist/c.map; chmod 755 dist/a"),
        upload(&[("name", "built"), ("path", "dist\n!dist/*.map"), ("retention-days", "5")]),
        run("echo other > other"),
        upload(&[("path", "other")]),
        download(&[("name", "built"), ("path", "again")]),
        run("cat again/sub/b"),
    ]);
    let take = spec(vec![
        download(&[("name", "built"), ("path", "got")]),
        run("cd got && find . -type f | sort && cat a sub/b && stat -c %a a"),
        download(&[]),
        run("cat built/a artifact/other"),
        download(&[("pattern", "b*"), ("merge-multiple", "true"), ("path", "flat")]),
        run("cat flat/sub/b"),
    ]);
    let id = pair.submit(push(MAIN), &[make, take]);
    let (made, log) = pair.job(id, 0, 0).await;
    assert_eq!(made.outcome, Outcome::Succeeded, "{} {log}", made.reason);
    assert!(log.ends_with("b\n"), "{log}");
    let (taken, log) = pair.job(id, 1, 1).await;
    assert_eq!(taken.outcome, Outcome::Succeeded, "{} {log}", taken.reason);
    let said: Vec<_> = log.lines().filter(|line| !line.contains("artifacts, ")).collect();
    assert_eq!(said, ["./a", "./sub/b", "a", "b", "755", "a", "other", "b"], "{log}");
}

#[tokio::test]
async fn artifact_of_another_run_is_downloaded_but_not_for_a_fork() {
    let pair = pair(49);
    let first = pair.submit(push(MAIN), &[spec(vec![run("echo 93 >f"), upload(&[("path", "f")])])]);
    assert_eq!(pair.job(first, 0, 0).await.0.outcome, Outcome::Succeeded);
    let id = first.to_string();
    let take =
        spec(vec![download(&[("name", "artifact"), ("run-id", &id), ("github-token", "")]), run("cat f")]);
    let (finished, log) = pair.alone(push(MAIN), 1, take.clone()).await;
    assert!(finished.outcome == Outcome::Succeeded && log.ends_with("93\n"), "{} {log}", finished.reason);
    let (finished, _) = pair.alone(domain::Event { from_fork: true, ..push(MAIN) }, 1, take).await;
    assert!(finished.reason.contains("can download only its own"), "{}", finished.reason);
}

#[tokio::test]
async fn overwritten_artifact_keeps_no_old_files() {
    let pair = pair(48);
    let again = [("name", "n"), ("path", "new"), ("overwrite", "true")];
    let make = spec(vec![
        run("mkdir old new; echo 1 > old/a; echo 1 > old/only; echo 2 > new/a"),
        upload(&[("name", "n"), ("path", "old")]),
        upload(&again),
        download(&[("name", "n"), ("path", "got")]),
        run("cd got && ls && cat a"),
    ]);
    let replace = spec(vec![
        run("mkdir new; echo 3 > new/b"),
        upload(&again),
        upload(&[("name", "m"), ("path", "new")]),
    ]);
    let take = spec(vec![
        download(&[("name", "n"), ("path", "got")]),
        run("cd got && ls && cat b"),
        download(&[("path", "all")]),
        run("find all -type f | sort"),
    ]);
    // The jobs run in reverse order, so the first one ends last.
    let id = pair.submit(push(MAIN), &[take, replace, make]);
    let (made, log) = pair.job(id, 2, 0).await;
    assert_eq!(made.outcome, Outcome::Succeeded, "{} {log}", made.reason);
    assert_eq!(pair.copy.state().artifacts_of_run(id)["n"].1.pack.files, 1);
    assert!(log.ends_with("a\n2\n"), "{log}");
    let (replaced, log) = pair.job(id, 1, 0).await;
    assert_eq!(replaced.outcome, Outcome::Succeeded, "{} {log}", replaced.reason);
    let (taken, log) = pair.job(id, 0, 1).await;
    assert_eq!(taken.outcome, Outcome::Succeeded, "{} {log}", taken.reason);
    let said: Vec<_> = log.lines().filter(|line| !line.contains("artifacts, ")).collect();
    assert_eq!(said, ["b", "3", "all/m/b", "all/n/b"], "{log}");
}

#[tokio::test]
async fn upload_sets_the_artifact_id_and_url_outputs() {
    let pair = pair(50);
    let one = StepSpec { id: "up".to_owned(), ..upload(&[("path", "f")]) };
    let script = "echo '${{ steps.up.outputs.artifact-id }} ${{ steps.up.outputs.artifact-url }}'";
    let spec = domain::JobSpec { expressions: true, ..spec(vec![run("echo 1 > f"), one, run(script)]) };
    let id = pair.submit(push(MAIN), &[spec]);
    let (finished, log) = pair.job(id, 0, 0).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    let number = pair.copy.state().artifacts_of_run(id)["artifact"].1.id;
    let wanted = format!("{number} https://ci.example/v1/attempts/{id}.0/1/artifacts\n");
    assert!(log.ends_with(&wanted), "{log}");
}

#[tokio::test]
async fn artifact_of_a_running_job_can_be_downloaded_and_has_its_name() {
    let pair = pair(51);
    let up = StepSpec { id: "up".to_owned(), ..upload(&[("path", "f"), ("retention-days", "5")]) };
    let outputs = run("echo ${{ steps.up.outputs.artifact-id }} ${{ steps.up.outputs.artifact-digest }}");
    let make =
        domain::JobSpec { expressions: true, ..spec(vec![run("echo 1 > f; chmod 751 f"), up, outputs]) };
    let take =
        spec(vec![download(&[("name", "artifact")]), run("cat f; stat -c %a f"), upload(&[("path", "f")])]);
    let id = pair.submit(push(MAIN), &[make, take]);
    // Its end is not reported, so for the cluster it still runs.
    let mut first = pair.begin(pair.place(id, 0, 0), false);
    assert_eq!(first.end().await.outcome, Outcome::Succeeded);
    let entry = *pair.copy.state().artifacts_of_run(id)["artifact"].1;
    assert_eq!(entry.expires_at, Some(entry.created_at.plus_millis(5 * 24 * 3600 * 1000)));
    let log = pair.output(0, first.given.attempt).await;
    assert!(log.ends_with(&format!("{} {}\n", entry.id, hex::encode(entry.pack.manifest.digest))), "{log}");
    let (second, log) = pair.job(id, 1, 1).await;
    let said = second.reason + &log;
    assert_eq!(second.outcome, Outcome::Failed);
    assert!(said.contains("\n1\n751\n") && said.contains("job job0 has already uploaded"), "{said}");
}

#[tokio::test]
async fn artifact_over_the_quota_fails_its_job_and_is_not_stored() {
    let pair = pair(52);
    let job = domain::JobSpec {
        artifacts: vec!["f".to_owned()],
        ..spec(vec![run("head -c 600000 /dev/urandom > f")])
    };
    assert_eq!(pair.alone(push(MAIN), 0, job.clone()).await.0.outcome, Outcome::Succeeded);
    let (second, _) = pair.alone(push(MAIN), 1, job).await;
    assert_eq!(second.outcome, Outcome::Failed);
    assert!(second.reason.contains("artifacts.repository_mib"), "{}", second.reason);
    assert!(pair.nodes[1].blobs.older_than(Duration::ZERO).unwrap().is_empty());
}

#[tokio::test]
async fn job_that_ends_without_a_leader_keeps_its_files_in_its_report() {
    let pair = pair(53);
    let job = domain::JobSpec {
        artifacts: vec!["f".to_owned()],
        ..spec(vec![run("until [ -e f ]; do sleep 0.01; done")])
    };
    let mut running = pair.begin(pair.place(pair.submit(push(MAIN), &[job]), 0, 0), false);
    running.told.wait_for(|told| told.steps.first().is_some_and(|step| step.started_at.0 > 0)).await.unwrap();
    pair.copy.cut_off.send_replace(true);
    let node = &pair.nodes[0];
    std::fs::write(node.logs.attempt_dir(running.given.attempt).join("workspace/f"), "").unwrap();
    support::until("a blob is stored", async || !node.blobs.older_than(Duration::ZERO).unwrap().is_empty())
        .await;
    running.kill.cancel();
    let finished = running.end().await;
    assert_eq!((finished.outcome, finished.artifacts.len()), (Outcome::Succeeded, 1), "{}", finished.reason);
}

#[tokio::test]
async fn step_summaries_are_not_user_artifacts() {
    let pair = pair(49);
    let script = "echo '# Of a step' >> $GITHUB_STEP_SUMMARY; echo 1 > f";
    let make = domain::JobSpec { expressions: true, ..spec(vec![run(script), upload(&[("path", "f")])]) };
    let take = spec(vec![download(&[("path", "got")]), run("ls -A got"), download(&[("name", ".summary")])]);
    let id = pair.submit(push(MAIN), &[make, take]);
    let (made, _) = pair.job(id, 0, 0).await;
    let kept: Vec<_> = made.artifacts.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(kept, [".summary"]);
    let (taken, log) = pair.job(id, 1, 0).await;
    assert_eq!(taken.outcome, Outcome::Failed);
    let said = taken.reason + &log;
    assert!(log.contains("\nartifact\n") && said.contains("step summaries"), "{said}");
}

/// Row 20, and other invalid inputs.
#[tokio::test]
async fn invalid_upload_or_download_fails_with_the_reason() {
    let pair = pair(42);
    for (step, words) in [
        (upload(&[("name", "../x"), ("path", "f")]), "a name has none of"),
        (upload(&[("name", "%2e%2e"), ("path", "f")]), ". or .."),
        (upload(&[("name", "a\0b"), ("path", "f")]), "control characters"),
        (upload(&[("name", &"x".repeat(4096)), ("path", "f")]), "255 bytes"),
        (upload(&[("path", "")]), "no path is named"),
        (upload(&[("path", "/etc/passwd")]), "plain processes"),
        (upload(&[("path", "absent"), ("if-no-files-found", "error")]), "no files were found"),
        (upload(&[("path", "f"), ("if-no-files-found", "perhaps")]), "expected warn, error or ignore"),
        (upload(&[("path", "many")]), "(artifacts.files) is over the limit of 10"),
        (upload(&[("name", ".summary"), ("path", "f")]), "step summaries"),
        (download(&[("name", "absent")]), "this run has no artifact \"absent\"; it has: none"),
        (download(&[("name", "a/b")]), "a name has none of"),
        (download(&[("path", "../x")]), "`..` is not supported"),
        (download(&[("artifact-ids", "7")]), "artifact-ids: this run has no artifact \"7\""),
        (download(&[("artifact-ids", "7"), ("name", "a")]), "not both"),
        (download(&[("run-id", "1"), ("github-token", "")]), "run-id: this repository has no run"),
        (
            download(&[("repository", "a/b"), ("github-token", "")]),
            "repository: only artifacts of the run's own",
        ),
    ] {
        let make = run("echo x > f; mkdir many; for n in 1 2 3 4 5 6 7 8 9 10 11; do echo > many/$n; done");
        let (finished, log) = pair.alone(push(MAIN), 0, spec(vec![make, step])).await;
        assert_eq!(finished.outcome, Outcome::Failed, "{words}");
        assert!(log.contains(words) || finished.reason.contains(words), "{words}: {} {log}", finished.reason);
        assert_eq!(pair.copy.state().artifacts.iter().count(), 0);
    }
    let twice = spec(vec![run("echo 1 > f"), upload(&[("path", "f")]), upload(&[("path", "f")])]);
    let (finished, log) = pair.alone(push(MAIN), 0, twice).await;
    let said = finished.reason + &log;
    assert!(said.contains("job job0 has already uploaded an artifact \"artifact\""), "{said}");
}

#[tokio::test]
async fn cache_is_a_hit_on_another_node_and_a_miss_when_its_node_is_away() {
    let pair = pair(43);
    let make = |key| {
        spec(vec![
            cache(key),
            run("test -e kept/x && cat kept/x || { mkdir kept; echo made > kept/x; echo made anew; }"),
        ])
    };
    let (first, log) = pair.alone(push(MAIN), 0, make("deps-1")).await;
    assert_eq!(first.outcome, Outcome::Succeeded, "{} {log}", first.reason);
    assert!(log.contains("made anew"), "{log}");
    let kept: Vec<_> = pair.entries();
    assert_eq!(kept, [(MAIN.to_owned(), "deps-1".to_owned())], "{log}");
    let (_, log) = pair.alone(push(MAIN), 1, make("deps-1")).await;
    assert!(log.contains("made\n") && !log.contains("anew"), "{log}");
    // Another key restores the entry with the same prefix, and saves a new entry at the end.
    let other = spec(vec![cache("deps-2"), run("cat kept/x && echo other > kept/x")]);
    let (finished, log) = pair.alone(push(MAIN), 1, other).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert_eq!(pair.entries().len(), 2);
    // The second entry is stored only on the second node, which is now away.
    pair.shelves.away.store(true, Ordering::Relaxed);
    let (finished, log) = pair.alone(push(MAIN), 0, make("deps-2")).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert!(log.contains("made anew"), "{log}");
    // A failed job saves no cache.
    let failing = spec(vec![cache("deps-3"), run("mkdir -p kept; exit 1")]);
    pair.alone(push(MAIN), 0, failing).await;
    assert_eq!(pair.entries().len(), 2);
}

/// Row 29.
#[tokio::test]
async fn pull_request_caches_are_private_and_forks_save_none() {
    let pair = pair(44);
    let make = || {
        spec(vec![
            native(BuiltinAction::Cache, &[("key", "k"), ("path", "kept")]),
            run("cat kept/x || { mkdir kept; echo $GITHUB_REF > kept/x; }"),
        ])
    };
    let request = |n: u32| event(EventKind::PullRequest, &format!("refs/pull/{n}/head"), MAIN);
    let fork = Event { from_fork: true, ..request(8) };
    let (finished, _) = pair.alone(fork.clone(), 0, make()).await;
    assert_eq!((finished.outcome, pair.entries().len()), (Outcome::Succeeded, 0), "a fork keeps nothing");
    pair.alone(request(7), 0, make()).await;
    let of_request = ("refs/pull/7/head".to_owned(), "k".to_owned());
    assert_eq!(pair.entries(), std::slice::from_ref(&of_request));
    // Another pull request and the target branch do not see this cache. They save their own.
    for (event, own) in [(request(9), "refs/pull/9/head"), (push(MAIN), MAIN)] {
        pair.alone(event, 0, make()).await;
        assert!(pair.entries().contains(&(own.to_owned(), "k".to_owned())), "{own}");
    }
    let (_, log) = pair.alone(request(7), 0, make()).await;
    assert!(log.contains("refs/pull/7/head\n"), "{log}");
    // Everyone sees the caches of the default branch, even a fork.
    let (_, log) = pair.alone(fork, 0, make()).await;
    assert!(log.contains("refs/heads/main\n"), "{log}");
    assert_eq!(pair.entries().len(), 3);
}

impl Cluster {
    /// Scope and key of every cache.
    fn entries(&self) -> Vec<(String, String)> {
        let state = self.copy.state();
        state.caches_of(cluster::REPO).map(|(_, entry)| (entry.scope.clone(), entry.key.clone())).collect()
    }
}
