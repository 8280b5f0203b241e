//! Runs a step in a container of its own (`uses: docker://IMAGE`). That container has the same workspace,
//! network and limits as the job's container, which waits meanwhile.
//!
//! The workspace is mounted at the job's own path and at `/github/workspace`, as on GitHub.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use containers::{
    Bytestream, ContainerExtras, ContainerId, ContainerRole, ImageBuild, Mount, SidecarEngine, SidecarSpec,
};
use domain::{ActionSource, DockerAccess};
use futures::StreamExt;
use job_protocol::wire::{COMMAND_FILES, MAX_FILE, command_file_variables};
use rustix::fs::OFlags;
use storage::logs::Stream;
use traced::blocking;
use tracing::Instrument;
use workflow::steps::{Args, Image, input_variable};

use super::ContainerExecutor;
use super::images::ImageSource;
use super::machine::ContainerMachine;
use super::mounts::{self, GITHUB_HOME, GITHUB_WORKSPACE};
use super::reuse::action_images;
use attempt::disk::directories::AttemptDirectory;
use attempt::inputs::job::image_name;
use attempt::machine::container_features::{ContainerStep, ContainerStepError, ContainerStepOutput};
use attempt::machine::files::FilesError;
use attempt::machine::size::JobSize;
use attempt::machine::step::{OutputSender, RawInputs, StepContext};
use attempt::node::toolkit;

