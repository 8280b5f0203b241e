//! Tries Docker with containers: first the helpers and networks that a node needs, and then a real job.

use std::path::Path;
use std::time::Duration;

use containers::{ContainerEngine as _, DockerEngine};
use domain::Capacity;

use super::disks::{self, Purpose};
use super::docker::{self, Docker};
use super::finding::{Check, Finding, read_text, within};
use super::job_answers::{self, Answers};
use super::job_run::{self, ENGINE_JOB, PROBE_JOB};
use super::reach::Contact;
use super::subject::{Stage, Subject};
use super::{host_rules, images, limits, remedies, routes};
use crate::cli::Failure;
use crate::cli::interrupts::Interrupts;
use crate::cli::local_run::{self, LocalNode};
use crate::config::{self, Config};

/// The checks that need containers.
const CHECKS: [Check; 7] =
    [Check::Firewall, Check::Job, Check::Signals, Check::Service, Check::Engine, Check::Network, Check::Mtu];

pub struct JobTrial<'a> {
    pub subject: &'a Subject,
    pub docker: &'a Docker,
    pub folder: &'a Path,
    /// What the job should reach.
    pub servers: Vec<Contact>,
    pub limit: Duration,
}

/// Marks the checks that need containers and have no result.
pub fn not_reached(findings: &[Finding]) -> Vec<Finding> {
    let missing = CHECKS.into_iter().filter(|check| findings.iter().all(|finding| finding.check != *check));
    missing.map(|check| check.unchecked("a failure keeps this check from running")).collect()
}

pub fn check_forwarding() -> Option<Finding> {
    (limits::sysctl("net.ipv4.ip_forward") == Some(0)).then(|| {
        // A node in a container sees another value than Docker, so only the job can prove the fault.
        Check::Network.warning(
            "net.ipv4.ip_forward is 0, so containers reach no other machine",
            "run `sysctl net.ipv4.ip_forward=1`, and correct it in /etc/sysctl.conf and /etc/sysctl.d",
        )
    })
}

fn failure(check: Check, what: &str, error: impl ToString) -> Finding {
    let error = error.to_string();
    check.failed(format!("{what}: {error}"), remedies::for_container(&error))
}

/// Leaves out the general advice of the engine's errors, because a finding has its own.
fn engine_failure(check: Check, what: &str, error: containers::Error) -> Finding {
    match error {
        containers::Error::Unreachable(why) | containers::Error::Machine { why, .. } => {
            failure(check, what, why)
        }
        containers::Error::Refused { why, .. } => failure(check, what, why),
        other => failure(check, what, other),
    }
}

