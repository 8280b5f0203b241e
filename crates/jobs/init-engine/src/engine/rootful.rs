//! Runs the daemon of a rootful engine, and a socket in front of it that adds the job's folders and services.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, Once, PoisonError};

use init_system::{relay, sys};
use job_protocol::docker_wire::{
    DEFAULT_SOCKET, ENGINE_DIRECTORY, NODE_DIRECTORY, SETTINGS_FILE, SOCKET, Settings,
};
use job_protocol::selinux::with_sockets_for_containers;

use super::Context;
use super::dns::Resolver;
use super::folders::JobMounts;
use super::rootful_layers::RootfulLayers;
use crate::docker::builder_event::BuilderEvent;
use crate::docker::http::{Head, Response};
use crate::docker::link::{self, Request};
use crate::docker::ulimits::{self, HardLimits};
use crate::docker::{mtu, router};

/// Runs the daemon's command line, and returns its exit code.
pub fn run(argv: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let mut argv = Vec::from_iter(argv);
    let directory = Path::new(ENGINE_DIRECTORY);
    let settings = Settings::parse(&fs::read_to_string(directory.join(SETTINGS_FILE))?);
    let settings = settings.ok_or(io::ErrorKind::InvalidData)?;
    if !settings.services.is_empty() {
        let address = own_address()?;
        Resolver::of_job()?.serve_at(address)?;
        argv.retain(|word| !word.as_encoded_bytes().starts_with(b"--dns="));
        // Any option replaces those of the job. With `ndots` among them, Docker passes on no name without a dot.
        argv.extend([format!("--dns={address}").into(), "--dns-opt=attempts:2".into()]);
    }
    argv.push(format!("--mtu={}", mtu::of_job()).into());
    let layers = Arc::new(Mutex::new(RootfulLayers::new(settings.max_builder_bytes.unwrap_or(0))));
    if settings.max_builder_bytes.is_some() {
        serve_finish(Arc::clone(&layers))?;
    }
    let daemon = Daemon { shared: Once::new(), layers };
    with_sockets_for_containers(|| {
        router::listen(&directory.join(SOCKET), daemon, settings, Path::new(NODE_DIRECTORY))
    })?;
    let (program, args) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let status = sys::spawn_and_forward_term(Command::new(program).args(args))?.wait()?;
    Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()))
}

/// Lets the engine in this container archive its layers, and prints its reports. The node limits the time.
pub fn finish() -> io::Result<i32> {
    io::copy(&mut Request::Finish.open()?, &mut io::stdout()).map(|_| 0)
}

fn serve_finish(layers: Arc<Mutex<RootfulLayers>>) -> io::Result<()> {
    let listener = link::listen_as_engine()?;
    let answer = move |(mut caller, _): (UnixStream, _)| -> io::Result<()> {
        if Request::read(&caller)? != Request::Finish {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let reports = layers.lock().unwrap_or_else(PoisonError::into_inner).finish();
        reports.iter().try_for_each(|report| writeln!(caller, "{report}"))
    };
    relay::serve(move || listener.accept(), answer).map(drop)
}

/// Returns this container's address on the job's network. Connecting a socket for datagrams sends nothing.
fn own_address() -> io::Result<IpAddr> {
    const ANY_OTHER_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 254);
    Ok(relay::connect_datagrams((ANY_OTHER_HOST, 9).into())?.local_addr()?.ip())
}

struct Daemon {
    shared: Once,
    layers: Arc<Mutex<RootfulLayers>>,
}

impl router::Engine for Daemon {
    fn hard_limits(&self) -> HardLimits {
        if ulimits::may_raise_limits() { HardLimits::default() } else { HardLimits::of_this_process() }
    }

    fn prepare_builder(&self, request: &Head) {
        if let Some(event) = BuilderEvent::from_request(request) {
            self.layers.lock().unwrap_or_else(PoisonError::into_inner).prepare(event);
        }
    }

    fn connect(&self) -> Result<UnixStream, Response> {
        // The job's container starts after this one, but before its first request.
        self.shared.call_once(|| {
            if let Err(error) = share_folders() {
                eprintln!("troupe-init: containers see only the job's workspace: {error}");
            }
        });
        UnixStream::connect(DEFAULT_SOCKET)
            .map_err(|error| Response::unavailable(&format!("the job's Docker engine has ended: {error}")))
    }
}

fn share_folders() -> io::Result<()> {
    let (mounts, _) = link::receive_mounts()?;
    // This container has its own mounts there.
    let is_wanted = |path: &Path| path != Path::new("/troupe");
    for (path, tree) in JobMounts::new(mounts)?.folders(&[], is_wanted)? {
        let attached = fs::create_dir_all(&path).and_then(|()| tree.attach(&path));
        attached.context(&format!("mount the job's {}", path.display()))?;
    }
    Ok(())
}
