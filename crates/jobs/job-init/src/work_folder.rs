//! Creates the workspace and the temporary folder among the container's own files, and opens them for the node
//! (docs/adr/0072).

use std::fs::{self, File};
use std::io;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use init_system::relay;
use init_system::sys::namespaces;
use job_protocol::work_wire::{SOCKET, TEMP, WORK_FOLDER};

pub fn create(workspace: &str) -> io::Result<()> {
    [workspace, TEMP].into_iter().try_for_each(fs::create_dir_all)
}

pub fn serve(control: &Path) -> io::Result<()> {
    let listener = UnixListener::bind(control.join(SOCKET))?;
    // A node that has restarted asks again.
    relay::serve(move || listener.accept(), |(node, _)| hand_over(&node)).map(drop)
}

fn hand_over(node: &UnixStream) -> io::Result<()> {
    namespaces::send_descriptor(node, File::open(WORK_FOLDER)?)?;
    namespaces::send_descriptor(node, File::open("/")?)
}
