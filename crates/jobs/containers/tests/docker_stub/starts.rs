//! An engine that answers pings, but starts no container.

use std::time::Duration;

use containers::{ContainerEngine, Error, StartFault};
use hyper::Method;

use super::{LONG, Result, Say, Stub, spec};

const STARTED: Say = Say::This(204, "");

/// Returns an engine that creates containers, and gives this answer to each start.
fn engine_that_says(answer: Say) -> Result<Stub> {
    let stub = Stub::new(LONG)?;
    stub.creates_network("-slot-0");
    stub.says(Method::GET, "/_ping", Say::This(200, "OK"));
    stub.says(Method::GET, "/images/troupe-empty:1/json", Say::This(200, "{}"));
    stub.says(Method::POST, "/containers/create", Say::This(201, r#"{"Id":"c1","Warnings":[]}"#));
    stub.says(Method::POST, "/start", answer);
    Ok(stub)
}

async fn skip_seconds(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn unanswered_start_is_a_fault_until_a_trial_container_starts() -> Result {
    let stub = engine_that_says(Say::Nothing)?;
    let engine = &stub.executor;
    let wait = async {
        stub.asked("/c1/start", 1).await?;
        skip_seconds(20).await;
        Result::Ok(engine.check_starts())
    };
    let while_waiting = tokio::select! {
        started = engine.start(spec()) => panic!("{started:?}"),
        checked = wait => checked?,
    };

    assert!(matches!(while_waiting, Err(StartFault::Unanswered(_))), "{while_waiting:?}");
    engine.ping().await?;
    assert!(engine.check_starts().is_err(), "giving up the request proves nothing");

    stub.says(Method::POST, "/start", STARTED);
    engine.run_trial_if_in_doubt().await;
    assert_eq!(engine.check_starts(), Ok(()));

    engine.run_trial_if_in_doubt().await;
    assert_eq!(stub.count("-trial/start"), 1);
    Ok(())
}

#[tokio::test]
async fn failed_start_is_a_fault_if_the_trial_fails_too() -> Result {
    let stub = engine_that_says(Say::This(500, r#"{"message":"containerd: connection error"}"#))?;
    let engine = &stub.executor;
    let started = engine.start(spec()).await;
    assert!(matches!(started, Err(Error::Unreachable(_))), "{started:?}");

    skip_seconds(5).await;
    engine.run_trial_if_in_doubt().await;
    let checked = engine.check_starts();
    assert!(
        matches!(&checked, Err(StartFault::TrialFailed(why)) if why.contains("containerd")),
        "{checked:?}"
    );

    stub.says(Method::POST, "/start", STARTED);
    engine.run_trial_if_in_doubt().await;
    assert_eq!(engine.check_starts(), Ok(()));
    Ok(())
}

#[tokio::test]
async fn refused_start_fails_the_job_only_if_an_empty_container_starts() -> Result {
    let stub = engine_that_says(Say::This(400, r#"{"message":"runc: executable file not found in $PATH"}"#))?;
    let engine = &stub.executor;
    let started = engine.start(spec()).await;
    assert!(matches!(started, Err(Error::Machine { .. })), "{started:?}");
    assert!(engine.check_starts().is_err());

    stub.says(Method::POST, "-trial/start", STARTED);
    let started = engine.start(spec()).await;
    assert!(matches!(started, Err(Error::Refused { .. })), "{started:?}");
    assert_eq!(engine.check_starts(), Ok(()));
    Ok(())
}

#[tokio::test]
async fn trial_takes_another_name_if_its_last_container_cannot_be_removed() -> Result {
    let stub = engine_that_says(Say::This(400, r#"{"message":"no such program"}"#))?;
    stub.says(Method::DELETE, "-trial?", Say::This(500, r#"{"message":"device or resource busy"}"#));
    stub.says(Method::POST, "-trial-1/start", STARTED);

    let started = stub.executor.start(spec()).await;

    assert!(matches!(started, Err(Error::Refused { .. })), "{started:?}");
    assert_eq!(stub.executor.check_starts(), Ok(()));
    Ok(())
}

#[tokio::test]
async fn creation_that_is_refused_for_every_container_is_not_the_jobs_fault() -> Result {
    let stub = engine_that_says(STARTED)?;
    stub.says(Method::POST, "/containers/create", Say::This(400, r#"{"message":"unknown runtime"}"#));
    let started = stub.executor.start(spec()).await;
    assert!(matches!(started, Err(Error::Machine { .. })), "{started:?}");

    stub.says(Method::POST, "-trial", Say::This(403, r#"{"message":"this image is forbidden"}"#));
    let started = stub.executor.start(spec()).await;
    assert!(matches!(started, Err(Error::Refused { .. })), "{started:?}");
    Ok(())
}
