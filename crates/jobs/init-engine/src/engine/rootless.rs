//! Runs a job's Docker engine without rights on the node.
//!
//! This process is the engine's helper. It starts as the node's root, only to set up namespaces, and runs nothing but
//! programs of the node's own image. Both the job and the engine have connections to it, and it passes on only bytes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufReader, PipeWriter, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use init_system::relay;
use init_system::sys::namespaces::{self, MOUNT, NETWORK, Propagation};
use job_protocol::docker_wire::{ENGINE_DIRECTORY, ENGINE_ROOT, KERNEL_REFUSED_EXIT_CODE, Report};
use job_protocol::wire::{TOOLKIT, TOOLKIT_ADDRESS};

use super::builders::Builders;
use super::daemon::{self, Daemon, DaemonSpec};
use super::dns::Resolver;
use super::folders::JobMounts;
use super::fuse::FolderRelay;
use super::layer_archives::LayerArchives;
use super::layers::{self, BuildCache};
use super::ports::PortMirror;
use super::users::Namespaces;
use super::{Context, control_groups, network, note, report, root};
use crate::docker::builder_event::BuilderEvent;
use crate::docker::http::Head;
use crate::docker::link::{self, Request};
use crate::docker::mtu;
use crate::docker::ulimits::HardLimits;

/// How often ports are mirrored without a request. The kernel tells nobody when a program starts to listen.
const MIRROR_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments are the size limit for new layers in bytes, which is 0 if none are kept, and options for the daemon.
/// Returns only if the engine cannot start.
pub fn run(mut args: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let max_bytes: u64 =
        args.next().and_then(|text| text.to_str()?.parse().ok()).ok_or(io::ErrorKind::InvalidInput)?;
    let mut archives = LayerArchives::open(Path::new(ENGINE_DIRECTORY), layers::FORMAT)?;
    let resolver = Resolver::of_job()?;
    // The set-up takes `/proc` and `/sys` away.
    let limits = HardLimits::of_this_process();
    let mtu = mtu::of_job();
    warn_of_apparmor();
    let namespaces = match Namespaces::create() {
        Ok(namespaces) => namespaces,
        Err(error) => {
            eprintln!("{error}");
            return Ok(KERNEL_REFUSED_EXIT_CODE);
        }
    };
    let SetUp { mut options, groups, network, job, folders } = set_up(namespaces, &resolver)?;
    options.push(format!("--mtu={mtu}").into());
    options.extend(args);
    let (job_reader, job_writer) = io::pipe()?;
    let spec = DaemonSpec { options, groups: Arc::new(groups), job: job_reader };

    resolver.serve_at(network::JOB_ADDRESS.into()).context("serve DNS")?;
    let builders = Builders::new(daemon::connect, root::in_engine(layers::DATA), max_bytes > 0);
    let builders = Arc::new(Mutex::new(builders));
    let requests = serve_job(&network, job, job_writer, limits, Arc::clone(&builders))?;
    // Only the threads above stay in the job's network, which has the job's abstract sockets. They start no program.
    namespaces::enter(&network, NETWORK).context("enter the engine's network")?;
    let began = Instant::now();
    let (mut daemon, restored) = start_daemon(&spec, &mut archives)?;
    report(&Report::Ready);

    let ending = requests.recv().map_err(io::Error::other)?;
    let has_new_layers = match &ending {
        Some((Request::Finish, _)) if daemon.has_ended() => {
            note(format!("dockerd ended before the job: {}", daemon::last_log_line()));
            Ok(false)
        }
        Some((Request::Finish, _)) => {
            finish(daemon, &builders, (max_bytes > 0).then_some(&restored), began.elapsed())
        }
        _ => {
            drop(daemon);
            Ok(false)
        }
    };
    drop(folders);
    // The job's init waits for the end of its connection.
    drop(ending);
    let kept = match has_new_layers {
        Ok(true) => layers::archive(&mut archives, max_bytes),
        other => other.map(|_| layers::give_back(&archives)),
    };
    match kept {
        Ok(reports) => reports.iter().for_each(report),
        Err(error) => note(format!("built layers are not kept: {error}")),
    }
    report(&Report::Ended);
    // The node needs a running container to take back the files that the engine has written.
    loop {
        thread::park();
    }
}

fn warn_of_apparmor() {
    if fs::read_to_string("/proc/self/attr/apparmor/current")
        .is_ok_and(|profile| profile.trim() == "unconfined")
    {
        note(
            "the node's AppArmor profiles also apply to programs in containers, which can break sudo and sshd there; \
             load the profile troupe-engine on the node (docs/reference/docker.md)",
        );
    }
}

/// What the helper keeps from the time when it had rights on the node.
struct SetUp {
    /// The daemon's options.
    options: Vec<OsString>,
    /// The `cgroup.procs` files of the engine's control groups.
    groups: Vec<File>,
    /// The engine's network namespace.
    network: File,
    /// A connection that ends with the job.
    job: UnixStream,
    folders: FolderRelay,
}

/// Does all that needs rights on the node, and gives them up.
fn set_up(engine: Namespaces, resolver: &Resolver) -> io::Result<SetUp> {
    let (mounts, job) = link::receive_mounts().context("reach the job's init")?;
    let mounts = JobMounts::new(mounts)?;
    // The container's own namespace must stay free of the job's files, because the node runs programs there.
    namespaces::unshare(MOUNT)?;
    namespaces::set_propagation(Path::new("/"), Propagation::PRIVATE)?;
    let root = Path::new(ENGINE_ROOT);
    root::build_for_helper().context("build the helper's root directory")?;
    root::build_for_daemon(engine.root, &resolver.with_server(network::JOB_ADDRESS.into()))
        .context("build the engine's root directory")?;
    let subnets = network::connect(&engine, root)?;
    let groups = control_groups::delegate(&mounts, root, engine.root)?;
    let folders = FolderRelay::start(&mounts, engine.root, &groups).context("relay the job's folders")?;
    root::enter_as_helper().context("switch the root directory")?;

    let network = engine.enter()?;
    // The kernel locks the mounts that a user namespace inherits: none can be removed or made writable.
    namespaces::unshare(MOUNT)?;
    root::share_run_directory()?;
    let options = subnets.daemon_options().map(OsString::from).into();
    Ok(SetUp { options, groups, network, job, folders })
}

