//! Waits for a job's image, and tells people what machine the job was given.

use common::size;
use containers::runner_images::RUNNER_IDS;
use containers::sidecar::ImageIdentity;
use domain::DockerAccess;
use job_protocol::work_wire::{CONTAINER_HOME, CONTAINER_PATHS_VARIABLE};

use super::ContainerExecutor;
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::inputs::job::JobInputs;
use attempt::inputs::plan;
use attempt::remedy::image_name;

#[derive(Debug, thiserror::Error)]
#[error("cannot build the image {image}: {source}; see `troupe image`")]
struct ImageBuildError {
    image: String,
    source: std::sync::Arc<runner_image::Error>,
}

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
            let error = ImageBuildError { image: image.clone(), source: error };
            Err(if error.source.is_of_this_node() {
                AttemptError::node(error)
            } else {
                AttemptError::job(error)
            })
        }
        _ => Ok(()),
    }
}

/// Says how a job with `container:` differs from GitHub's layout. One that cannot create it keeps its image's home.
pub(super) async fn check_home(
    executor: &ContainerExecutor,
    running: &mut RunningAttempt,
    image: &ImageIdentity,
) {
    if !running.inputs.env.contains_key(CONTAINER_PATHS_VARIABLE) {
        return;
    }
    let is_root = matches!(job_user(executor, running, image).split(':').next(), Some("" | "0" | "root"));
    let inputs = &mut running.inputs;

    let line = if !is_root || inputs.containers.extras.options.read_only {
        inputs.env.retain(|name, value| {
            name != CONTAINER_PATHS_VARIABLE && (name != "HOME" || value != CONTAINER_HOME)
        });
        "/github/home and /__w are missing, because the container is read-only or its user is not root"
    } else if plan::any_step(&inputs.spec.steps, &|step| super::requests::is_container_step(&step.action)) {
        "container steps have another /github/home than this container; pass files to them through the workspace"
    } else {
        return;
    };
    running.log.write_message(0, line).await;
}

/// Returns the user of the job's container, in Docker's notation.
pub(super) fn job_user<'a>(
    executor: &'a ContainerExecutor,
    running: &'a RunningAttempt,
    image: &'a ImageIdentity,
) -> &'a str {
    let default_user = executor.engine.preparing().and_then(|executor| executor.default_user());
    running.inputs.containers.extras.options.user.as_deref().or(default_user).unwrap_or(&image.user)
}

/// Returns the ids that the job will have, if they are known and this node must give files to them.
pub(super) fn expected_owner(
    executor: &ContainerExecutor,
    running: &RunningAttempt,
    image: &ImageIdentity,
) -> Option<(u32, u32)> {
    let ids = match job_user(executor, running, image) {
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
pub(super) async fn describe(
    executor: &ContainerExecutor,
    running: &mut RunningAttempt,
    image: &ImageIdentity,
) {
    let inputs = &running.inputs;
    let Some((_, repo)) = &inputs.repo else { return };
    let user = match job_user(executor, running, image) {
        "" | "0" | "0:0" => "root".to_owned(),
        "runner" if image.is_runner && inputs.containers.extras.allows_sudo() => {
            "runner, with sudo".to_owned()
        }
        other => other.to_owned(),
    };
    let docker = match cluster_state::docker_access(repo, &inputs.event) {
        _ if crate::reuse::builds_snapshot(running) => "none, because a snapshot cannot hold an engine",
        DockerAccess::Rootful => "an engine of its own, with root on the node",
        DockerAccess::Rootless => "a rootless engine, which starts at its first use",
        DockerAccess::Denied(_) => "none",
    };
    let lines = [
        format!("image: {}", image_name(&inputs.image)),
        format!("user: {user}"),
        format!("size: {}", describe_size(inputs)),
        inputs.describe_token(),
        format!("Docker: {docker}"),
    ];
    // The names of an image and a user can be computed from secrets.
    for line in lines.map(|line| running.log.masked(&line)) {
        running.log.write_message(0, &line).await;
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
    let idle = match inputs.size.idle_memory_mib {
        0 => String::new(),
        mib => format!("; up to {} more memory while it is idle", size::format(u64::from(mib) << 20)),
    };
    format!("{memory} memory, {}{more}{idle}", cpus(reserved))
}
