//! Tells people what machine a job was given, and what to do if it failed for lack of something.

use std::io;

use common::{size, text};
use containers::runner_images::RUNNER_IDS;
use containers::sidecar::ImageIdentity;
use diagnosis::{Lack, find_lack};
use domain::{DockerAccess, NewDefault, Repo};
use expansion::clock;
use replication::logs::Collector;
use runner_image::{DEFAULT_NAME, ImageTag, NAME_PREFIX};
use storage::logs::Line;

use super::attempt::RunningAttempt;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;

/// How many of a failed step's last lines are searched. A program that the step could do without is further up.
const SEARCHED_LINES: u64 = 200;
/// Longer lines are data, not messages.
const MAX_LINE_BYTES: usize = 4096;

/// Waits until this node has the job's image, if that is a runner image, and says in the log what it waits for.
/// The wait does not count towards the job's time limit.
pub(super) async fn wait_for_runner_image(running: &mut RunningAttempt) -> Result<(), AttemptError> {
    let node = std::sync::Arc::clone(&running.node);
    let image = running.inputs.image.clone();
    let Some(images) = node.runner_images.get().filter(|images| images.knows(&image)) else { return Ok(()) };
    let (sender, mut lines) = tokio::sync::mpsc::unbounded_channel();
    let mut resolved = std::pin::pin!(images.resolve(&image, move |line| drop(sender.send(line.to_owned()))));
    let mut result = None;
    loop {
        let next = async {
            tokio::select! {
                done = &mut resolved, if result.is_none() => result = Some(done),
                Some(line) = lines.recv() => return Some(line),
                else => {}
            }
            lines.try_recv().ok()
        };
        match running.unless_ended(next).await? {
            Some(line) => running.log.write_message(0, &format!("image {image}: {line}")).await,
            None => break,
        }
    }
    match result {
        Some(Err(error)) => {
            let why = format!("cannot build the image {image}: {error}; see `troupe image`");
            Err(if error.is_of_this_node() { AttemptError::Node(why) } else { AttemptError::Job(why) })
        }
        _ => Ok(()),
    }
}

/// Returns the user of the job's container, in Docker's notation.
fn job_user<'a>(running: &'a RunningAttempt, image: &'a ImageIdentity) -> &'a str {
    let default_user = running.node.executor.preparing().and_then(|executor| executor.default_user());
    running.inputs.containers.extras.options.user.as_deref().or(default_user).unwrap_or(&image.user)
}

/// Returns the ids that the job will have, if they are known and this node must give files to them.
pub(super) fn expected_owner(running: &RunningAttempt, image: &ImageIdentity) -> Option<(u32, u32)> {
    let ids = match job_user(running, image) {
        "runner" if image.is_runner => RUNNER_IDS,
        other => {
            let (user, group) = other.split_once(':').unwrap_or((other, other));
            let user = user.parse().ok()?;
            (user, group.parse().unwrap_or(user))
        }
    };
    (ids.0 != 0 && rustix::process::geteuid().is_root()).then_some(ids)
}

/// Begins the log with what the job was given. Ad hoc jobs are left out, because programs read their logs as the
/// output of a command.
pub(super) async fn describe(running: &mut RunningAttempt, image: &ImageIdentity) {
    let inputs = &running.inputs;
    let Some((_, repo)) = &inputs.repo else { return };
    let user = match job_user(running, image) {
        "" | "0" | "0:0" => "root".to_owned(),
        "runner" if image.is_runner => "runner, with sudo".to_owned(),
        other => other.to_owned(),
    };
    let docker = match repo.docker_access(&inputs.event) {
        _ if inputs.is_builder => "none, because a snapshot cannot hold an engine",
        DockerAccess::Rootful => "an engine of its own, with root on the node",
        DockerAccess::Rootless => "a rootless engine, which starts at its first use",
        DockerAccess::Denied(_) => "none",
    };
    let lines = [
        format!("image: {}", image_name(&inputs.image)),
        format!("user: {user}"),
        format!("size: {}", describe_size(inputs)),
        format!("token: {}", if inputs.has_forge_token() { "github.token is set" } else { "none" }),
        format!("Docker: {docker}"),
    ];
    // The names of an image and a user can be computed from secrets.
    for line in lines.map(|line| running.log.masked(&line)) {
        running.log.write_message(0, &line).await;
    }
}