/// The init's request to end the engine, with its connection. None if the init is gone.
type Ending = Option<(Request, UnixStream)>;

/// Starts to mirror ports, and to answer the job's init. Closes `pipe` when the connection `job` ends.
fn serve_job(
    network: &File,
    mut job: UnixStream,
    pipe: PipeWriter,
    limits: HardLimits,
    builders: Arc<Mutex<Builders>>,
) -> io::Result<mpsc::Receiver<Ending>> {
    let toolkit = fs::read_to_string(root::in_engine("/troupe").join(TOOLKIT).join(TOOLKIT_ADDRESS));
    let toolkit_port =
        toolkit.ok().and_then(|text| text.parse().ok()).map(|address: SocketAddr| address.port());
    let mirror = Arc::new(Mutex::new(PortMirror::new(network, toolkit_port)?));
    let update = move || mirror.lock().unwrap_or_else(PoisonError::into_inner).update();
    let (sender, requests) = mpsc::channel();

    let listener = link::listen_as_engine()?;
    let answer = {
        let update = update.clone();
        let sender = sender.clone();
        move |(init, _)| match Request::read(&init)? {
            Request::MirrorPorts => update(),
            Request::Limits => (&init).write_all(limits.0.as_bytes()),
            Request::Connect => link::join_with_daemon(init, daemon::connect()?),
            Request::Builder => prepare_builder(&init, &builders),
            request => sender.send(Some((request, init))).map_err(io::Error::other),
        }
    };
    relay::serve(move || listener.accept(), answer)?;

    relay::spawn(move || {
        let _ended = io::Read::read(&mut job, &mut [0]);
        drop(pipe);
        let _sent = sender.send(None);
    })?;
    relay::spawn(move || {
        loop {
            let _updated = update();
            thread::park_timeout(MIRROR_INTERVAL);
        }
    })?;
    Ok(requests)
}

fn prepare_builder(init: &UnixStream, builders: &Mutex<Builders>) -> io::Result<()> {
    let head = Head::read(BufReader::new(init))?;
    let event = BuilderEvent::from_request(&head).ok_or(io::ErrorKind::InvalidData)?;
    builders.lock().unwrap_or_else(PoisonError::into_inner).prepare(event);
    Ok(())
}

/// Starts the daemon with the layers of an earlier job, or else without them.
fn start_daemon(spec: &DaemonSpec, archives: &mut LayerArchives) -> io::Result<(Daemon, BuildCache)> {
    let start = || {
        let daemon = Daemon::start(spec)?;
        BuildCache::read(&daemon).map(|cache| (daemon, cache))
    };
    match layers::restore(archives).and_then(|has_layers| has_layers.then(start).transpose()) {
        Ok(Some(started)) => return Ok(started),
        Ok(None) => {}
        Err(error) => {
            note(format!("starts without the kept layers: {error}"));
            layers::discard()?;
        }
    }
    Ok((Daemon::start(spec)?, BuildCache::default()))
}

/// Reports the pulled images and ends the daemon. Returns whether there are layers to keep beyond `restored`, which
/// is None if the job keeps none.
fn finish(
    daemon: Daemon,
    builders: &Mutex<Builders>,
    restored: Option<&BuildCache>,
    age: Duration,
) -> io::Result<bool> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let until = format!("{}.{:09}", now.as_secs(), now.subsec_nanos());
    let pulls = daemon
        .request("GET", &format!("/events?since=1&until={until}&{}", layers::filter("event", "pull")))?;
    let cache = layers::remove_contexts(&daemon)?;
    let tags = pulled_tags(&pulls.body);
    // Kept layers include those of the bases, so a copy from the node would only delay the next engine.
    let bases = cache.bases.iter().filter(|_| restored.is_none()).cloned();
    tags.chain(bases).for_each(|image| report(&Report::Pulled(image)));
    let builders_have_news = builders.lock().unwrap_or_else(PoisonError::into_inner).finish(note)?;
    if !restored.is_some_and(|restored| builders_have_news || cache.has_more_than(restored)) {
        return Ok(false);
    }
    layers::remove_all_else(&daemon, age)?;
    daemon.shut_down().map(|()| true)
}

/// Takes the daemon's events about pulls. An image that was pulled by its digest has no name to be saved under.
fn pulled_tags(events: &str) -> impl Iterator<Item = String> {
    let events = serde_json::Deserializer::from_str(events).into_iter::<serde_json::Value>();
    let names =
        events.map_while(Result::ok).filter_map(|event| event["Actor"]["ID"].as_str().map(str::to_owned));
    names.filter(|name| !name.contains('@'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pulls_by_tag_are_reported() {
        let events = r#"{"id":"alpine:3","Action":"pull","Actor":{"ID":"alpine:3","Attributes":{"ID":"label"}}}
            {"Action":"pull","Actor":{"ID":"app@sha256:ab"}}
            {"Action":"pull","Actor":{"ID":"db:1"}}"#;
        assert_eq!(Vec::from_iter(pulled_tags(events)), ["alpine:3", "db:1"]);
    }
}
