//! `troupe cluster reseed`: replaces a stopped node whose data is damaged with a new node that has the same
//! name and machine. The new node gets its data from the other members.
//!
//! The old node must never vote again, because its log may lack entries that it acknowledged. Its id is
//! therefore removed permanently before any file is moved. The cluster refuses the removal while the old node
//! still has jobs and has not been declared lost. An interrupted reseed can be run again.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::error::with_context;
use raft_store::backup::NODE_FILES;
use serde_json::json;

use super::{Client, Failure, join, output};
use crate::config::Config;
use crate::server::{self, Error};
use api::dto::{MemberView, NewToken, TokenRight};
use api::operations::members::{ListMembers, RemoveMember};
use api::operations::tokens::CreateToken;

/// After this many missed heartbeats, a node counts as stopped.
const MISSED_HEARTBEATS: u64 = 5;

/// Replaces a stopped node with a new node of the same name. Fails if the node is running, the cluster
/// refuses to remove it, or no node can sign the new certificate.
pub async fn run(client: &Client, path: &Path, json: bool) -> Result<u8, Failure> {
    let config = Config::load(Some(path))?;
    let name = &config.node.name;
    let data = &config.node.data_dir;
    // Check that the directory exists first. Locking would create it and so hide a mistyped path.
    fs::metadata(data).map_err(|source| Error::DataDir { path: data.clone(), source })?;
    let lock = server::lock_data_dir(data)?;
    if let Some(old) = find_stopped_member(client, &config).await? {
        client.call(&RemoveMember { member: old.id }).await?;
    }
    let request = NewToken::new(name.clone(), TokenRight::Join);
    let token = client.call_with(&CreateToken {}, &request).await?.parse()?;
    let ticket = token.token.parse().map_err(|why| Error::DataDir {
        path: data.clone(),
        source: std::io::Error::other(with_context("cannot use the join token from the cluster", why)),
    })?;
    let aside = set_aside(data, &[&config.cluster.cert, &config.cluster.key])?;
    drop(lock);
    join::join(&config, &ticket, None).await?;
    let words = format!(
        "{name} is now a new node of the cluster. Start it, and the others send it all their data. Its old \
         data is in {} and can be removed",
        aside.display()
    );
    output::print_result(&json!({ "name": name, "set_aside": aside }), &words, json)?;
    Ok(0)
}

/// Looks up the member named in the configuration. Fails if the leader still hears from that member, because
/// the configuration may then belong to another machine.
async fn find_stopped_member(client: &Client, config: &Config) -> Result<Option<MemberView>, Failure> {
    let name = &config.node.name;
    let enough = config.raft.heartbeat_ms * MISSED_HEARTBEATS;
    let is_alive =
        |found: &Option<MemberView>| found.as_ref().and_then(|it| it.silent_ms).is_some_and(|ms| ms < enough);
    let mut found = find_member(client, name).await?;
    if is_alive(&found) {
        // The node may have stopped only a moment ago. Wait and check again.
        tokio::time::sleep(Duration::from_millis(enough)).await;
        found = find_member(client, name).await?;
    }
    if is_alive(&found) { Err(Failure::NodeStillRunning { name: name.clone() }) } else { Ok(found) }
}

async fn find_member(client: &Client, name: &str) -> Result<Option<MemberView>, Failure> {
    let members = client.get(&ListMembers {}).await?.items;
    Ok(members.into_iter().find(|member| member.name == name))
}

/// Moves the node's identity, Raft log and state, plus the files in `more`, into a new `damaged-N` directory
/// and returns its path. Workspaces, blobs and mirrors stay in place.
pub(super) fn set_aside(data: &Path, more: &[&Path]) -> Result<PathBuf, Error> {
    let failed = |source| Error::DataDir { path: data.to_owned(), source };
    let free = |number: &u32| !data.join(format!("damaged-{number}")).exists();
    let number = (1..).find(free).unwrap_or_default();
    let aside = data.join(format!("damaged-{number}"));
    fs::create_dir(&aside).map_err(failed)?;
    for from in NODE_FILES.iter().map(|name| data.join(name)).chain(more.iter().map(PathBuf::from)) {
        let Some(name) = from.file_name() else { continue };
        match fs::rename(&from, aside.join(name)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            // The certificate and the key may be on another file system.
            Err(error) if error.kind() == std::io::ErrorKind::CrossesDevices => {
                fs::copy(&from, aside.join(name)).and_then(|_| fs::remove_file(&from)).map_err(failed)?;
            }
            moved => moved.map_err(failed)?,
        }
    }
    Ok(aside)
}
