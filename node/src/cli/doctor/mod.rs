//! `troupe doctor`: finds out whether this machine can be a node, and says what to do if not (docs/adr/0096).
//!
//! Functions named `check` ask the machine. Those named `judge` turn its answers into findings, and do no I/O.

pub(crate) mod clock;
pub(crate) mod disks;
pub(crate) mod docker;
pub(crate) mod finding;
pub(crate) mod host_rules;
mod images;
mod job;
pub(crate) mod job_answers;
mod job_run;
pub(crate) mod limits;
mod own_node;
pub(crate) mod peers;
pub(crate) mod reach;
pub(crate) mod remedies;
pub(crate) mod report;
pub(crate) mod routes;
mod sources;
pub(crate) mod subject;

use std::path::PathBuf;
use std::time::Duration;

use client::cluster_options::ClusterOptions;
use futures::FutureExt as _;
use futures::future::OptionFuture;

use super::interrupts::Interrupts;
use super::setup::{CONFIG_FILE, PACKAGE_DIR};
use super::{Client, Failure, output};
use disks::Purpose;
use docker::Docker;
use finding::{Check, Finding, blocking, read_text};
use subject::{Stage, Subject};

/// How long `init` and `join` wait for the quick checks.
const SETUP_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Folder of the node, as given to `troupe init`. It need not exist yet.
    #[arg(long, default_value = PACKAGE_DIR)]
    dir: PathBuf,
    /// Configuration file of the node, instead of the one in that folder.
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    config: Option<PathBuf>,
    /// Also try the cluster port of this peer, as before joining it; can be repeated.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_peer, conflicts_with = "quick")]
    peer: Vec<String>,
    /// Only look, as `init` and `join` do: run no job, and call no other machine.
    #[arg(long)]
    quick: bool,
    /// Write a report without secrets to this file, for a bug report.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// How long the jobs may take [default: 30s, and up to 2m on a busy machine].
    #[arg(long, value_name = "DURATION",  value_parser = common::duration::parse)]
    timeout: Option<Duration>,
}

fn parse_peer(text: &str) -> Result<String, &'static str> {
    let is_valid = text
        .rsplit_once(':')
        .is_some_and(|(host, port)| url::Host::parse(host).is_ok() && port.parse::<u16>().is_ok());
    is_valid.then(|| text.to_owned()).ok_or("expected HOST:PORT, such as build-1:7071")
}

/// Returns the exit code: 1 if a check has failed.
pub async fn run(args: &Args, options: ClusterOptions<'_>, json: bool) -> Result<u8, Failure> {
    let path = args.config.clone().unwrap_or_else(|| args.dir.join(CONFIG_FILE));
    let loaded = load(path, args.config.is_some()).await.and_then(|subject| {
        subject.config.network.adopt().map_err(|error| error.to_string())?;
        Ok(subject)
    });
    let mut findings = Vec::new();
    let mut subject = match loaded {
        Ok(subject) => {
            let subject = find_data(subject, &mut findings).await;
            findings.extend(subject.describe());
            subject
        }
        Err(why) => {
            findings
                .push(Check::Config.failed(why, "correct that, or run as root if you cannot read the file"));
            Subject::unreadable()
        }
    };
    let is_quick = args.quick || subject.folder.is_none() || subject.lacks_its_file();
    let docker = Box::pin(check_quickly(&subject, &mut findings)).await;
    if is_quick {
        let why = if args.quick { "--quick leaves out" } else { "a fault keeps this command from trying" };
        findings.push(Check::Job.unchecked(format!("{why} the job, the network, the sources and the node")));
    } else {
        let client = (subject.stage == Stage::Running).then(|| own_node::client(&subject.config, options));
        let client = client.transpose().unwrap_or_else(|error| {
            findings.push(Check::Node.unchecked(format!("cannot call the node: {error}")));
            None
        });
        if let Some(client) = &client
            && let Some(config) = own_node::adopt_stored_settings(client, &subject.config).await
        {
            subject.config = config;
        }
        let examination = Examination { args, subject: &subject, docker, client };
        let interrupts = Interrupts::listen()?;
        tokio::select! {
            ended = Box::pin(examination.run(&interrupts, &mut findings)) => ended?,
            () = wait_for_second(&interrupts) => return Err(Failure::Interrupted),
        }
    }
    findings.iter_mut().for_each(|finding| report::redact(finding, &subject.config));
    // What needs attention comes last, where it stays on the screen.
    findings.sort_by_cached_key(|finding| (finding.outcome, finding.check, finding.detail.clone()));
    findings.dedup();
    if json {
        output::print_json(&report::to_json(&findings))?;
    } else {
        report::print(&findings)?;
    }
    if let Some(path) = &args.report {
        let text = format!("{:#}\n", report::for_bug_report(&findings, &subject.config));
        std::fs::write(path, text).map_err(super::join::file_error("write", path))?;
        output::notice(&format!("wrote {}; it names hosts and folders, so read it first", path.display()));
    }
    Ok(findings.iter().any(Finding::has_failed).into())
}

