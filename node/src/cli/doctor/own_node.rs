//! Checks what this machine's node needs to start, and asks it about its cluster if it runs.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;

use api::dto::{ConfigSource, ConfigView, ConnectionCheckView, FindingView, HealthView, NodeView};
use api::operations::config::ListConfig;
use api::operations::connections::{CheckConnection, ListConnections};
use api::operations::nodes::{GetHealth, ListNodes};
use api::operations::probes::Ready;
use client::cluster_options::ClusterOptions;
use futures::future::join_all;

use super::finding::{Check, Finding, PATIENCE, blocking, read_text, within};
use super::subject::{Stage, Subject};
use crate::cli::setup::{local_url, self_signed};
use crate::cli::{Client, Failure, output};
use crate::config::{Config, Role, stored};

const READ_LOG: &str = "read the node's log, as with `journalctl -u troupe`";

/// Returns a client for the node, with the user's token or else with the cluster's first one.
pub fn client(config: &Config, options: ClusterOptions<'_>) -> Result<Client, Failure> {
    let addrs = [local_url(config)];
    let certificate = self_signed(config);
    let options = ClusterOptions { addrs: &addrs, ca: certificate.as_deref().or(options.ca), ..options };
    let client = options.client()?;
    if !client.token().is_empty() {
        return Ok(client);
    }
    Client::with_ca(&addrs, &read_text(config.node.data_dir.join(raft_store::TOKEN_FILE)), options.ca)
}

/// Returns the node's configuration with the cluster's stored settings, and trusts their CAs. None if the node does
/// not list them, as a worker does not.
pub async fn adopt_stored_settings(client: &Client, file: &Config) -> Option<Config> {
    let listed = within(PATIENCE / 2, client.get(&ListConfig {})).await.ok()?.items;
    let known = file.shared_values();
    let parse = |one: ConfigView| {
        let value = stored::parse_like(known.get(one.name.as_str())?, &one.value).ok()?;
        // These are incomplete without their stored credentials, and no check calls them.
        let needs_secret = one.name == "mail.user" || one.name.ends_with(".bucket");
        (one.source == ConfigSource::Stored && !needs_secret).then_some((one.name, value))
    };

    let config = file.with_overrides(&listed.into_iter().filter_map(parse).collect()).ok()?;
    config.network.adopt().ok()?;
    Some(config)
}

pub async fn list_nodes(client: &Client) -> Option<Vec<NodeView>> {
    Some(within(PATIENCE / 2, client.get(&ListNodes {})).await.ok()?.items)
}

pub async fn check_start(subject: &Subject) -> Vec<Finding> {
    let mut findings = match subject.stage {
        Stage::Unreadable => {
            return vec![Check::Node.unchecked("cannot read the node's configuration or data")];
        }
        Stage::New => return check_listeners(&subject.config),
        Stage::Stopped => check_listeners(&subject.config),
        Stage::Running => Vec::new(),
    };
    let config = subject.config.clone();
    let check = move || crate::server::check_files(&config).map_err(|error| error.to_string());
    findings.push(match blocking(check).await.flatten() {
        Ok(()) => Check::Node.passed("its certificates and keys are valid"),
        Err(why) => Check::Node.failed(why, "correct or restore that file; the node needs it to start"),
    });
    if subject.stage == Stage::Stopped {
        findings.push(Check::Node.failed(
            format!("the node {} is not running", subject.config.node.name),
            format!("mend any other failure, and start it. If it stops again, {READ_LOG}"),
        ));
    }
    findings
}

fn check_listeners(Config { node, http, cluster, metrics, .. }: &Config) -> Vec<Finding> {
    let of_peer = (node.role == Role::Peer).then_some(("cluster.listen", &cluster.listen));
    let all = [("http.listen", &http.listen), ("metrics.listen", &metrics.listen)].into_iter().chain(of_peer);
    let faults = all.filter_map(|(setting, address)| {
        let error = TcpListener::bind(address).err()?;
        let remedy = match error.kind() {
            ErrorKind::AddrInUse => "stop the program that `ss -ltnp` shows at that port",
            ErrorKind::AddrNotAvailable => "give this machine that address again",
            _ => "run as root",
        };
        let cause = format!("cannot listen on {address}: {error}");
        Some(Check::Ports.failed(cause, format!("{remedy}, or change {setting}")))
    });
    Check::Ports.passed_unless(faults.collect(), "the node's ports are free")
}

