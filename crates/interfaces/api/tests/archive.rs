//! What a backup reports about files that it cannot read.

use api::internals::archive::Packer;
use cluster_state::ClusterState;
use raft_store::backup::Writer;
use std::io;

#[test]
fn file_without_any_copy_is_blamed_on_no_node() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let _entered = runtime.enter();
    let state = ClusterState::default();
    let mut out = Writer::new(Vec::new())?;
    let mut packer = Packer::new(&state, &mut out);
    packer.add("file", &[], async { Err(io::ErrorKind::NotFound.into()) })?;
    let missing = &packer.missing[&None];
    assert_eq!(missing.node, "the cluster");
    assert!(missing.why.starts_with("no node or bucket has a copy"), "{}", missing.why);
    Ok(())
}
