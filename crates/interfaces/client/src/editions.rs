//! `troupe edition`: shows which defaults the cluster and its repositories have, and switches them.

use clap::Subcommand;
use common::text::count;
use domain::{Edition, Release};

use super::{Client, Failure, confirm_removal, output};
use api_model::dto::{self, EditionChangesView, EditionSwitchView};
use api_model::operations::editions::{GetEditions, SwitchEdition};

/// How many repositories are named for each set of changes.
const MAX_NAMES: usize = 20;
/// The exit code if the user declines, as for removals.
const DECLINED: u8 = 4;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the cluster's edition, and what the newest would change.
    Show,
    /// Show what the newest edition changes, and switch to it; asks first on a terminal.
    Upgrade {
        /// Repositories, or prefixes such as 'acme/*' [default: all of them, and the cluster itself].
        #[arg(value_name = "REPO")]
        repos: Vec<String>,
        /// Switch to this edition instead, which may be an earlier one.
        #[arg(long, value_name = "EDITION")]
        to: Option<domain::Edition>,
        /// Only show what would change.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let Some(Command::Upgrade { repos, to, dry_run, yes }) = args.command else {
        return show(client, json).await.map(|()| 0);
    };
    let switch = dto::SwitchEdition { to: to.map(|to| to.to_string()), repos, dry_run };
    if json {
        return output::print_json(&client.call_with(&SwitchEdition {}, &switch).await?).map(|()| 0);
    }
    let preview = dto::SwitchEdition { dry_run: true, ..switch.clone() };
    let EditionSwitchView { to, cluster_from, repos } =
        client.call_with(&SwitchEdition {}, &preview).await?.parse()?;
    if cluster_from.is_none() && repos.is_empty() {
        return output::print(&format!("nothing to switch: the edition is {to} already")).map(|()| 0);
    }
    if let Some(from) = &cluster_from {
        output::print(&format!("the cluster, from {from} to {to}:"))?;
        output::print(&format!("  new repositories get edition {to}"))?;
        // An edition that this build does not know is a later one.
        let is_before_0_4 = |name: &str| name.parse().is_ok_and(|edition: Edition| edition < Edition::V0_4);
        if is_before_0_4(from) && !is_before_0_4(&to) {
            output::print("  peers take scheduled backups (backup.interval_seconds)")?;
            output::print("  nodes keep runner.warm_containers for each slot")?;
        }
    }
    print_changes(&repos, &to)?;
    if dry_run {
        output::notice("nothing was changed");
        return Ok(0);
    }
    if !yes && !confirm_removal::confirm_change("switch")? {
        return Ok(DECLINED);
    }
    // An upgrade may have ended since the preview, and brought a newer edition.
    client.call_with(&SwitchEdition {}, &dto::SwitchEdition { to: Some(to.clone()), ..switch }).await?;
    output::print(&format!("switched to edition {to}; jobs that start from now on have its defaults"))
        .map(|()| 0)
}

async fn show(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetEditions {}).await?;
    if json {
        return output::print_json(&answer);
    }
    let view = answer.parse()?;
    output::print(&format!("new repositories get edition {}; the newest is {}", view.cluster, view.newest))?;
    print_changes(&view.behind, &view.newest)?;
    let known = Edition::newest_in(Release::current());
    if view.newest.parse().is_ok_and(|newest: Edition| newest < known) {
        output::notice(&format!("edition {known} needs release {known} on all nodes; see `troupe nodes`"));
    }
    if view.cluster != view.newest || !view.behind.is_empty() {
        output::notice("to switch: troupe edition upgrade [REPO]...");
    }
    Ok(())
}

/// Prints each set of changes once, with the repositories that it applies to.
fn print_changes(repos: &[EditionChangesView], to: &str) -> Result<(), Failure> {
    let mut groups: Vec<(&EditionChangesView, Vec<&str>)> = Vec::new();
    for repo in repos {
        match groups.iter_mut().find(|(first, _)| first.from == repo.from && first.changes == repo.changes) {
            Some((_, names)) => names.push(&repo.repo),
            None => groups.push((repo, vec![&repo.repo])),
        }
    }
    for (EditionChangesView { from, changes, .. }, names) in groups {
        let mut shown = names[..names.len().min(MAX_NAMES)].join(", ");
        if names.len() > MAX_NAMES {
            shown += &format!(" and {}", count(names.len() - MAX_NAMES, "other"));
        }
        output::print(&format!("{shown}, from {from} to {to}:"))?;
        for change in changes {
            output::print(&format!("  {} {}", if change.on { "on: " } else { "off:" }, change.description))?;
        }
    }
    Ok(())
}