async fn wait_for_second(interrupts: &Interrupts) {
    interrupts.wait_for(1).await;
    output::notice("interrupted: removing what the checks have created; interrupt again to stop at once");
    interrupts.wait_for(2).await;
}

/// Prints what the quick checks find as warnings. `driver` is the one that the node is about to get.
pub(super) async fn warn_before_setup(path: PathBuf, driver: &[String]) {
    let mut findings = Vec::new();
    let checks = Box::pin(async {
        // The command itself reports a configuration that cannot be read.
        let Ok(mut subject) = load(path, false).await else { return };
        subject.config.driver.command.extend_from_slice(driver);
        let subject = find_data(subject, &mut findings).await;
        check_quickly(&subject, &mut findings).await;
    });
    if tokio::time::timeout(SETUP_PATIENCE, checks).await.is_err() {
        output::warn(["timed out checking Docker and the disks; run `troupe doctor`"]);
    }
    output::warn(
        findings.into_iter().filter_map(|one| Some(format!("{}\nhint: {}", one.detail, one.remedy?))),
    );
}

async fn load(path: PathBuf, is_required: bool) -> Result<Subject, String> {
    blocking(move || Subject::load(&path, is_required).map_err(|error| error.to_string())).await?
}

async fn find_data(subject: Subject, findings: &mut Vec<Finding>) -> Subject {
    let copy = subject.clone();
    blocking(move || copy.with_data_dir()).await.unwrap_or_else(|why| {
        let cause = format!("{} does not answer: {why}", subject.config.node.data_dir.display());
        findings.push(Check::Disks.failed(cause, "repair its mount, or change node.data_dir"));
        subject
    })
}

/// Changes nothing, and calls no other machine. Returns Docker if the node needs it and it is usable.
async fn check_quickly(subject: &Subject, findings: &mut Vec<Finding>) -> Option<Box<Docker>> {
    let config = &subject.config;
    findings.extend(limits::judge(&limits::Limits::read(), config, limits::sysctl));
    findings.push(limits::check_git().await);
    findings.push(match subject.folder.clone() {
        Some(folder) => disks::check(Purpose::Data, folder, config).await,
        None => Check::Disks.unchecked("the data directory was not measured"),
    });
    findings.push(disks::check(Purpose::Temporary, std::env::temp_dir(), config).await);
    if !subject.needs_docker() {
        findings.push(Check::Docker.unchecked("this node runs no jobs in Docker"));
        return None;
    }
    findings.extend(docker::check_kernel());
    findings.extend(routes::judge_overlaps(&routes::parse(&read_text(routes::FILE))));
    let docker = docker::connect(config).await.map_err(|fault| findings.push(fault)).ok()?;
    findings.extend(docker::judge(&docker.facts, config, rustix::process::geteuid().is_root()));
    // Podman turns forwarding on with its first container.
    findings.extend(job::check_forwarding().filter(|_| !docker.facts.is_podman));
    findings.push(disks::check(Purpose::Docker, docker.facts.directory.clone(), config).await);
    Some(docker)
}

/// The checks that follow the quick ones.
struct Examination<'a> {
    args: &'a Args,
    subject: &'a Subject,
    docker: Option<Box<Docker>>,
    /// For the node, if it runs.
    client: Option<Client>,
}

