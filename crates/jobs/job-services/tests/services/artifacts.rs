//! The artifact service.

use std::io::{Cursor, Write};

use cluster_state::RerunScope;
use domain::{AttemptId, DeliveryId, DeliveryState, JobId, NewJob, NewRun, NodeId, RunId, SpecBytes};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use state_machine::{Command, Placement, RerunJobs};

use crate::client::{Answer, Client, REPO, cluster, fork, push};
use crate::support::Cluster;

impl Client {
    pub async fn call(&self, call: &str, body: Value) -> Answer {
        self.post(&format!("/twirp/github.actions.results.api.v1.ArtifactService/{call}"), body).await
    }

    /// Sends the same fields to both calls.
    async fn upload(&self, fields: Value, content: &[u8]) -> Answer {
        let url = self.call("CreateArtifact", fields.clone()).await.text("signed_upload_url");
        self.put(&url, content).await.is(201, "");
        self.call("FinalizeArtifact", fields).await
    }

    async fn url_of(&self, name: &str) -> String {
        self.call("GetSignedArtifactURL", json!({ "name": name })).await.text("signed_url")
    }

    async fn file(&self, name: &str, path: &str) -> String {
        let mut zip =
            zip::ZipArchive::new(Cursor::new(self.get(&self.url_of(name).await).await.body)).unwrap();
        std::io::read_to_string(zip.by_name(path).unwrap()).unwrap()
    }
}

