//! Tests the Docker executor with a misbehaving engine: a stub on its own socket that gives the answers that
//! a test sets.

mod starts;
mod stub;
mod upkeep;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use containers::{
    ContainerEngine, ContainerExtras, ContainerId, ContainerSpec, DockerOptions, Error, Freshness, Lease,
    SidecarEngine,
};
use domain::{AttemptId, Fence, JobId, NodeId, Resources, RunId};
use futures::FutureExt;
use hyper::Method;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::container::build_of;
use stub::{Say, Stub};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(30);
const IMAGE: &str = "here:1";

fn spec() -> ContainerSpec {
    ContainerSpec {
        attempt: AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 },
        fence: Fence(7),
        node: NodeId(1),
        image: IMAGE.to_owned(),
        control_dir: PathBuf::from("/nowhere/control"),
        mounts: Vec::new(),
        env: BTreeMap::new(),
        resources: Resources { cpu_millis: 500, memory_mib: 64 },
        pids: 64,
        slot: 0,
        engine: None,
        extras: ContainerExtras::default(),
        lease: lease(),
    }
}

const LONG: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn silent_registry_blocks_only_pulls_of_its_own_image() -> Result {
    let stub = Stub::new(LONG)?;
    stub.says(Method::POST, "fromImage=tarpit", Say::Nothing);
    stub.says(Method::GET, "/images/here:1/json", Say::This(200, "{}"));
    stub.says(Method::POST, "fromImage=other", Say::Stall("{\"status\":\"Pulling\"}\n"));
    let mut waiting = JoinSet::new();
    for image in ["tarpit:1", "tarpit:1", "other:1"] {
        let executor = Arc::clone(&stub.executor);
        waiting.spawn(async move { executor.ensure_image(image).await });
    }
    stub.asked("fromImage=tarpit", 1).await?;
    stub.asked("fromImage=other", 1).await?;
    // Both callers look for the image, and the one that gets the lock looks again.
    stub.asked("/images/tarpit:1/json", 3).await?;
    tokio::time::timeout(PATIENCE, stub.executor.ensure_image(IMAGE)).await??;
    assert_eq!(stub.count("fromImage=tarpit"), 1, "one image, one pull");
    assert!(waiting.try_join_next().is_none());
    Ok(())
}

