//! The list of ports that lead from a job's `localhost` to its services.

use std::net::SocketAddr;
use std::{fs, io};

use container_executor::forwards::{Forwards, ForwardsFile};
use job_protocol::wire::FORWARDS_FILE;

#[test]
fn service_of_unknown_address_keeps_its_last_one_unless_another_has_it() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let file = ForwardsFile { folder: dir.path().join("mounted") };
    let at = |host| SocketAddr::from(([127, 0, 0, host], 80));
    file.write(&Forwards::from([(1, at(1)), (2, at(2)), (3, at(3)), (4, at(4))]))?;
    file.update(Forwards::from([(3, at(2))]), &[1, 2])?;
    assert_eq!(fs::read_to_string(file.folder.join(FORWARDS_FILE))?, "1 127.0.0.1:80\n3 127.0.0.2:80\n");
    Ok(())
}