/// Each file has its name as content.
fn zip(names: &[&str]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for name in names {
        zip.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        zip.write_all(name.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

#[tokio::test]
async fn blocks_across_a_restart_make_an_artifact_that_only_its_run_sees() {
    let cluster = cluster();
    let content = zip(&["a", "dir/b"]);
    let mut job = Client::new(&cluster, 1, fork());
    let expires_at = (chrono::Utc::now() + chrono::Days::new(3)).to_rfc3339();
    let url = job
        .call("CreateArtifact", json!({ "name": "dist", "expires_at": expires_at }))
        .await
        .text("signed_upload_url");
    job.put(&format!("{url}&comp=block&blockid=A%2F%2B%3D"), &content[50..]).await.is(201, "");
    job.restart(&cluster, |_| {});
    let commit = format!("{url}&comp=blocklist");
    let list = "<BlockList><Latest>B</Latest><Latest>A/+=</Latest></BlockList>";
    job.put(&commit, list).await.is(400, "was not uploaded");
    job.put(&format!("{url}&comp=block&blockid=B"), &content[..50]).await.is(201, "");
    for _ in 0..2 {
        job.put(&commit, list).await.is(201, "");
    }
    let hash = format!("sha256:{}", hex::encode(Sha256::digest(&content)));
    let finalize = || {
        job.call(
            "FinalizeArtifact",
            json!({ "name": "dist", "size": content.len().to_string(), "hash": hash }),
        )
    };
    let (first, repeated) = tokio::join!(finalize(), finalize());
    assert_eq!(first.json(), repeated.json());
    let entry = *cluster.state().artifacts_of(job.attempt).next().unwrap().1;
    assert_eq!(entry.expires_at, Some(entry.created_at.plus_millis(3 * 86_400_000)));
    assert_eq!(job.file("dist", "dir/b").await, "dir/b");

    job.upload(json!({ "name": "é.txt", "mime_type": "text/plain" }), b"no zip").await.is(200, "");
    assert_eq!(job.file("é.txt", "é.txt").await, "no zip");
    for (filter, count) in [
        (json!({}), 2),
        (json!({ "name_filter": "x" }), 0),
        (json!({ "idFilter": first.text("artifact_id") }), 1),
    ] {
        assert_eq!(
            job.call("ListArtifacts", filter).await.json()["artifacts"].as_array().unwrap().len(),
            count
        );
    }

    let other = Client::new(&cluster, 1, push("main"));
    let named = json!({ "name": "dist" });
    other.get(&other.signed(&job.url_of("dist").await)).await.is(404, "in this run");
    other.call("DeleteArtifact", named.clone()).await.is(404, "in this run");
    job.call("CreateArtifact", named.clone()).await.is(409, "already exists");
    assert_eq!(job.call("DeleteArtifact", named.clone()).await.json(), first.json());
    job.upload(named, &zip(&["new"])).await.is(200, "");
    assert_eq!(job.file("dist", "new").await, "new");
}

#[tokio::test]
async fn bad_artifacts_are_refused_with_their_cause() {
    let cluster = cluster();
    let good = zip(&["a"]);
    let named = || json!({ "name": "a" });
    let mut job = Client::new(&cluster, 1, push("main"));
    job.call("CreateArtifact", json!({ "name": "a/b" })).await.is(400, "invalid artifact");
    job.call("CreateArtifact", json!({ "name": "a", "expires_at": "soon" })).await.is(400, "expires_at");
    job.call("FinalizeArtifact", named()).await.is(404, "an upload of");
    job.upload(json!({ "name": "a", "size": 1 }), &good).await.is(400, "should have 1 bytes");
    job.upload(json!({ "name": "a", "hash": "sha256:00" }), &good).await.is(400, "should have the hash");
    job.upload(named(), b"text").await.is(400, "zip");
    job.upload(named(), &zip(&["a", "b", "c"])).await.is(400, "artifacts.files");
    let url = job.call("CreateArtifact", named()).await.text("signed_upload_url");
    job.put(&format!("{url}&comp=block&blockid=A"), vec![0; 8000]).await.is(201, "");
    job.put(&format!("{url}&comp=block&blockid=B"), vec![0; 8000]).await.is(413, "artifacts.artifact_mib");
    job.put(&format!("{url}&comp=blocklist"), "<Latest>A</Latest>".repeat(2))
        .await
        .is(413, "artifacts.artifact_mib");
    job.restart(&cluster, |job| job.limits.artifacts_quota = Some(1));
    job.upload(named(), &zip(&["abc"])).await.is(413, "artifacts.repository_mib");
    assert!(cluster.state().artifacts.is_empty());
}

/// Creates run 1, with two jobs.
fn push_two_jobs(cluster: &Cluster) {
    let delivery = DeliveryId(1);
    let event = push("main");
    let [key, only_path, commit, git_ref, payload, reason] = Default::default();
    cluster.apply(Command::from(state_machine::AcceptDelivery {
        id: delivery,
        repo: REPO,
        key,
        digest: [0; 32],
        event,
        only_path,
    }));
    cluster.apply(Command::from(state_machine::AssignExpansion { delivery, node: NodeId(1) }));
    let DeliveryState::Expanding { fence, .. } = cluster.state().deliveries.get(&delivery).unwrap().state
    else {
        panic!("not assigned")
    };
    let runs =
        vec![NewRun::new(RunId(1), "ci", ["a", "b"].map(NewJob::named).into(), vec![SpecBytes([1].into())])];
    let triggers = None;
    let numbers_from = None;
    cluster.apply(Command::from(state_machine::ExpandDelivery {
        delivery,
        fence,
        commit,
        git_ref,
        payload,
        runs,
        summary: None.into(),
        reason,
        triggers,
        finding: Default::default(),
        numbers_from,
        merge: None.into(),
        verified: None.into(),
    }));
}

#[tokio::test]
async fn partial_rerun_has_the_artifacts_of_reused_jobs_after_their_run_is_gone() {
    let cluster = cluster();
    push_two_jobs(&cluster);
    let start = |run, index, node| {
        let job = JobId { run: RunId(run), index };
        cluster.apply(Command::from(state_machine::Place {
            placements: vec![Placement { job, number: 1, node: NodeId(node) }],
        }));
        let fence = cluster.state().jobs.get(&job).unwrap().fence;
        Client::of(&cluster, node, (AttemptId { job, number: 1 }, fence), push("main"))
    };
    for (index, name) in [(0, "dist"), (1, "report")] {
        let job = start(1, index, 1);
        job.upload(json!({ "name": name }), &zip(&["old"])).await.is(200, "");
        job.finish(&cluster).await;
    }
    let (sender, key) = Default::default();
    cluster.apply(RerunJobs { id: RunId(2), of: RunId(1), scope: RerunScope::Job(1), sender, key });
    cluster.apply(Command::from(state_machine::ForgetRuns { runs: vec![RunId(1)] }));
    let again = start(2, 1, 2);
    again.upload(json!({ "name": "report" }), &zip(&["new"])).await.is(200, "");
    assert_eq!([again.file("dist", "old").await, again.file("report", "new").await], ["old", "new"]);
}
