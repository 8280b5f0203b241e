//! Starts a new node, through systemd or in this process, and waits until it is part of its cluster.

use std::path::Path;
use std::time::Duration;

use client::api_client::ApiRequest;
use domain::Release;
use tokio::process::Command;

use super::with_driver::PACKAGE_DRIVERS_DIR;
use super::{Args, PACKAGE_DIR};
use crate::cli::{Client, Failure, output, serve};
use crate::config::{Config, Role};
use api::operations::nodes::GetCluster;
use api::operations::probes::{NO_WORK_HEADER, Ready};
use api::{Code, Problem};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a new node gets to check its machine. After that, a fault such as a missing Docker is only a warning.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Without systemd, returns only when the node stops.
pub(super) async fn start(
    args: &Args,
    config: &Config,
    when_ready: impl AsyncFnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let ready = async {
        if config.http.listen.ends_with(":0") {
            if config.node.role == Role::Peer {
                output::warn([
                    "cannot wait for the node or print tokens, because http.listen has port 0; its log has the address",
                ]);
            }
            return Ok(());
        }
        wait_until_ready(config, args.ca_cert(config)?.as_deref()).await?;
        when_ready().await
    };
    if let Some(unit) = service_unit(&args.dir).filter(|_| !args.foreground) {
        if !Command::new("systemctl").args(["enable", "--quiet", "--now", &unit]).status().await?.success() {
            return Err(Problem::new(
                Code::Unavailable,
                format!("cannot start the service; see `journalctl -u {unit}`"),
            )
            .into());
        }
        return ready.await;
    }
    // The node goes on after a timeout: it may only be waiting for the others.
    let report = async {
        output::warn(ready.await.err());
        output::notice("the node runs in this process until you stop it; the same command starts it again");
        std::future::pending().await
    };
    let path = args.config_path();
    tokio::select! {
        biased;
        ended = serve::run(Some(&path), None) => ended,
        never = report => never,
    }
}

/// Returns the unit of the package that runs the node in this directory, if systemd has it.
fn service_unit(dir: &Path) -> Option<String> {
    let (file, unit) = match dir.strip_prefix(PACKAGE_DRIVERS_DIR) {
        Ok(name) => ("troupe@.service", format!("troupe@{}", name.display())),
        Err(_) if dir == Path::new(PACKAGE_DIR) => ("troupe.service", "troupe".to_owned()),
        Err(_) => return None,
    };
    let has_unit =
        Path::new("/run/systemd/system").exists() && Path::new("/usr/lib/systemd/system").join(file).exists();
    has_unit.then_some(unit)
}

pub(in crate::cli) fn local_url(Config { http, .. }: &Config) -> String {
    // A certificate is valid only for its name.
    if http.is_tls() {
        return http.base_url(&http.advertise);
    }
    format!("http://{}", http.listen).replace("//0.0.0.0:", "//127.0.0.1:").replace("[::]", "[::1]")
}

enum Readiness {
    Ready,
    /// The node is a working member, but cannot run jobs.
    NoWork(Failure),
}

async fn probe(client: &Client) -> Result<Readiness, Failure> {
    let response = client.send_unchecked(&ApiRequest::new(&Ready {})).await?;
    let takes_no_work = response.headers().contains_key(NO_WORK_HEADER);
    match client.check_status(response).await {
        Ok(response) => client.read::<api::dto::Ready>(response).await.map(|_| Readiness::Ready),
        Err(failure) if takes_no_work => Ok(Readiness::NoWork(failure)),
        Err(failure) => Err(failure),
    }
}

async fn wait_until_ready(config: &Config, ca_cert: Option<&Path>) -> Result<(), Failure> {
    let client = Client::with_ca(&[local_url(config)], "", ca_cert)?;
    let started = tokio::time::Instant::now();
    loop {
        let last = match probe(&client).await {
            Ok(Readiness::Ready) => break,
            Ok(Readiness::NoWork(failure)) if started.elapsed() >= CHECK_TIMEOUT => {
                output::warn([failure]);
                break;
            }
            Ok(Readiness::NoWork(failure)) | Err(failure) => failure,
        };
        // Waiting does not change which certificates this machine trusts.
        if last.is_invalid_certificate() {
            let why = format!(
                "cannot trust the node's certificate: {last}\nrun this command again with --ca-cert and the file of its issuer"
            );
            return Err(Problem::new(Code::Invalid, why).into());
        }
        if started.elapsed() >= READY_TIMEOUT {
            let way = match config.node.role {
                Role::Peer => format!("the other nodes can reach {}", config.cluster.advertise),
                Role::Worker => "it can reach the peers' cluster ports".to_owned(),
            };
            let why =
                format!("timed out waiting for the node: {last}\ncheck that {way}, and read the node's log");
            return Err(Problem::new(Code::Unavailable, why).into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// A new cluster refuses newer requests until it has agreed on its release, and each node that joins would delay that.
pub(super) async fn wait_for_release(client: &Client) -> Result<(), Failure> {
    let release = Release::current().to_string();
    let started = tokio::time::Instant::now();
    while client.call(&GetCluster {}).await?.parse()?.release != release {
        if started.elapsed() >= CHECK_TIMEOUT {
            output::warn([format!(
                "the cluster has not agreed on release {release} yet; see `troupe status`"
            )]);
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
