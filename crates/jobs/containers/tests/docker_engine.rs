//! Tests the behaviour of the real engine that the executor depends on: messages, timeouts and networks. Images are
//! derived from the one that scripts/base-image.sh builds.

use std::time::Duration;

use containers::{ContainerEngine, ContainerSpec, DockerEngine, DockerOptions, Error};
use domain::Resources;

use crate::container::{Bench, IMAGE, Result, is_podman, said};

#[tokio::test]
async fn image_with_an_unknown_user_is_refused_with_the_engine_message() -> Result {
    let mut bench = Bench::new(21, DockerOptions::default())?;
    bench.plan("true", 500)?;
    let image = bench.image("USER ghost")?;
    bench.executor.ensure_image(&image).await?;
    // The second try finds the container that the first one created and could not start.
    for _ in 0..2 {
        let error = bench.executor.start(bench.spec(&image, 0)).await.err().ok_or("it started")?;
        let refused =
            matches!(&error, Error::Refused { why, .. } if why.contains("unable to find user ghost"));
        assert!(refused, "{error:?}");
    }
    Ok(())
}

#[tokio::test]
async fn impossible_limits_are_refused_with_the_engine_message() -> Result {
    let bench = Bench::new(22, DockerOptions::default())?;
    bench.plan("true", 500)?;
    let resources = Resources { cpu_millis: 500, memory_mib: 1 };
    let error = bench.executor.start(ContainerSpec { resources, ..bench.spec(IMAGE, 0) }).await;
    assert!(matches!(&error, Err(Error::Refused { why, .. }) if why.contains("emory limit")), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn missing_image_at_start_is_not_the_jobs_fault() -> Result {
    let bench = Bench::new(23, DockerOptions::default())?;
    bench.plan("true", 500)?;
    let error = bench.executor.start(bench.spec("troupe/never-there:local", 0)).await;
    assert!(
        matches!(&error, Err(Error::ImageGone(why)) if why.to_lowercase().contains("no such image")),
        "{error:?}"
    );
    Ok(())
}

#[tokio::test]
async fn wait_and_stop_are_not_limited_by_the_answer_timeout() -> Result {
    let options = DockerOptions { answer: Duration::from_secs(1), ..DockerOptions::default() };
    let bench = Bench::new(24, options)?;
    // The job takes longer to end than the executor waits for other answers.
    bench.plan("trap '' TERM; echo > ready; while true; do sleep 0.1; done", 3000)?;
    // Start it with an executor that has the usual timeout. The impatient one then finds the container.
    let patient = DockerEngine::connect(bench.node, init_binary::install(bench.dir.path())?)?;
    let id = patient.start(bench.spec(IMAGE, 0)).await?;
    let waits = bench.executor.wait(&id);
    let ready = bench.dir.path().join("workspace/ready");
    let stops = async {
        while !ready.exists() {
            tokio::task::yield_now().await;
        }
        bench.executor.stop(&id, Duration::from_secs(60)).await
    };
    let (exit, stopped) =
        tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(waits, stops) }).await?;
    stopped?;
    assert_eq!(exit?.code, 1, "init itself ended in order");
    Ok(())
}

#[tokio::test]
async fn removed_network_is_created_again_and_the_slot_is_listed() -> Result {
    let bench = Bench::new(25, DockerOptions::default())?;
    bench.plan("true", 500)?;
    // The container was created and not started, because its node died. Then someone removed its unused
    // network.
    let network = format!("troupe-{}-slot-3", bench.node);
    said(&["network", "create", "--label", &format!("troupe.node={}", bench.node), &network])?;
    let labels =
        [("node", bench.node.to_string()), ("attempt", bench.attempt.to_string()), ("fence", "7".to_owned())]
            .map(|(key, value)| format!("--label=troupe.{key}={value}"));
    let name = format!("--name=troupe-{}", bench.attempt).replace('/', "-");
    let net = format!("--network={network}");
    let made: Vec<&str> =
        ["create", &name, &net].into_iter().chain(labels.iter().map(String::as_str)).collect();
    said(&[&made[..], &[IMAGE, "true"]].concat())?;
    // Podman keeps a network while a container refers to it.
    if is_podman()? {
        said(&["rm", name.trim_start_matches("--name=")])?;
    }
    said(&["network", "rm", &network])?;
    let mut tries = 0;
    let id = loop {
        match bench.executor.start(bench.spec(IMAGE, 3)).await {
            Ok(id) => break id,
            Err(Error::Unreachable(_)) if tries < 2 => tries += 1,
            Err(error) => return Err(error.into()),
        }
    };
    assert_eq!(bench.executor.wait(&id).await?.code, 0);
    let found = bench.executor.list().await?;
    assert_eq!(found.len(), 1, "{found:?}");
    if tries > 0 {
        assert_eq!(found[0].slot, Some(3), "the executor created it again");
    }
    bench.executor.remove(&id).await?;
    let id = bench.executor.start(bench.spec(IMAGE, 3)).await?;
    let found = bench.executor.list().await?;
    assert_eq!(found.iter().map(|f| (f.id.clone(), f.slot)).collect::<Vec<_>>(), [(id, Some(3))]);
    Ok(())
}