impl Examination<'_> {
    async fn run(&self, interrupts: &Interrupts, findings: &mut Vec<Finding>) -> Result<(), Failure> {
        let subject = self.subject;
        let config = &subject.config;
        output::notice("trying this machine");
        let has_failed =
            |all: &[Finding], check| all.iter().any(|one| one.check == check && one.has_failed());
        let folder = subject.folder.clone().unwrap_or_default();
        if !has_failed(findings, Check::Disks) {
            findings.push(disks::check_sync(folder.clone(), config).await);
            findings.extend(disks::check_owner(config.node.data_dir.clone()).await);
            findings.extend(disks::check_files(config.node.data_dir.clone()).await);
        }
        let (sources, peers) =
            tokio::join!(Box::pin(sources::contact_all(config)), Box::pin(self.contact_peers()));
        let of_sources = sources.iter().filter(|one| one.speaks_http()).map(|one| &one.contact);
        let contacts = Vec::from_iter(of_sources.chain(peers.iter().map(|one| &one.contact)).cloned());
        findings.push(reach::judge_names(&contacts, &read_text(reach::RESOLVER_FILE)));
        let for_jobs = sources.iter().filter(|_| subject.needs_docker());
        findings.extend(for_jobs.filter_map(|one| job_answers::judge_local_server(&one.contact, config)));
        let load = limits::load_per_cpu();
        findings.extend(limits::judge_load(load));
        let can_run = !has_failed(findings, Check::Disks) && !has_failed(findings, Check::Git);
        let trial = self.docker.as_deref().filter(|_| can_run).map(|docker| job::JobTrial {
            subject,
            docker,
            servers: job_answers::choose_servers(&contacts),
            limit: self.args.timeout.unwrap_or(limits::job_timeout(load)),
            folder: &folder,
        });
        let others = async {
            tokio::select! {
                found = Box::pin(self.check_servers(&sources, &peers)) => found,
                () = interrupts.wait_for(1) => Vec::new(),
            }
        };
        let (of_job, of_driver, others) = tokio::join!(
            OptionFuture::from(trial.as_ref().map(|trial| Box::pin(trial.run(interrupts)))),
            OptionFuture::from(config.driver.is_set().then(|| Box::pin(own_node::check_driver(subject)))),
            others
        );
        if interrupts.wait_for(1).now_or_never().is_some() {
            return Err(Failure::Interrupted);
        }
        findings.extend(of_job.into_iter().flatten().chain(of_driver).chain(others));
        if subject.needs_docker() {
            let missing = job::not_reached(findings);
            findings.extend(missing);
        }
        Ok(())
    }

    async fn contact_peers(&self) -> Vec<peers::Peer> {
        let nodes = OptionFuture::from(self.client.as_ref().map(own_node::list_nodes)).await.flatten();
        peers::contact_all(&self.subject.config, &self.args.peer, nodes).await
    }

    async fn check_servers(&self, sources: &[sources::Source], peers: &[peers::Peer]) -> Vec<Finding> {
        let config = &self.subject.config;
        let with_clock = async {
            let ((of_sources, source_times), (of_peers, peer_times), is_synchronized) =
                tokio::join!(sources::check(sources), peers::check(config, peers), clock::is_synchronized());
            let clock = clock::judge(source_times, &peer_times, is_synchronized);
            [of_sources, of_peers, clock].concat()
        };
        let mut checks = vec![
            with_clock.boxed_local(),
            sources::check_buckets(config).boxed_local(),
            own_node::check_start(self.subject).boxed_local(),
            peers::check_advertised(self.subject).boxed_local(),
        ];
        checks
            .extend(self.client.as_ref().map(|client| own_node::check_running(client, config).boxed_local()));
        if let Some(Docker { engine, facts }) = self.docker.as_deref() {
            checks.push(images::check(engine, config).boxed_local());
            checks.push(images::check_registries(engine, config).boxed_local());
            checks.push(images::check_intermediaries(facts).boxed_local());
        }
        futures::future::join_all(checks).await.concat()
    }
}
