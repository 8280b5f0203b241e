//! `troupe cluster recover`: creates a new cluster from one stopped node's data. Runs offline, on that node's
//! machine.

use std::path::Path;

use domain::{ClusterId, NodeId};
use raft_store::NodeAddress;
use raft_store::recovery::{Recovery, StoredCluster};
use serde_json::json;

use super::failure::EXIT_REFUSED;
use super::left_machines::LeftMachines;
use super::unsafe_jobs::UnsafeJobs;
use super::{Failure, NodeFailure, join, lost_output, output, restore, table, times};
use crate::config::Config;
use crate::server::{self, Error};
use api::dto::LostOutputView;
use api::surviving::AvailableOutput;

/// Prints the cluster state that a stopped node has stored. With `yes`, creates a new cluster from it.
pub async fn run(path: &Path, yes: bool, json: bool) -> Result<u8, Failure> {
    let config = Config::load(Some(path))?;
    let data = &config.node.data_dir;
    // Check that the directory exists first. Locking would create it and so hide a mistyped path.
    std::fs::metadata(data).map_err(|source| Error::DataDir { path: data.clone(), source })?;
    let _lock = server::lock_data_dir(data)?;
    let recovery = Recovery::open(data).await.map_err(NodeFailure::from)?;
    let node = recovery.node();
    let found = recovery.stored_cluster().clone();
    let state = recovery.state();
    let mut survivors = AvailableOutput::default();
    survivors.add_disk(&state, data).map_err(|source| Error::DataDir { path: data.clone(), source })?;
    let lost = LostOutputView::new(&survivors.lost(&state), usize::MAX);
    if let Some(doubt) = found.doubt {
        output::notice(&format!("{doubt}; prefer a node that has those entries"));
    }
    lost_output::warn_of_lost_output(&lost);
    let machines = LeftMachines::find(&state, &config).await;
    let jobs = UnsafeJobs::find(&state);
    if !yes {
        show(&found, node, None, &lost, &machines, &jobs, json)?;
        output::notice(
            "nothing was changed. Make sure that all other nodes are stopped for good and that none has a later last entry. \
             Then run this again with --yes: this node becomes the only member of a new cluster, with all its data",
        );
        return Ok(EXIT_REFUSED);
    }
    restore::check_retention(&state, &config)?;
    let address =
        NodeAddress { name: config.node.name.clone(), cluster_addr: join::advertised_address(&config)? };
    let cluster = recovery.recover(address, api::now()).await.map_err(NodeFailure::from)?;
    show(&found, node, Some(cluster), &lost, &machines, &jobs, json)?;
    if !json {
        output::notice(&format!(
            "start this node. If you have no admin token, run `troupe login --local --config {}` then. On the other \
             machines that still have their disks, run `troupe cluster reseed --config FILE`; new ones join with a \
             token from `troupe token create NAME --right join`",
            path.display()
        ));
    }
    Ok(0)
}

fn show(
    found: &StoredCluster,
    node: NodeId,
    new_cluster: Option<ClusterId>,
    lost: &LostOutputView,
    machines: &LeftMachines,
    jobs: &UnsafeJobs,
    json: bool,
) -> Result<(), Failure> {
    let new_cluster = new_cluster.map(|new_cluster| new_cluster.to_string());
    if json {
        let member = |(id, address, votes): &(NodeId, NodeAddress, bool)| {
            json!({
                "id": id.to_string(), "name": address.name, "cluster_addr": address.cluster_addr, "votes": votes,
            })
        };
        let members: Vec<_> = found.members.iter().map(member).collect();
        return output::print_json(&json!({
            "node": node.to_string(), "cluster": found.cluster.to_string(), "term": found.term,
            "last_log": found.last_log, "committed": found.committed, "runs": found.runs, "at": found.at.0,
            "members": members, "new_cluster": new_cluster, "lost": lost, "left_over": machines,
            "unsafe_jobs": jobs,
        }));
    }
    let last = format!("{} of term {}, {} ago", found.last_log, found.term, times::age(Some(found.at.0)));
    table::print_fields(&[
        ("cluster", found.cluster.to_string()),
        ("last entry", last),
        ("known to be committed", found.committed.to_string()),
        ("runs", found.runs.to_string()),
        ("new cluster", new_cluster.unwrap_or_default()),
    ])?;
    let row = |(id, address, votes): &(NodeId, NodeAddress, bool)| {
        let role = if *votes { "voter" } else { "learner" };
        let role = if *id == node { format!("{role}, this node") } else { role.to_owned() };
        vec![address.name.clone(), id.to_string(), role, address.cluster_addr.clone()]
    };
    table::print(&["member", "id", "role", "address"], found.members.iter().map(row))?;
    lost_output::list(lost)?;
    jobs.print()?;
    machines.print()
}
