//! `troupe nodes`, `troupe node show`, `troupe node actors` and `troupe status`.

use std::collections::BTreeMap;

use clap::Subcommand;

use super::failure::EXIT_UNAVAILABLE;
use super::pagination::ListFormat;
use super::{Client, Failure, cluster, health, output, storage, table, times};
use api_model::dto::{ActorState, ActorView, ClusterView, NodeView, SecretKeyView};
use api_model::operations::nodes::{GetCluster, GetNode, ListActors, ListNodes};

/// Maximum number of repositories to name in one row.
const MAX_LISTED_REPOS: usize = 5;
const COLUMNS: [&str; 12] = [
    "name", "id", "state", "jobs", "cpus", "memory", "labels", "address", "version", "pool", "taints", "role",
];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List nodes with their state and load.
    List,
    /// Show the actor tree of the node at --addr, with restarts, waiting messages and the last progress.
    Actors,
    /// Show a node with its pool, attributes, taints, disk space and devices.
    Show {
        /// Name or id of the node.
        node: String,
    },
    /// Remove a node from the cluster permanently, as `troupe cluster remove` does.
    Remove(cluster::RemoveArgs),
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List => list(client, json).await,
        Command::Remove(args) => cluster::remove(client, args, json).await,
        Command::Actors => list_actors(client, json).await,
        Command::Show { node } => show(client, &node, json).await.map(|()| 0),
    }
}

async fn show(client: &Client, name: &str, json: bool) -> Result<(), Failure> {
    if name.is_empty() {
        return Err(Failure::InvalidName { found: String::new() });
    }
    let answer = client.call(&GetNode { node: name.to_owned() }).await?;
    if json {
        return output::print_json(&answer);
    }
    let node = answer.parse()?;
    let details = [
        ("linked to", node.linked_to.clone().unwrap_or_default()),
        ("takes no work", node.obstacles.join("\n")),
        ("disk", format!("{} reserved", node.reserved_disk())),
        ("devices", node.device_lines().join("\n")),
        ("attributes", node.attribute_pairs().join("\n")),
    ];
    table::print_fields(&COLUMNS.into_iter().zip(row(node)).chain(details).collect::<Vec<_>>())
}

async fn list_actors(client: &Client, json: bool) -> Result<u8, Failure> {
    let actors = client.call(&ListActors {}).await?;
    if json {
        output::print_json(&actors)?;
        return Ok(0);
    }

    let columns = ["name", "type", "state", "age", "restarts", "waiting", "last progress", "last error"];
    let actors = actors.parse()?.items;
    table::print(&columns, ActorView::tree(&actors).into_iter().map(actor_row))?;
    Ok(0)
}

fn actor_row((depth, actor): (usize, &ActorView)) -> Vec<String> {
    let state = match actor.state {
        ActorState::Running => "running",
        ActorState::Restarting => "restarting",
        ActorState::GivenUp => "given up",
    };
    vec![
        format!("{}{}", "  ".repeat(depth), actor.name),
        actor.kind.clone(),
        state.to_owned(),
        times::age(Some(actor.since)),
        actor.restarts.to_string(),
        table::or_dash(actor.waiting.map(|count| count.to_string()).as_deref()),
        times::age(actor.progress_at),
        table::or_dash(actor.last_error.as_deref()),
    ]
}

pub async fn list(client: &Client, json: bool) -> Result<u8, Failure> {
    let nodes = client.call(&ListNodes {}).await?;
    ListFormat { noun: "nodes", columns: &COLUMNS, row: &row }.print(&nodes, json)?;
    if !json {
        for node in nodes.parse()?.items {
            node.obstacles
                .iter()
                .for_each(|why| output::notice(&format!("{} takes no work: {why}", node.name)));
        }
    }
    Ok(0)
}

fn row(node: NodeView) -> Vec<String> {
    vec![
        node.name.clone(),
        node.id.clone(),
        node.state_name().to_owned(),
        format!("{}/{}", node.busy, node.slots),
        (f64::from(node.cpu_millis) / 1000.0).to_string(),
        format!("{}Mi", node.memory_mib),
        table::or_dash(Some(&node.labels.join(","))),
        node.http_addr.clone(),
        node.version.clone(),
        table::or_dash(Some(&node.pool)),
        table::or_dash(Some(&node.taints.join(","))),
        if node.worker { "worker" } else { "peer" }.to_owned(),
    ]
}