/// Where a container step finds the files for setting outputs and variables. The path is the same on GitHub.
const COMMAND_FILES_MOUNT: &str = "/github/file_commands";
const ARTIFACTS_FILE: &str = "artifacts";
/// How long to wait for the last output of a container that was stopped.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a container step until it exits, or reattaches to it after a node restart.
pub(super) async fn run(
    machine: &ContainerMachine,
    ctx: &StepContext,
    ContainerStep { image, credentials, entrypoint, args, with }: ContainerStep,
) -> Result<ContainerStepOutput, ContainerStepError> {
    let ContainerMachine { executor, directories, .. } = machine;
    let node = &ctx.node;
    let sidecars = executor.engine.sidecars().ok_or(ContainerStepError::NoContainers)?;
    if machine.folders.are_in_container() {
        return Err(ContainerStepError::Unexpected);
    }
    let (entrypoint, command) = parse_command(&entrypoint, args);
    let files = directories.staging.join(format!("files-{}", ctx.order));
    let number = u16::try_from(ctx.order).map_err(|_| ContainerStepError::TooManySteps)?;
    let part = ContainerRole::Step(number);
    let already_exists = find_container(executor, ctx, &part).await?.is_some();
    // From here on the container may exist, so it must be stopped if the step is abandoned.
    let mut stop = StopGuard { executor, ctx, part: Some(part.clone()), output: None };
    if already_exists {
        ctx.output.write_line("The node was restarted. Output of the step from its start, as far as the engine has kept it:").await;
    } else {
        let own = files.clone();
        let home = directories.step_home();
        let created = blocking(move || create_command_files(&own).and_then(|()| make_writable(&home))).await;
        created.map_err(|error| FilesError::file("make", "files for the step", error))?;
    }
    let mut mounts = vec![
        Mount::writable(files.clone(), COMMAND_FILES_MOUNT),
        Mount::writable(directories.step_home(), GITHUB_HOME),
    ];
    mounts.extend(mounts::workspace(&ctx.workspace, directories));
    mounts.push(Mount::writable(directories.workspace.clone(), GITHUB_WORKSPACE));
    mounts.push(directories.event_mount());
    mounts.push(mounts::temp(machine));
    mounts.extend(docker_socket(directories, ctx).await);
    let access = toolkit::read_access(directories.clone()).await;
    let access = access.map_err(|error| FilesError::file("read", "the job's runtime token", error))?;
    mounts.extend(access.is_some().then(|| mounts::toolkit(directories)));
    let caches = job_context::contexts::cache_access(&ctx.node.replica.view(), ctx.attempt.job);
    let defaults =
        access.zip(caches).map(|(access, caches)| access.variables(ctx.attempt, &caches)).unwrap_or_default();
    let is_pulled = matches!(image, Image::Name(_));
    let (container, image) = match image {
        Image::Name(name) => {
            let source = ImageSource { executor, name: image_name(&name), credentials: credentials.as_ref() };
            let container = format!("docker://{}", source.name);
            let ready = executor.pull_image(ctx.attempt, &container, source).await?;
            if let Some(warning) = &ready.warning {
                ctx.output.warn(warning).await;
            }
            (container, ready.name)
        }
        Image::Dockerfile { source, directory, file } => {
            // After a restart, reuse the image of the running container. The step may have changed the Dockerfile.
            let image_file = directories.staging.join(format!("image-{}", ctx.order));
            let image = match tokio::fs::read_to_string(&image_file).await {
                Ok(image) if already_exists => image,
                _ => {
                    let image =
                        build_image(machine, ctx, sidecars, source.as_deref(), &directory, &file).await?;
                    let written = tokio::fs::write(&image_file, &image).await;
                    written.map_err(|error| FilesError::file("write", image_file.display(), error))?;
                    image
                }
            };
            let action = source.map_or_else(|| ".".to_owned(), |source| source.reference());
            (Path::new(&action).join(directory).join(file).display().to_string(), image)
        }
    };
    let devices = node.devices(ctx.attempt.job, &ctx.event)?;
    let spec = SidecarSpec {
        attempt: ctx.attempt,
        fence: ctx.fence,
        part,
        image,
        permit: directories.permit.clone(),
        mounts,
        workdir: Some(ctx.workspace.path.clone()),
        env: environment(
            &[
                vec![("HOME".to_owned(), GITHUB_HOME.to_owned())],
                ctx.network_variables.clone(),
                defaults,
                ctx.env.clone(),
            ]
            .concat(),
            &with,
        ),
        entrypoint,
        command,
        resources: ctx.resources,
        pids: node.options.pids,
        slot: ctx.slot,
        extras: ContainerExtras {
            devices,
            cpu_weight_millis: ctx.cpu_weight_millis,
            rights: ctx.rights,
            ..ContainerExtras::default()
        },
        lease: ctx.lease.clone(),
    };
    let source = ImageSource { executor, name: &spec.image, credentials: credentials.as_ref() };
    let start = || async {
        executor.record_image(ctx.attempt, &container, &spec.image).await?;
        sidecars.start_sidecar(spec.clone(), true).await
    };
    let started = if is_pulled { source.with_repull(start).await } else { start().await };
    let (id, output) = started?;
    copy_output(stop.output.insert(output), &ctx.output).await;
    stop.output = Some(futures::stream::empty().boxed());
    let exit = executor.engine.wait(&id).await?;
    if exit.oom_killed {
        ctx.output.write_line(&JobSize { memory_option: None, ..ctx.size }.out_of_memory_message()).await;
    }
    // The container is removed after its result is stored. Until then a restarted node must find it, or the
    // step would run again.
    stop.part = None;
    if tokio::fs::symlink_metadata(files.join(ARTIFACTS_FILE)).await.is_ok_and(|file| file.len() > 0) {
        ctx.output
            .warn("GITHUB_ARTIFACTS has no effect in a container step; declare these artifacts in a script")
            .await;
    }
    let read = blocking(move || read_command_files(&files)).await;
    let (files, bad_files) =
        read.map_err(|error| FilesError::file("open", "the files of the step", error))?;
    Ok(ContainerStepOutput { exit_code: i32::try_from(exit.code).unwrap_or(i32::MAX), files, bad_files })
}

async fn copy_output(from: &mut Bytestream, to: &OutputSender) {
    while let Some(bytes) = from.next().await {
        match bytes {
            Ok(bytes) => to.write(Stream::Stdout, bytes.to_vec()).await,
            Err(error) => return to.warn(&format!("some output of the step was lost: {error}")).await,
        }
    }
}

/// Returns the mount of the job's Docker socket, if it has one.
async fn docker_socket(directories: &AttemptDirectory, ctx: &StepContext) -> Option<Mount> {
    match ctx.docker.as_ref()? {
        DockerAccess::Denied(_) => return None,
        DockerAccess::Rootful => {}
        DockerAccess::Rootless => {
            let directories = directories.clone();
            if let Err(error) = blocking(move || directories.link_docker_socket()).await {
                ctx.output.write_line(&format!("This step gets no Docker socket: {error}")).await;
                return None;
            }
        }
    }
    Some(mounts::docker_socket(directories))
}

