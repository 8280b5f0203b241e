//! Sets the guard up through its helper, and keeps its firewall rules in place until either of them stops.

use std::sync::{Arc, Weak};
use std::time::Duration;

use domain::{NodeId, RecordGap};
use job_protocol::packet_wire::Request;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::capture::{Capture, kernel_has_ipv6};
use super::error::{GuardError, failed_to};
use super::helper::{Helper, HelperSocket};
use super::iptables::{Firewall, Ports};
use super::listeners::Listeners;
use super::rule_order::RuleState;
use crate::bridge::node_tag;
use crate::registry::SharedRegistry;
use crate::wire::dns::Resolver;

/// Other programs number their queues and log groups from 0.
const NUMBERS: std::ops::Range<u64> = 30_000..60_000;
/// How often the rules are checked while a restricted job runs, and otherwise.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(90);

/// Returns a script that sets every kind of rule that the guard uses. Run it only in a throwaway network namespace.
#[must_use]
pub fn trial_script() -> String {
    let firewall = Firewall {
        node_tag: node_tag(NodeId(0)),
        log_group: 1,
        queue: 1,
        ports: Ports { dns_udp: 1, dns_tcp: 1, proxy: 2 },
        proxy_ports: [3].into(),
        logs_machine: true,
        has_ipv6: kernel_has_ipv6(),
    };
    firewall.set_script()
}

struct CheckRequest {
    /// A bridge that is about to get another attempt.
    reused_bridge: Option<String>,
    done: oneshot::Sender<()>,
}

pub(crate) struct Connection {
    capture: Weak<Capture>,
    checks: mpsc::UnboundedSender<CheckRequest>,
    task: JoinSet<Result<(), GuardError>>,
}

impl Connection {
    pub(crate) async fn open(
        socket: HelperSocket,
        node: NodeId,
        resolves_on_host: bool,
        registry: SharedRegistry,
    ) -> Result<Self, GuardError> {
        let helper = socket.accept().await?;
        let of_engine = Resolver::parse(&helper.ask("read resolv.conf", &Request::ResolvConf).await?);
        let number = (NUMBERS.start + node.0 % (NUMBERS.end - NUMBERS.start)) as u16;
        let capture = Arc::new(Capture::open(&helper, number, Arc::clone(&registry)).await?);
        let listeners = Listeners::open(&helper, capture.has_ipv6()).await?;
        let firewall = Firewall {
            node_tag: node_tag(node),
            log_group: capture.log.number,
            queue: capture.queue.number,
            ports: listeners.ports,
            proxy_ports: egress::network().proxies().filter_map(url::Url::port_or_known_default).collect(),
            // Every version of Docker asks a server on loopback from the machine's network.
            logs_machine: resolves_on_host || of_engine.servers.iter().any(std::net::IpAddr::is_loopback),
            has_ipv6: capture.has_ipv6(),
        };
        helper.send(&Request::RunAtExit { script: firewall.remove_script() }).await?;
        let keeper = Keeper { helper, firewall, of_engine, registry };
        keeper.has_rules().await?;
        keeper.set_rules().await?;
        keeper.read_name_servers().await;
        let (checks, requests) = mpsc::unbounded_channel();
        let mut connection = Self { capture: Arc::downgrade(&capture), checks, task: JoinSet::new() };
        connection.task.spawn(async move {
            let ended = tokio::select! {
                ended = capture.serve_log() => ended,
                ended = capture.serve_queue(&keeper.helper) => ended,
                ended = listeners.serve(&capture) => ended,
                ended = keeper.keep_rules(&capture, requests) => ended,
            };
            keeper.registry.lock().add_gap(RecordGap::Restart);
            ended
        });
        Ok(connection)
    }

    pub(crate) fn capture(&self) -> Option<Arc<Capture>> {
        self.capture.upgrade()
    }

    /// Completes once the rules are known to be there. Fails if the guard stops first.
    pub(crate) fn check_rules(&self, reused_bridge: Option<String>) -> oneshot::Receiver<()> {
        let (done, answer) = oneshot::channel();
        let _has_stopped = self.checks.send(CheckRequest { reused_bridge, done });
        answer
    }

    pub(crate) fn take_failure(&mut self) -> Option<GuardError> {
        let ended = self.task.try_join_next()?.map_err(failed_to("serve the packets of jobs"));
        Some(ended.flatten().err().unwrap_or(GuardError::Stopped))
    }
}

struct Keeper {
    helper: Helper,
    firewall: Firewall,
    /// What the engine gave its containers when the helper started.
    of_engine: Resolver,
    registry: SharedRegistry,
}

impl Keeper {
    async fn run(&self, action: &'static str, script: String) -> Result<String, GuardError> {
        let request = Request::Run { script };
        tokio::time::timeout(SCRIPT_TIMEOUT, self.helper.ask(action, &request))
            .await
            .map_err(failed_to(action))?
    }

    async fn has_rules(&self) -> Result<bool, GuardError> {
        let output = self.run("check the firewall rules", self.firewall.check_script()).await?;
        let state = self.firewall.judge_check(&output);
        let mut registry = self.registry.lock();
        if state == RuleState::Open && registry.has_restricted() {
            tracing::warn!(
                ?output,
                "the network guard's rules are missing, unreadable or behind another program's"
            );
        }
        registry.rule_losses += u64::from(state == RuleState::Open);
        Ok(state == RuleState::Intact)
    }

    async fn set_rules(&self) -> Result<(), GuardError> {
        self.run("set the firewall rules", self.firewall.set_script()).await.map(drop)
    }

    /// Adds the node's own servers: the engine's may have changed, or be on a loopback that is not the node's.
    async fn read_name_servers(&self) {
        let own = tokio::fs::read_to_string("/etc/resolv.conf").await.unwrap_or_default();
        let mut resolver = self.of_engine.clone();
        let others =
            Resolver::parse(&own).servers.into_iter().filter(|one| !self.of_engine.servers.contains(one));
        resolver.servers.extend(others);
        self.registry.lock().set_resolver(resolver);
    }

    async fn keep_rules(
        &self,
        capture: &Capture,
        mut requests: mpsc::UnboundedReceiver<CheckRequest>,
    ) -> Result<(), GuardError> {
        let mut checked_at = Instant::now();
        loop {
            let mut waiting = Vec::new();
            tokio::select! {
                error = self.helper.stopped() => return Err(error),
                1.. = requests.recv_many(&mut waiting, usize::MAX) => {}
                () = tokio::time::sleep(CHECK_INTERVAL) => {
                    if checked_at.elapsed() < IDLE_CHECK_INTERVAL && !self.registry.lock().has_restricted() {
                        continue;
                    }
                }
            }
            if !self.has_rules().await? {
                self.set_rules().await?;
                self.registry.lock().add_gap(RecordGap::Restart);
            }
            self.read_name_servers().await;
            checked_at = Instant::now();
            for CheckRequest { reused_bridge, done } in waiting {
                if let Some(bridge) = reused_bridge {
                    capture.forget_connections(&self.helper, &bridge).await?;
                }
                let _has_ended = done.send(());
            }
        }
    }
}