pub async fn status(client: &Client, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&GetCluster {}).await?;
    let cluster = answer.parse()?;
    let code = if cluster.leader.is_some() { 0 } else { EXIT_UNAVAILABLE };
    if json {
        return output::print_json(&answer).map(|()| code);
    }
    let nodes = client.get(&ListNodes {}).await?;
    let names = NodeNames::from_nodes(&nodes.items);
    let leader = cluster.leader.as_deref().map(|id| names.display(Some(id)).to_owned());
    table::print_fields(&[
        ("cluster", cluster.id.clone().unwrap_or_else(|| "not created yet".to_owned())),
        (
            "leader",
            leader.unwrap_or_else(|| "none: an election is under way, or there is no quorum".to_owned()),
        ),
        ("term", cluster.term.to_string()),
        ("log", format!("{} entries, {} applied by {}", cluster.last_log, cluster.applied, client.addr())),
        ("release", cluster.release.clone()),
        ("storage", storage::summary(client).await?),
    ])?;
    table::print(
        &["node", "id", "role", "state", "behind"],
        member_rows(&cluster, &nodes.items, &names).into_iter(),
    )?;
    let keys = &cluster.secret_keys;
    // Show the secret encryption keys only during a key rotation, or if a node lacks a key.
    if keys.iter().any(|key| key.current) && (keys.len() > 1 || !keys[0].missing_on.is_empty()) {
        output::print("")?;
        let columns = ["key for secrets", "secrets", "first on", "missing on", "still needed by"];
        table::print(&columns, keys.iter().map(|key| key_row(key, &names)))?;
    }
    health::print_problems(client).await?;
    Ok(code)
}

fn key_row(key: &SecretKeyView, names: &NodeNames) -> Vec<String> {
    let nodes = |ids: &[String]| {
        let nodes: Vec<_> = ids.iter().map(|id| names.display(Some(id))).collect();
        table::or_dash(Some(&nodes.join(", ")))
    };
    let mut needed = key.repositories.iter().take(MAX_LISTED_REPOS).cloned().collect::<Vec<_>>().join(", ");
    if let Some(more) = key.repositories.len().checked_sub(MAX_LISTED_REPOS).filter(|more| *more > 0) {
        needed = format!("{needed} and {more} more");
    }
    let secrets = key.secrets.to_string();
    vec![key.id.clone(), secrets, nodes(&key.first_on), nodes(&key.missing_on), table::or_dash(Some(&needed))]
}

/// Returns one row per member of the cluster, voters first.
fn member_rows(cluster: &ClusterView, nodes: &[NodeView], names: &NodeNames) -> Vec<Vec<String>> {
    let voters = cluster.voters.iter().map(|id| (id, "voter"));
    let all = voters.chain(cluster.learners.iter().map(|id| (id, "learner")));
    let row = |(id, role): (&String, &str)| {
        let role = if cluster.leader.as_ref() == Some(id) { "leader" } else { role };
        let node = nodes.iter().find(|node| node.id == *id);
        // Only the leader knows how far behind the others are.
        let lag = cluster.lag.iter().find(|lag| lag.node == *id).map(|lag| lag.entries.to_string());
        vec![
            names.display(Some(id)).to_owned(),
            id.clone(),
            role.to_owned(),
            node.map_or("unknown", NodeView::state_name).to_owned(),
            table::or_dash(lag.as_deref()),
        ]
    };
    all.map(row).collect()
}

/// Maps node ids, as the API formats them, to node names.
#[derive(Debug)]
pub struct NodeNames(BTreeMap<String, String>);

impl NodeNames {
    #[must_use]
    pub fn from_nodes(nodes: &[NodeView]) -> Self {
        Self(nodes.iter().map(|node| (node.id.clone(), node.name.clone())).collect())
    }

    /// Returns a node's name, its id if the name is unknown, or `-` for `None`.
    #[must_use]
    pub fn display<'a>(&'a self, id: Option<&'a str>) -> &'a str {
        id.map_or("-", |id| self.0.get(id).map_or(id, String::as_str))
    }
}