pub async fn check_running(client: &Client, Config { http, .. }: &Config) -> Vec<Finding> {
    let (ready, health, mut findings) = tokio::join!(
        within(PATIENCE, Box::pin(client.get(&Ready {}))),
        within(PATIENCE, Box::pin(client.get(&GetHealth {}))),
        Box::pin(check_connections(client))
    );
    findings.push(match ready {
        Ok(_) if http.is_tls() && !http.public_url.is_empty() => {
            Check::Node.unchecked("a node at http.public_url is ready, but it may be another one")
        }
        Ok(_) => Check::Node.passed("the node is running and ready"),
        Err(why) => Check::Node.failed(format!("the node is running, but not ready: {why}"), READ_LOG),
    });
    match health {
        Ok(health) => findings.extend(judge_health(health)),
        Err(why) => findings.push(Check::Cluster.unchecked(format!(
            "cannot ask for health and the list of peers: {why}; `troupe login` or TROUPE_TOKEN gives access"
        ))),
    }
    findings
}

fn judge_health(health: HealthView) -> Vec<Finding> {
    let judge = |FindingView { severity, problem, advice, .. }| {
        (severity != "notice")
            .then(|| Check::Cluster.failed(problem, advice).only_warning_if(severity != "critical"))
    };
    Check::Cluster.passed_unless(health.findings.into_iter().filter_map(judge).collect(), health.summary)
}

async fn check_connections(client: &Client) -> Vec<Finding> {
    let connections = match within(PATIENCE, client.get(&ListConnections {})).await {
        Ok(page) => page.items,
        Err(why) => {
            return vec![Check::Sources.unchecked(format!("cannot list the connected forges: {why}"))];
        }
    };
    let checks = connections.into_iter().map(|connection| async move {
        let name = connection.name;
        let operation = CheckConnection { connection: name.clone(), repo: None };
        let judge = |one: ConnectionCheckView| {
            let cause = format!("connection {name}: {}: {}", one.name, one.detail);
            let fault =
                Check::Sources.failed(cause, format!("mend that, and run `troupe connection check {name}`"));
            (one.outcome != "passed").then(|| fault.only_warning_if(one.outcome == "warning"))
        };
        match within(2 * PATIENCE, async { client.call(&operation).await?.parse() }).await {
            Ok(page) => {
                let faults = page.items.into_iter().filter_map(judge).collect();
                Check::Sources.passed_unless(faults, format!("connection {name} works"))
            }
            Err(why) => vec![Check::Sources.unchecked(format!("cannot check connection {name}: {why}"))],
        }
    });
    join_all(checks).await.concat()
}

/// Runs the agent's self-test, which has its own time limits, because it must delete its machine.
pub async fn check_driver(Subject { config, stage, .. }: &Subject) -> Finding {
    if *stage == Stage::Running {
        return Check::Driver.unchecked("the running node uses the driver's machines; stop it to try one");
    }
    // The driver's files go into the data directory, where the node must be able to use them.
    let user = rustix::process::geteuid().as_raw();
    if !config.node.data_dir.metadata().is_ok_and(|folder| folder.uid() == user) {
        return Check::Driver.unchecked("only the owner of node.data_dir can try the driver");
    }
    output::notice("trying a machine of the driver, which can take minutes");
    let tested = match crate::driver::install(&config.driver, &config.node.data_dir) {
        Ok(driver) => machines::self_test::run(&driver, &|_| {}).await.map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    match tested.map(|machine| machine.restriction) {
        Ok(None) => Check::Driver.passed("a machine of the driver has passed the self-test"),
        Ok(Some(restriction)) => {
            Check::Driver.warning("the machine restricts its jobs", restriction.remedy())
        }
        Err(why) => {
            Check::Driver.failed(why, "correct driver.command, and set it up with `troupe driver test`")
        }
    }
}