#[tokio::test]
async fn stalled_pull_fails_with_a_reason() -> Result {
    let stub = Stub::new(Duration::from_millis(200))?;
    stub.says(Method::POST, "fromImage=tarpit", Say::Nothing);
    stub.says(Method::POST, "fromImage=slow", Say::Stall("{\"status\":\"Pulling\"}\n"));
    for image in ["tarpit:1", "slow:1"] {
        let had = tokio::time::timeout(PATIENCE, stub.executor.ensure_image(image)).await?;
        let error = had.err().ok_or("it was had")?;
        assert!(matches!(&error, Error::ImageMissing { .. }), "{error:?}");
        assert!(error.to_string().contains("pull stalled: no data for 200ms"), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn pull_error_of_a_registry_is_final_and_of_a_stopping_engine_is_not() -> Result {
    let stub = Stub::new(LONG)?;
    stub.says(Method::POST, "fromImage=cut", Say::Cut("{\"status\":\"Pulling\"}\n"));
    stub.says(Method::POST, "fromImage=half", Say::Cut("{\"status\":\"Pul"));
    stub.says(
        Method::POST,
        "fromImage=stops",
        Say::This(200, r#"{"errorDetail":{"message":"context canceled"},"error":"context canceled"}"#),
    );
    stub.says(Method::POST, "fromImage=short", Say::This(200, "{\"status\":\"Pulling\"}\n"));
    for image in ["cut:1", "half:1", "stops:1", "short:1"] {
        let error = stub.executor.ensure_image(image).await.err().ok_or("it was had")?;
        assert!(matches!(&error, Error::Unreachable(_)), "{image}: {error:?}");
    }
    stub.says(
        Method::POST,
        "fromImage=full",
        Say::This(
            200,
            r#"{"errorDetail":{"message":"no space left on device"},"error":"no space left on device"}"#,
        ),
    );
    let error = stub.executor.ensure_image("full:1").await.err().ok_or("it was had")?;
    assert!(matches!(&error, Error::Machine { .. }), "{error:?}");
    stub.says(Method::POST, "fromImage=absent", Say::This(500, r#"{"message":"manifest unknown"}"#));
    stub.says(
        Method::POST,
        "fromImage=limited",
        Say::This(200, r#"{"errorDetail":{"message":"toomanyrequests"},"error":"toomanyrequests"}"#),
    );
    for image in ["absent:1", "limited:1"] {
        let error = stub.executor.ensure_image(image).await.err().ok_or("it was had")?;
        assert!(matches!(&error, Error::ImageMissing { .. }), "{image}: {error:?}");
    }
    assert_eq!(
        (stub.count("fromImage=absent"), stub.count("fromImage=limited")),
        (1, 4),
        "only temporary errors are retried"
    );
    stub.says(Method::GET, "/images/here:1/json", Say::This(500, r#"{"message":"database locked"}"#));
    let error = stub.executor.ensure_image(IMAGE).await.err().ok_or("it was had")?;
    assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn engine_errors_are_retryable_and_never_the_jobs_fault() -> Result {
    let stub = Stub::new(LONG)?;
    let executor = &stub.executor;
    let id = ContainerId("c1".to_owned());
    let broken = Say::This(500, r#"{"message":"containerd: connection error"}"#);
    for (method, end) in [
        (Method::POST, "/wait"),
        (Method::GET, "/containers/json"),
        (Method::POST, "/stop"),
        (Method::DELETE, "/c1"),
    ] {
        stub.says(method, end, broken.clone());
    }
    let waited = executor.wait(&id).map(|waited| waited.map(drop)).await;
    let all = [
        waited,
        executor.list().await.map(drop),
        executor.stop(&id, Duration::ZERO).await,
        executor.remove(&id).await,
    ];
    for done in all {
        assert!(
            matches!(&done, Err(Error::Unreachable(why)) if why.to_string().contains("containerd")),
            "{done:?}"
        );
    }
    // The container has ended, but its exit details cannot be read yet.
    stub.says(Method::POST, "/wait", Say::This(200, "{\"StatusCode\":0}\n"));
    stub.says(Method::GET, "/c1/json", broken.clone());
    let waited = executor.wait(&id).await;
    assert!(matches!(&waited, Err(Error::Unreachable(_))), "{waited:?}");
    stub.says(Method::POST, "/wait", Say::Cut(""));
    let waited = executor.wait(&id).await;
    assert!(matches!(&waited, Err(Error::Unreachable(_))), "{waited:?}");
    stub.says(Method::POST, "/wait", Say::This(404, r#"{"message":"No such container"}"#));
    let waited = executor.wait(&id).await;
    assert!(matches!(&waited, Err(Error::Gone(_))), "{waited:?}");
    Ok(())
}

#[tokio::test]
async fn later_slots_divide_a_large_range_and_keep_a_small_one() -> Result {
    let large = r#"{"IPAM":{"Config":[{"Subnet":"240.1.0.0/16"}]}}"#;
    let small = r#"{"IPAM":{"Config":[{"Subnet":"240.1.0.0/24"}]}}"#;
    let shared = r#"[{"Labels":{"troupe.range":"240.2.0.0/16"}}]"#;
    for (slot, networks, given, creations) in
        [(3, "[]", large, 1), (4, "[]", large, 2), (4, "[]", small, 1), (40, shared, large, 1)]
    {
        let stub = Stub::new(LONG)?;
        stub.creates_network("-slot-");
        stub.says(Method::GET, "/networks?", Say::This(200, networks));
        stub.says(Method::GET, "/networks/n1", Say::This(200, given));
        stub.says(Method::DELETE, "/networks/n1", Say::This(204, ""));
        stub.says(Method::POST, "/containers/create", Say::This(400, r#"{"message":"far enough"}"#));
        let started = stub.executor.start(ContainerSpec { slot, ..spec() }).await;
        assert!(
            matches!(&started, Err(Error::Refused { why, .. }) if why.contains("far enough")),
            "{started:?}"
        );
        assert_eq!(stub.count("/networks/create"), creations, "slot {slot} with {given}");
    }
    Ok(())
}

#[tokio::test]
async fn failed_start_is_blamed_on_the_job_the_machine_or_the_engine() -> Result {
    let stub = Stub::new(LONG)?;
    let start = || stub.executor.start(spec());
    let broken = Say::This(500, r#"{"message":"containerd: connection error"}"#);
    stub.says(Method::POST, "/networks/create", broken.clone());
    let error = start().await.err().ok_or("it started")?;
    assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    let full = r#"{"message":"could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network"}"#;
    stub.says(Method::POST, "/networks/create", Say::This(404, full));
    let error = start().await.err().ok_or("it started")?;
    assert!(matches!(&error, Error::Machine { action: "create the network", .. }), "{error:?}");
    stub.says(Method::GET, "-slot-0", broken.clone());
    let error = start().await.err().ok_or("it started")?;
    assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    stub.creates_network("-slot-0");
    for (said, jobs) in [
        (broken.clone(), false),
        (Say::This(400, r#"{"message":"Minimum memory limit allowed is 6MB"}"#), true),
    ] {
        stub.says(Method::POST, "/containers/create", said);
        let error = start().await.err().ok_or("it started")?;
        assert_eq!(matches!(&error, Error::Refused { .. }), jobs, "{error:?}");
        assert_eq!(matches!(&error, Error::Unreachable(_)), !jobs, "{error:?}");
    }
    stub.says(Method::POST, "/containers/create", Say::This(201, r#"{"Id":"c1","Warnings":[]}"#));
    let ghost = r#"{"message":"unable to find user ghost: no matching entries in passwd file"}"#;
    for (said, jobs) in [(broken, false), (Say::This(500, ghost), true)] {
        stub.says(Method::POST, "/containers/c1/start", said);
        let error = start().await.err().ok_or("it started")?;
        assert_eq!(matches!(&error, Error::Refused { .. }), jobs, "{error:?}");
        assert_eq!(matches!(&error, Error::Unreachable(_)), !jobs, "{error:?}");
    }
    // Someone removed the network. The container is removed, so that the next try creates both again.
    let earlier_removals = stub.count("DELETE");
    stub.says(Method::DELETE, "/containers/c1", Say::This(204, ""));
    stub.says(Method::POST, "/containers/c1/start", Say::This(404, r#"{"message":"network x not found"}"#));
    let error = start().await.err().ok_or("it started")?;
    assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    assert_eq!(stub.count("DELETE"), earlier_removals + 1);
    Ok(())
}

/// A lease for one hour.
fn lease() -> Lease {
    let until = Instant::now() + Duration::from_secs(3600);
    Lease { until: watch::channel(Some(until)).1, kill: CancellationToken::new() }
}

#[tokio::test]
async fn private_image_is_not_given_to_jobs_without_credentials() -> Result {
    let stub = Stub::with(DockerOptions { pull_after: LONG, ..DockerOptions::default() })?;
    let sidecars = stub.executor.sidecars().ok_or("the engine runs sidecars")?;
    let own = ("me".to_owned(), "secret".to_owned());
    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    stub.says(Method::GET, "/images/team/private:1/json", Say::This(200, r#"{"Id":"sha256:new"}"#));
    sidecars.ensure_image_as("team/private:1", Some(&own), Freshness::Recent).await?;
    let refused = r#"{"errorDetail":{"message":"pull access denied"},"error":"pull access denied"}"#;
    stub.says(Method::POST, "fromImage=team", Say::This(200, refused));
    let had = stub.executor.ensure_image("team/private:1").await;
    let error = had.err().ok_or("it was had without credentials")?;
    let is_told = |why: &str| why.contains("denied") && why.contains("container.credentials");
    assert!(matches!(&error, Error::ImageMissing { why, .. } if is_told(why)), "{error:?}");
    // Its id does not give access either.
    stub.says(Method::GET, "/images/sha256:new/json", Say::This(200, r#"{"Id":"sha256:new"}"#));
    let by_id = stub.executor.ensure_image("sha256:new").await;
    assert!(matches!(&by_id, Err(Error::Refused { why, .. }) if why.contains("id of an image")), "{by_id:?}");
    // Once the registry gives the image to anyone, every job may use it.
    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    stub.executor.ensure_image("team/private:1").await?;
    let pulls = stub.count("fromImage=team");
    stub.executor.ensure_image("team/private:1").await?;
    assert_eq!(stub.count("fromImage=team"), pulls);
    Ok(())
}

/// Lets the node pull `team/tool:1`, so that it is the node's own image.
async fn stub_with_own_tag(options: DockerOptions) -> Result<Stub> {
    let stub = Stub::with(options)?;
    let found = r#"{"Id":"sha256:a","RepoTags":["team/tool:1"]}"#;
    stub.says(Method::GET, "/images/json", Say::This(200, "[]"));
    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    stub.says(Method::GET, "/images/team/tool:1/json", Say::This(200, found));
    // The stub has the image already, and only a job with credentials pulls a local one.
    let login = ("me".to_owned(), "secret".to_owned());
    stub.executor.ensure_image_as("team/tool:1", Some(&login), Freshness::Recent).await?;
    stub.executor.ensure_image("team/tool:1").await?;
    Ok(stub)
}

#[tokio::test]
async fn withdrawn_tag_fails_also_in_a_later_outage() -> Result {
    let stub = stub_with_own_tag(DockerOptions::default()).await?;
    let down = Say::This(500, r#"{"message":"dial tcp: connection refused"}"#);
    stub.says(Method::POST, "fromImage=team", down.clone());
    stub.executor.ensure_image("team/tool:1").await?;

    for said in [Say::This(404, r#"{"message":"manifest unknown"}"#), down] {
        stub.says(Method::POST, "fromImage=team", said);
        let had = stub.executor.ensure_image("team/tool:1").await;
        assert!(matches!(&had, Err(Error::ImageMissing { .. })), "{had:?}");
    }
    Ok(())
}

#[tokio::test]
async fn after_a_long_wait_in_vain_only_a_release_asks_again() -> Result {
    let pull_stall = Duration::from_secs(2);
    let stub = stub_with_own_tag(DockerOptions { pull_stall, ..DockerOptions::default() }).await?;
    let ensure = |freshness| stub.executor.ensure_image_as("team/tool:1", None, freshness);
    stub.says(Method::POST, "fromImage=team", Say::Nothing);
    assert!(ensure(Freshness::Recent).await?.warning.is_some());

    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    for (freshness, warns) in
        [(Freshness::Recent, true), (Freshness::Confirmed, false), (Freshness::Recent, false)]
    {
        assert_eq!(ensure(freshness).await?.warning.is_some(), warns, "{freshness:?}");
    }
    Ok(())
}

#[tokio::test]
async fn pulled_tag_is_checked_again_although_its_image_is_not_the_nodes() -> Result {
    // Without a list of images, the node claims none.
    let stub = Stub::new(LONG)?;
    let found = r#"{"Id":"sha256:a","RepoTags":["team/tool:1"],"RepoDigests":["team/tool@sha256:a"]}"#;
    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    stub.says(Method::GET, "/images/team/tool:1/json", Say::This(200, found));
    let login = ("me".to_owned(), "secret".to_owned());
    stub.executor.ensure_image_as("team/tool:1", Some(&login), Freshness::Recent).await?;
    stub.executor.ensure_image("team/tool:1").await?;

    stub.says(Method::POST, "fromImage=team", Say::This(404, r#"{"message":"manifest unknown"}"#));
    for _ in 0..2 {
        let had = stub.executor.ensure_image("team/tool:1").await;
        assert!(matches!(&had, Err(Error::ImageMissing { .. })), "{had:?}");
    }
    Ok(())
}

#[tokio::test]
async fn release_checks_a_tag_within_the_time_that_the_node_allows_other_jobs() -> Result {
    let stub = stub_with_own_tag(DockerOptions { pull_after: LONG, ..DockerOptions::default() }).await?;
    let pulls = stub.count("fromImage=team");
    for (freshness, more) in [(Freshness::Recent, 0), (Freshness::Confirmed, 1)] {
        stub.executor.ensure_image_as("team/tool:1", None, freshness).await?;
        assert_eq!(stub.count("fromImage=team"), pulls + more);
    }
    Ok(())
}

#[tokio::test]
async fn engine_of_a_job_gets_no_image_that_only_the_node_can_have() -> Result {
    let registries =
        std::collections::BTreeMap::from([("far.example".to_owned(), containers::Registry::default())])
            .into();
    let stub = stub_with_own_tag(DockerOptions { registries, ..DockerOptions::default() }).await?;
    let preparing = stub.executor.preparing().ok_or("the engine prepares images")?;
    stub.says(Method::GET, "/images/here:1/json", Say::This(200, r#"{"Id":"sha256:b"}"#));

    assert_eq!(preparing.pull_for_job_engine("team/tool:1").await?.as_deref(), Some("sha256:a"));
    for image in ["here:1", "far.example/tool:1"] {
        assert_eq!(preparing.pull_for_job_engine(image).await?, None, "{image}");
    }
    Ok(())
}

#[tokio::test]
async fn failed_build_is_blamed_on_the_dockerfile_the_machine_or_the_engine() -> Result {
    let stub = Stub::new(LONG)?;
    let sidecars = stub.executor.sidecars().ok_or("the engine builds images")?;
    let dir = directory("FROM here:1")?;
    let most = Resources { cpu_millis: 500, memory_mib: 4096 };
    let build = || sidecars.build_image(build_of(spec().attempt, dir.path(), "Dockerfile", most), &|_| {});
    stub.says(Method::GET, "/images/here:1/json", Say::This(200, r#"{"Id":"sha256:a"}"#));
    stub.creates_network("-build-0");
    for said in [Say::Cut("{\"stream\":\"Step 1/2\"}\n"), Say::This(200, "{\"stream\":\"Step 1/2\"}\n")] {
        stub.says(Method::POST, "/build", said);
        let error = build().await.err().ok_or("it was built")?;
        assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    }
    stub.says(Method::POST, "/build", Say::This(500, r#"{"message":"no space left on device"}"#));
    let error = build().await.err().ok_or("it was built")?;
    assert!(matches!(&error, Error::Machine { .. }), "{error:?}");
    let step = r#"{"errorDetail":{"message":"The command 'timeout 1 x' returned a non-zero code: 1"}}"#;
    stub.says(Method::POST, "/build", Say::This(200, step));
    let error = build().await.err().ok_or("it was built")?;
    assert!(matches!(&error, Error::Refused { .. }), "{error:?}");
    let limits = "&memory=4294967296&memswap=4294967296&cpuperiod=100000&cpuquota=50000";
    assert_eq!((stub.count("/build?"), stub.count(limits)), (4, 4));
    Ok(())
}

/// A directory with a Dockerfile.
fn directory(dockerfile: &str) -> Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    std::fs::write(dir.path().join("Dockerfile"), dockerfile)?;
    Ok(dir)
}

#[tokio::test]
async fn build_uses_only_base_images_that_jobs_can_use() -> Result {
    let stub = Stub::new(LONG)?;
    let sidecars = stub.executor.sidecars().ok_or("the engine builds images")?;
    stub.says(Method::POST, "fromImage=team", Say::This(200, "{}"));
    stub.says(Method::GET, "/images/team/private:1/json", Say::This(200, r#"{"Id":"sha256:new"}"#));
    sidecars
        .ensure_image_as("team/private:1", Some(&("me".to_owned(), "secret".to_owned())), Freshness::Recent)
        .await?;
    stub.says(Method::POST, "fromImage=team", Say::This(500, r#"{"message":"pull access denied"}"#));
    let adds = r#"{"Id":"sha256:b","Config":{"OnBuild":["ADD http://192.0.2.1/ /x"]}}"#;
    stub.says(Method::GET, "/images/adds:1/json", Say::This(200, adds));
    stub.says(Method::GET, "/images/abc12/json", Say::This(200, r#"{"Id":"sha256:abc123"}"#));
    for (dockerfile, words) in [
        ("FROM team/private:1", "pull access denied"),
        ("FROM scratch\nCOPY --from=team/private:1 / /", "pull access denied"),
        ("FROM adds:1", "use RUN curl"),
        ("FROM scratch\nADD http://192.0.2.1/ /x", "line 2 of the Dockerfile: ADD can only"),
        ("FROM abc12", "the id of an image"),
        ("FROM troupe.invalid/action:1", "for an action"),
    ] {
        let dir = directory(dockerfile)?;
        let built = sidecars
            .build_image(build_of(spec().attempt, dir.path(), "Dockerfile", Resources::default()), &|_| {})
            .await;
        let error = built.err().ok_or(dockerfile)?.to_string();
        assert!(error.contains(words), "{dockerfile}: {error}");
    }
    assert_eq!(stub.count("/build?"), 0);
    Ok(())
}

#[tokio::test]
async fn images_of_others_are_not_found_by_id_or_built_name() -> Result {
    let stub = Stub::new(LONG)?;
    let sidecars = stub.executor.sidecars().ok_or("the engine runs sidecars")?;
    let own = ("me".to_owned(), "secret".to_owned());
    for (image, end) in [
        ("abc12", "/images/abc12/json"),
        ("sha256:abc12", "/images/sha256:abc12/json"),
        ("troupe.invalid/action:1", "/images/troupe.invalid/action:1/json"),
    ] {
        stub.says(Method::GET, end, Say::This(200, r#"{"Id":"sha256:abc123","RepoTags":["x:1"]}"#));
        for had in [
            stub.executor.ensure_image(image).await,
            sidecars.ensure_image_as(image, Some(&own), Freshness::Recent).await.map(drop),
        ] {
            assert!(matches!(&had, Err(Error::Refused { .. })), "{image}: {had:?}");
        }
    }
    let tagged = r#"{"Id":"sha256:abc123","RepoTags":["abc12:latest"]}"#;
    stub.says(Method::GET, "/images/abc12/json", Say::This(200, tagged));
    stub.executor.ensure_image("abc12").await?;
    assert_eq!(stub.count("fromImage="), 0);
    Ok(())
}

#[tokio::test]
async fn what_an_image_has_is_remembered_until_it_changes() -> Result {
    let stub = Stub::new(LONG)?;
    let sidecars = stub.executor.sidecars().ok_or("the engine looks into images")?;
    stub.says(Method::DELETE, "-look", Say::This(204, ""));
    stub.says(Method::POST, "/containers/create", Say::This(201, r#"{"Id":"c1","Warnings":[]}"#));
    for (image, looks) in [(r#"{"Id":"sha256:a"}"#, 1), (r#"{"Id":"sha256:b"}"#, 2)] {
        stub.says(Method::GET, "/images/here:1/json", Say::This(200, image));
        for _ in 0..2 {
            assert!(!sidecars.image_has(IMAGE, "/lib/ld-musl-x86_64.so.1").await?);
        }
        assert_eq!(stub.count("HEAD"), looks);
    }
    stub.says(Method::HEAD, "/archive", Say::This(500, ""));
    let error = sidecars.image_has(IMAGE, "/other").await.err().ok_or("it was found")?;
    assert!(matches!(&error, Error::Unreachable(_)), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn images_are_listed_with_the_newest_tags_first() -> Result {
    let stub = Stub::new(LONG)?;
    let image = |created: u64, tag: &str, digest: &str| {
        serde_json::json!({
            "Id": "", "ParentId": "", "Size": 0, "SharedSize": 0, "Labels": {}, "Containers": 0,
            "Created": created, "RepoTags": [tag], "RepoDigests": [digest],
        })
    };
    let all = [
        image(1, "a:1", "a@sha256:1"),
        image(2, "b:1", "b@sha256:2"),
        image(3, "troupe.invalid/action:1", "<none>@<none>"),
    ];
    stub.says(Method::GET, "/images/json", Say::This(200, serde_json::to_string(&all)?.leak()));
    assert_eq!(stub.executor.images().await?, ["b:1", "a:1", "b@sha256:2", "a@sha256:1"]);
    Ok(())
}

#[tokio::test]
async fn no_job_starts_while_the_firewall_rules_cannot_be_set() -> Result {
    let stub = Stub::with(DockerOptions { reachable: Some(Vec::new()), ..DockerOptions::default() })?;
    stub.says(Method::GET, "/images/troupe-empty:1/json", Say::This(200, "{}"));
    stub.says(Method::POST, "-guard", Say::This(400, r#"{"message":"the host's network is forbidden"}"#));
    for result in [stub.executor.ensure_firewall().await, stub.executor.start(spec()).await.map(drop)] {
        let is_refused =
            matches!(&result, Err(Error::Machine { why, .. }) if why.to_string().contains("is forbidden"));
        assert!(is_refused, "{result:?}");
    }
    assert_eq!(stub.count("/containers/create"), 1, "only the guard's container, and only once");
    Ok(())
}

#[tokio::test]
async fn interrupted_firewall_helper_is_removed() -> Result {
    let stub = Stub::with(DockerOptions { reachable: Some(Vec::new()), ..DockerOptions::default() })?;
    stub.says(Method::GET, "/images/troupe-empty:1/json", Say::This(200, "{}"));
    stub.says(Method::POST, "/containers/create", Say::This(201, r#"{"Id":"c1","Warnings":[]}"#));
    stub.says(Method::POST, "-guard/start", Say::Nothing);
    tokio::select! {
        ended = stub.executor.ensure_firewall() => panic!("{ended:?}"),
        asked = stub.asked("-guard/start", 1) => asked?,
    }
    stub.executor.preparing().unwrap().remove_firewall_helper().await?;
    let last = stub.asked.borrow().last().cloned().unwrap();
    assert!(last.starts_with("DELETE") && last.contains("-guard?"), "{last}");
    Ok(())
}

#[tokio::test]
async fn network_with_a_container_stays_even_if_the_engine_would_remove_it() -> Result {
    let stub = Stub::new(LONG)?;
    stub.says(Method::GET, "/networks", Say::This(200, r#"[{"Name":"troupe-0000000000000001-slot-0"}]"#));
    for (network, removals) in [(r#"{"Containers":{"c1":{}}}"#, 0), (r#"{"Containers":{}}"#, 1)] {
        stub.says(Method::GET, "-slot-0", Say::This(200, network));
        stub.executor.forget_slots(0).await?;
        assert_eq!(stub.count("DELETE"), removals);
    }
    Ok(())
}