impl JobTrial<'_> {
    /// Removes what it has created, also after an interrupt.
    pub async fn run(&self, interrupts: &Interrupts) -> Vec<Finding> {
        let runner_image = images::find_runner_image(&self.docker.engine, &self.subject.config).await;
        // Outside the time limit, so that a leftover that stays is named, and does not look like a fault of the node.
        Box::pin(local_run::remove_abandoned(&config::Executor::Docker, self.folder, interrupts)).await;
        let node = match within(self.limit, Box::pin(self.start_node(runner_image.clone()))).await {
            Ok(node) => node,
            Err(why) => {
                let remedy =
                    "check the disk of node.data_dir, this user's limits, and that loopback is up and open";
                return vec![Check::Job.failed(format!("cannot start a temporary node: {why}"), remedy)];
            }
        };
        let mut findings = Vec::new();
        let steps = Box::pin(self.try_node(&node, runner_image.is_some(), interrupts, &mut findings));
        let ended = tokio::time::timeout(self.limit, steps).await;
        let has_run = findings.iter().any(|finding| finding.check == Check::Job);
        let late = if has_run { Check::Engine } else { Check::Job }.failed(
            format!("timed out after {} s waiting for the job", self.limit.as_secs()),
            "on a busy machine, raise --timeout. If `docker run` hangs too, restart containerd and Docker",
        );
        findings.extend(ended.map_or(Some(late), Result::err));
        if let Err(error) = Box::pin(node.stop(interrupts)).await {
            findings.push(Check::Docker.warning(error, "run this command again, which removes them"));
        }
        findings
    }

    async fn start_node(&self, runner_image: Option<String>) -> Result<LocalNode, Failure> {
        let own = &self.subject.config;
        let mut config = Config::default();
        config.raft.min_free_mib = own.raft.min_free_mib;
        config.runner = config::Runner {
            // With an image of its own, the node builds no runner image.
            default_image: runner_image.unwrap_or_else(|| "none".to_owned()),
            user: own.runner.user.clone(),
            pids: own.runner.pids,
            engine_capabilities: own.runner.engine_capabilities.clone(),
            // All nodes of a machine share one set of rules, which must stay as it is.
            reachable: vec!["*".to_owned()],
            ..config::Runner::default()
        };
        local_run::check_engine(&mut config).await?;
        // The job then meets the real node's disk, and Docker sees the folder even if this runs in a container.
        LocalNode::start(config, &[], self.folder).await
    }

    /// Returns the failure that has kept it from going on.
    async fn try_node(
        &self,
        node: &LocalNode,
        has_image: bool,
        interrupts: &Interrupts,
        findings: &mut Vec<Finding>,
    ) -> Result<(), Finding> {
        let Subject { config, stage, .. } = self.subject;
        let Some(engine) = node.engine() else { return Ok(()) };
        let no_container = |error| engine_failure(Check::Job, "Docker cannot start a container", error);
        let empty_image = engine.empty_image().await.map_err(no_container)?;
        // Before the rules, so that a network that the node creates meanwhile does not seem to lack them.
        let routes = routes::parse(&read_text(routes::FILE));
        let (rules, firewall, folders) = tokio::join!(
            Box::pin(engine.host_rules()),
            Box::pin(check_firewall(engine, config)),
            self.check_other_disks(engine)
        );
        findings.extend(folders);
        let rules = rules.map_err(no_container)?;
        let has_rules = !firewall.has_failed() && !self.docker.facts.is_podman;
        findings.push(firewall);
        findings.extend(host_rules::judge_node_networks(&rules, &routes).filter(|_| has_rules));
        if rules.is_empty() {
            findings.push(Check::Ports.unchecked("the firewall has no rules, or they cannot be read"));
        }
        findings.extend(host_rules::judge_ports(&rules, config, *stage == Stage::New));
        // A node that has run has its networks already.
        let slots = if *stage == Stage::New { config.node.slots.min(Capacity::BASE_SLOTS) } else { 1 };
        for slot in 0..slots {
            let what = format!("Docker cannot create the network for slot {}", slot + 1);
            engine
                .create_slot_network(slot)
                .await
                .map_err(|error| engine_failure(Check::Network, &what, error))?;
        }
        let suspect =
            check_forwarding().or_else(|| host_rules::forwarding_fault(&rules).filter(|_| has_rules));
        // Not earlier: Docker would finish a network that was asked for, and only after the clean-up.
        tokio::select! {
            biased;
            () = interrupts.wait_for(1) => Ok(()),
            ended = Box::pin(self.run_jobs(node, &empty_image, has_image, suspect, findings)) => ended,
        }
    }

    async fn run_jobs(
        &self,
        node: &LocalNode,
        empty_image: &str,
        has_image: bool,
        suspect: Option<Finding>,
        findings: &mut Vec<Finding>,
    ) -> Result<(), Finding> {
        let tries_engine = has_image && docker::check_kernel().is_none();
        if !has_image {
            findings.push(
                Check::Engine.unchecked("Docker in jobs needs the runner image, which is not built yet"),
            );
        }
        let workflow = job_run::workflow(empty_image, &job_answers::questions(&self.servers), tries_engine);
        let handle = node.handle();
        let run = Box::pin(local_run::start_text(&handle, &workflow)).await;
        let (run, _git_server) = run.map_err(|error| {
            let remedy = "check git's installation and /etc/gitconfig, and that loopback is open";
            Check::Job.failed(format!("cannot start a run: {error}"), remedy)
        })?;
        let log = Box::pin(job_run::wait(&handle.client, run, PROBE_JOB)).await;
        let log = log.map_err(|why| failure(Check::Job, "a small job has failed", why))?;
        findings.push(Check::Job.passed("a job has checked out a commit and run a step"));
        findings.extend(Answers(&log).judge(&self.servers, suspect));
        if tries_engine {
            let log = Box::pin(job_run::wait(&handle.client, run, ENGINE_JOB)).await;
            log.map_err(|why| failure(Check::Engine, "a job cannot use Docker", why))?;
            findings.push(Check::Engine.passed("a job has run a container in its own Docker engine"));
        }
        Ok(())
    }

    /// Only a container shows where containerd keeps the images.
    async fn check_other_disks(&self, engine: &DockerEngine) -> Vec<Finding> {
        let folders = match engine.data_directories().await {
            Ok(folders) => folders,
            Err(error) => return vec![Check::Disks.unchecked(error)],
        };
        let dockers = &self.docker.facts.directory;
        let other = folders.into_iter().find(|folder| folder != dockers);

        let mut findings = Vec::new();
        if let Some(folder) = other.clone() {
            findings.push(disks::check(Purpose::Docker, folder, &self.subject.config).await);
        }
        if let Some(data) = self.subject.folder.clone() {
            findings.extend(disks::check_renaming(other.unwrap_or_else(|| dockers.clone()), data).await);
        }
        findings
    }
}

async fn check_firewall(engine: &DockerEngine, config: &Config) -> Finding {
    if crate::engine_options::reachable(config).contains(&containers::Reachable::Everything) {
        return Check::Firewall.unchecked("runner.reachable turns the rules for jobs off");
    }
    if let Err(error) = engine.try_firewall().await {
        return engine_failure(Check::Firewall, "cannot set the rules for jobs with iptables", error);
    }
    if config.runner.network_guard
        && let Err(error) = engine.try_guard_rules().await
    {
        let fault = engine_failure(Check::Firewall, "cannot set the network guard's rules", error);
        let remedy =
            "install ip6tables and the kernel's netfilter modules, or set runner.network_guard = false";
        return Check::Firewall.warning(fault.detail, remedy);
    }
    Check::Firewall.passed("iptables takes the rules for jobs")
}