/// Returns the name by which people know an image.
fn image_name(image: &str) -> String {
    match ImageTag::of_variant(image) {
        Some(tag) => {
            format!("{NAME_PREFIX}{} (built {})", tag.name, text::relative(tag.built_at.0, clock::now().0))
        }
        None => image.to_owned(),
    }
}

fn describe_size(inputs: &JobInputs) -> String {
    let cpus =
        |millis: u32| format!("{} CPU{}", f64::from(millis) / 1000.0, if millis == 1000 { "" } else { "s" });
    let limits = inputs.size.limits;
    let reserved = inputs.size.reserved_cpu_millis;
    let more = if limits.cpu_millis == reserved { "" } else { " and those that are idle" };
    let memory = match limits.memory_mib {
        0 => "unlimited".to_owned(),
        mib => format!("{} of", size::format(u64::from(mib) << 20)),
    };
    format!("{memory} memory, {}{more}", cpus(reserved))
}

/// Returns the step that has failed and the remedy, if its last lines say that the machine lacks something.
pub(super) async fn find_remedy(running: &RunningAttempt) -> io::Result<Option<(u16, String)>> {
    let RunningAttempt { node, inputs, task, log, .. } = running;
    let has_image = node.executor.sidecars().is_some();
    let Some(((_, repo), driver)) = inputs.repo.as_ref().zip(log.driver()).filter(|_| has_image) else {
        return Ok(None);
    };
    let failed = domain::decisive_step(&inputs.spec.steps, |step| driver.progress.steps.get(step)?.outcome);
    let outline = node.storage.log_outline(task.attempt).await?;
    let Some((step, section)) = failed.and_then(|step| Some((step, outline.section_of(step)?))) else {
        return Ok(None);
    };
    let lines = section.lines.start.max(section.lines.end.saturating_sub(SEARCHED_LINES))..section.lines.end;
    let LackSearch(lacks) =
        node.storage.collect_lines(task.attempt, &outline, lines, LackSearch(Vec::new())).await?;
    let remedy = lacks.iter().rev().find_map(|lack| remedy(lack, inputs, repo));
    Ok(remedy.map(|remedy| (step as u16, log.masked(&remedy))))
}

struct LackSearch(Vec<Lack>);

impl Collector for LackSearch {
    fn take(&mut self, line: Line<'_>) -> bool {
        if line.bytes.len() <= MAX_LINE_BYTES {
            self.0.extend(find_lack(&String::from_utf8_lossy(&common::ansi::strip(line.bytes))));
        }
        true
    }
}

/// Returns None if the job has what the line asks for.
fn remedy(lack: &Lack, inputs: &JobInputs, repo: &Repo) -> Option<String> {
    match lack {
        Lack::Tool(tool) => Some(tool_remedy(tool, inputs, repo)),
        Lack::Docker => match repo.docker_access(&inputs.event) {
            DockerAccess::Denied(why) => Some(format!("this job has no Docker engine: {why}")),
            DockerAccess::Rootful | DockerAccess::Rootless => None,
        },
        Lack::Root => {
            inputs.containers.extras.allows_sudo.then(|| {
                "steps run as the user runner, as on GitHub; put `sudo` before the command".to_owned()
            })
        }
        Lack::Token if inputs.has_forge_token() => None,
        Lack::Token => Some(format!(
            "github.token is empty in this job; set up a GitHub App ([github_app]), or store a token with \
             `troupe secret set {} GITHUB_TOKEN`, which runs for forks do not get; for a local run, add \
             `--secret GITHUB_TOKEN`",
            repo.name
        )),
    }
}

fn tool_remedy(tool: &str, inputs: &JobInputs, repo: &Repo) -> String {
    let advice = if inputs.image.starts_with(containers::runner_images::REPOSITORY) {
        "an administrator can add its package to image.packages; `troupe image` lists what the build has left out"
            .to_owned()
    } else if !inputs.containers.is_on_host {
        "name another image in `container`".to_owned()
    } else if !repo.edition().has(NewDefault::RunnerImage) && inputs.image == crate::BARE_IMAGE {
        format!(
            "an administrator can give jobs the tools of GitHub's runners with `troupe edition upgrade {}`",
            repo.name
        )
    } else {
        format!(
            "an administrator can choose another image with runner.default_image, runner.images or `troupe queue \
             policy`; {NAME_PREFIX}{DEFAULT_NAME} has the tools of GitHub's runners"
        )
    };
    format!(
        "{tool} is not on the PATH of the image {}; install it in an earlier step, or {advice}",
        image_name(&inputs.image)
    )
}
