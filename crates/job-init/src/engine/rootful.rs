//! Runs the daemon of a rootful engine, and a socket in front of it that adds the job's folders and services.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::sync::Once;

use job_protocol::docker_wire::{
    DEFAULT_SOCKET, ENGINE_DIRECTORY, NODE_DIRECTORY, SETTINGS_FILE, SOCKET, Settings,
};
use job_protocol::selinux::with_sockets_for_containers;

use super::Context;
use super::dns::Resolver;
use super::folders::JobMounts;
use crate::docker::http::Response;
use crate::docker::ulimits::{self, HardLimits};
use crate::docker::{link, mtu, router};
use crate::{relay, sys};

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
    let daemon = Daemon { shared: Once::new() };
    with_sockets_for_containers(|| {
        router::listen(&directory.join(SOCKET), daemon, settings, Path::new(NODE_DIRECTORY))
    })?;
    let (program, args) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let status = sys::spawn_and_forward_term(Command::new(program).args(args))?.wait()?;
    Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()))
}

/// Returns this container's address on the job's network. Connecting a socket for datagrams sends nothing.
fn own_address() -> io::Result<IpAddr> {
    const ANY_OTHER_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 254);
    Ok(relay::connect_datagrams((ANY_OTHER_HOST, 9).into())?.local_addr()?.ip())
}

struct Daemon {
    shared: Once,
}

impl router::Engine for Daemon {
    fn hard_limits(&self) -> HardLimits {
        if ulimits::may_raise_limits() { HardLimits::default() } else { HardLimits::of_this_process() }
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
    // This container has its own mounts of these.
    let is_wanted = |path: &Path| path != Path::new("/troupe") && path != Path::new("/workspace");
    for (path, tree) in JobMounts::new(mounts)?.folders(&[], is_wanted)? {
        let attached = fs::create_dir_all(&path).and_then(|()| tree.attach(&path));
        attached.context(&format!("mount the job's {}", path.display()))?;
    }
    Ok(())
}