/// Returns the step's container if it was started before a node restart.
async fn find_container(
    executor: &ContainerExecutor,
    ctx: &StepContext,
    part: &ContainerRole,
) -> Result<Option<ContainerId>, containers::Error> {
    let all = executor.engine.list().await?;
    let owner = (ctx.attempt, ctx.fence);
    Ok(all.into_iter().find(|f| (f.attempt, f.fence) == owner && f.part == *part).map(|found| found.id))
}

/// Entrypoint and arguments.
type CommandLine = (Option<Vec<String>>, Option<Vec<String>>);

pub fn parse_command(entrypoint: &str, args: Args) -> CommandLine {
    let entrypoint = Some(entrypoint.trim()).filter(|program| !program.is_empty());
    let args = match args {
        Args::List(args) => Some(args),
        Args::Text(text) if text.trim().is_empty() => None,
        Args::Text(text) => Some(split_arguments(&text)),
    };
    (entrypoint.map(|program| vec![program.to_owned()]), args)
}

/// Splits `args` as .NET does for GitHub's runner. Only double quotes group words, and a backslash is an
/// escape only before a double quote.
pub fn split_arguments(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut is_quoted = false;
    let mut chars = text.trim().chars().peekable();
    while let Some(next) = chars.next() {
        if matches!(next, ' ' | '\t') && !is_quoted {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match next {
            '\\' => {
                let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&'\\')).count();
                let escapes = chars.peek() == Some(&'"');
                word.push_str(&"\\".repeat(if escapes { count / 2 } else { count }));
                word.extend(chars.next_if(|_| escapes && count % 2 == 1));
            }
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => word.push('"'),
            '"' => is_quoted = !is_quoted,
            other => word.push(other),
        }
    }
    words.extend(word);
    words
}

/// Builds an action's image from its Dockerfile. The build output goes to the step's log.
async fn build_image(
    ContainerMachine { executor, directories, .. }: &ContainerMachine,
    ctx: &StepContext,
    sidecars: &dyn SidecarEngine,
    source: Option<&ActionSource>,
    directory: &str,
    file: &str,
) -> Result<String, ContainerStepError> {
    let (root, repository) = match source {
        Some(source) => (directories.actions.clone(), source.directory()),
        None => (directories.workspace.clone(), ".".to_owned()),
    };
    // As on GitHub, the build context is the directory that holds the Dockerfile.
    let whole = Path::new(&repository).join(directory).join(file);
    let context = whole.parent().unwrap_or(Path::new(""));
    let name = whole.file_name().unwrap_or_default();
    let (send, mut lines) = tokio::sync::mpsc::unbounded_channel();
    let say = move |line: Vec<u8>| drop(send.send(line));
    let context = context.to_owned();
    let name = name.to_string_lossy().into_owned();
    // The job can still change the files below `root`. Open the context safely, so that a symlink cannot
    // point the build at other files of this machine.
    let opened = blocking(move || {
        safe_fs::open_beneath(safe_fs::open_root(&root)?.as_fd(), &context, OFlags::PATH | OFlags::DIRECTORY)
    })
    .await;
    let opened = opened.map_err(|error| FilesError::file("open the directory of", whole.display(), error))?;
    let context = format!("/proc/self/fd/{}/.", opened.as_raw_fd());
    let build = ImageBuild {
        attempt: ctx.attempt,
        directory: Path::new(&context),
        dockerfile: &name,
        // The node cannot measure a build, so it lends it no idle memory.
        resources: ctx.size.limits,
        freshness: executor.freshness(ctx.attempt),
        layers: action_images::layers_for(ctx).await,
    };
    let built = async {
        let built = sidecars.build_image(build, &say).await;
        drop(say);
        built
    };
    let forwarding = async {
        while let Some(line) = lines.recv().await {
            ctx.output.write(Stream::Stdout, line).await;
        }
    };
    let (built, ()) = tokio::join!(built, forwarding);
    built.map_err(|source| ContainerStepError::Build { dockerfile: whole.display().to_string(), source })
}

/// Builds the step's environment, adding its inputs as `INPUT_` variables and the command files' paths.
pub fn environment(step_env: &[(String, String)], with: &RawInputs) -> Vec<(String, String)> {
    let mut env = Vec::new();
    // If a name occurs twice, keep only the last value, because programs differ in which one they read.
    for (at, (name, value)) in step_env.iter().enumerate() {
        if step_env[at + 1..].iter().all(|(later, _)| later != name) {
            env.push((name.clone(), value.clone()));
        }
    }
    let is_unset = step_env.iter().all(|(name, _)| name != "GITHUB_ARTIFACTS");
    env.extend(with.iter().map(|(input, value)| (input_variable(input), value.clone())));
    env.extend(
        command_file_variables(step_env)
            .into_iter()
            .chain(is_unset.then(|| ("GITHUB_ARTIFACTS".to_owned(), ARTIFACTS_FILE)))
            .map(|(variable, file)| (variable, format!("{COMMAND_FILES_MOUNT}/{file}"))),
    );
    env
}

/// Makes sure that a directory exists, and that any user of the container can write to it. Blocking.
fn make_writable(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o777))
}

/// Creates empty files that any user of the container can write. Blocking.
pub fn create_command_files(directory: &Path) -> io::Result<()> {
    safe_fs::remove_tree(directory)?;
    make_writable(directory)?;
    for file in COMMAND_FILES.map(|(file, _)| file).into_iter().chain([ARTIFACTS_FILE]) {
        let path = directory.join(file);
        File::create(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o666))?;
    }
    Ok(())
}

/// Reads the step's command files, without following symlinks that the step may have created. Also returns a
/// bit mask of the files that are too large or unreadable. Blocking.
pub fn read_command_files(directory: &Path) -> io::Result<([Vec<u8>; 5], u8)> {
    let root = safe_fs::open_root(directory)?;
    let mut all = <[Vec<u8>; 5]>::default();
    let mut bad = 0;
    for (at, ((file, _), bytes)) in COMMAND_FILES.into_iter().zip(&mut all).enumerate() {
        match read_file(root.as_fd(), file) {
            Some(found) => *bytes = found,
            None => bad |= 1 << at,
        }
    }
    Ok((all, bad))
}

/// Reads one command file. A missing file counts as empty. Returns `None` if the file is too large,
/// unreadable or not a regular file.
fn read_file(root: BorrowedFd<'_>, file: &str) -> Option<Vec<u8>> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
    let opened = match safe_fs::open_beneath(root, Path::new(file), flags) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Some(Vec::new()),
        opened => File::from(opened.ok()?),
    };
    let mut bytes = Vec::new();
    if !opened.metadata().ok()?.is_file() {
        return None;
    }
    opened.take(MAX_FILE as u64 + 1).read_to_end(&mut bytes).ok()?;
    (bytes.len() <= MAX_FILE).then_some(bytes)
}

/// Stops and removes an abandoned step's container when dropped. Later steps wait until the container is gone.
struct StopGuard<'a> {
    executor: &'a Arc<ContainerExecutor>,
    ctx: &'a StepContext,
    /// None once the container no longer needs to be stopped.
    part: Option<ContainerRole>,
    /// What is left of the container's output. None until the engine has answered the start.
    output: Option<Bytestream>,
}

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        let Some(part) = self.part.take() else { return };
        let executor = Arc::clone(self.executor);
        let owner = (self.ctx.attempt, self.ctx.fence);
        let tracker = self.ctx.write_guard.task_tracker().clone();
        let output = self.output.take();
        let log = self.ctx.output.clone();
        let task = async move {
            let all = executor.engine.list().await.unwrap_or_default();
            let same =
                all.into_iter().find(|found| (found.attempt, found.fence) == owner && found.part == part);
            if let Some(found) = same {
                stop_and_remove(&executor, &found.id, output, &log).await;
            }
        };
        tracker.spawn(task.in_current_span());
    }
}

/// Stops and removes a step's container, and copies what it writes until then. Errors are only logged, because the
/// attempt's cleanup also removes the container.
async fn stop_and_remove(
    executor: &ContainerExecutor,
    id: &ContainerId,
    output: Option<Bytestream>,
    log: &OutputSender,
) {
    // A container runs before the engine has answered its start.
    let output = output.or_else(|| executor.engine.sidecars()?.follow_output(id).ok());
    let mut output = output.unwrap_or_else(|| futures::stream::empty().boxed());

    let grace = executor.node.options.grace;
    let copying = tokio::time::timeout(grace + LAST_OUTPUT_TIMEOUT, copy_output(&mut output, log));
    let (stopped, _in_time) = tokio::join!(executor.engine.stop(id, grace), copying);

    for done in [stopped, executor.engine.remove(id).await] {
        if let Err(error) = done {
            tracing::warn!(?id, %error, "cannot end the container of a step yet");
        }
    }
}
