//! `troupe network propose`.

use std::collections::BTreeSet;

use api_model::dto::network_lists::{NetworkListChange, NetworkMode};
use api_model::dto::network_records::NetworkProposalView;
use api_model::operations::network_lists::ListNetworkLists;
use api_model::operations::network_records::{DEFAULT_PROPOSAL_DAYS, MAX_PROPOSAL_DAYS, ProposeHosts};
use api_model::operations::repos::ListRepos;
use api_model::{Code, Problem};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use common::text::count;
use domain::MAX_HOST_RULES;
use serde_json::json;

use super::lists;
use crate::pagination::{self, Limit};
use crate::{Client, Failure, output, times};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of a repository, or a prefix such as 'acme/*'.
    repos: String,
    /// Use only the jobs of this environment.
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    /// Use the runs of this many days.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PROPOSAL_DAYS, value_parser = clap::value_parser!(u64).range(1..=MAX_PROPOSAL_DAYS))]
    days: u64,
    /// Also add the hosts to the allow-list, and set its mode.
    #[arg(long, value_name = "MODE", value_parser = mode_parser())]
    apply: Option<NetworkMode>,
}

fn mode_parser() -> impl TypedValueParser<Value = NetworkMode> {
    PossibleValuesParser::new(["warn", "block"])
        .map(|name: String| if name == "warn" { NetworkMode::Warn } else { NetworkMode::Block })
}

pub(super) async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let Args { repos, environment, days, apply } = args;
    // One request for each repository keeps the work of a request bounded.
    let mut proposals = Vec::new();
    for repo in repo_names(client, &repos).await? {
        proposals.push(
            client.get(&ProposeHosts { repo, environment: environment.clone(), days: Some(days) }).await?,
        );
    }
    let hosts = BTreeSet::from_iter(proposals.iter().flat_map(|one| one.hosts.iter().cloned()));
    let has_records = proposals.iter().any(|one| one.records > 0);
    if !json {
        hosts.iter().try_for_each(|host| output::print(host))?;
    } else if apply.is_none() || !has_records {
        output::print_json(&json!({ "hosts": hosts, "repos": proposals }))?;
    }
    proposals.iter().for_each(|one| explain(one, environment.as_deref(), days));
    if !has_records {
        output::notice("cannot propose a list; let a run succeed on a protected ref first");
        return Ok(1);
    }
    output::notice(
        "jobs and steps that did not run there, such as those for pull requests, may need more hosts",
    );
    if hosts.len() > MAX_HOST_RULES {
        output::warn([format!(
            "a list has at most {MAX_HOST_RULES} entries; replace some by wildcards or ranges"
        )]);
    }
    let Some(mode) = apply else { return Ok(0) };
    let target = lists::Target { repos, environment, outsiders: false };
    check_mode(client, &target, mode, &proposals).await?;
    let change = NetworkListChange { add: Some(Vec::from_iter(hosts)), remove: None, mode: apply };
    lists::change(client, target, &change, json).await
}

/// A proposal must neither lift a block, nor begin one for repositories of which it knows nothing.
async fn check_mode(
    client: &Client,
    target: &lists::Target,
    mode: NetworkMode,
    proposals: &[NetworkProposalView],
) -> Result<(), Failure> {
    let environment = target.environment.as_deref().map(str::to_lowercase);
    let all = client.get(&ListNetworkLists { repos: Some(target.repos.clone()) }).await?.lists;
    let blocks = all.iter().any(|list| {
        list.mode == NetworkMode::Block
            && !list.outsiders
            && list.repos == target.repos
            && list.environment.as_deref().map(str::to_lowercase) == environment
    });
    let why = match (mode, proposals.iter().find(|one| one.records == 0)) {
        (NetworkMode::Warn, _) if blocks => {
            "the list blocks; add to it with --apply block, or change that with `troupe network mode`"
                .to_owned()
        }
        (NetworkMode::Block, Some(unknown)) if !blocks => format!(
            "nothing shows what {} needs; use --apply warn, and block later with `troupe network mode`",
            unknown.repo
        ),
        _ => return Ok(()),
    };
    Err(Problem::invalid("--apply", why).into())
}

async fn repo_names(client: &Client, pattern: &str) -> Result<Vec<String>, Failure> {
    if !pattern.ends_with('*') {
        return Ok(vec![pattern.to_owned()]);
    }
    let all = pagination::fetch(client, Limit::ALL, |limit, cursor| ListRepos { limit, cursor }).await?;
    let mut names = Vec::from_iter(all.parse()?.items.into_iter().map(|repo| repo.name));
    names.retain(|name| domain::names::matches(pattern, name));
    if names.is_empty() {
        return Err(Problem::new(
            Code::NotFound,
            format!("no repository that you may read matches {pattern}"),
        )
        .into());
    }
    Ok(names)
}

fn explain(proposal: &NetworkProposalView, environment: Option<&str>, days: u64) {
    let repo = &proposal.repo;
    if proposal.records == 0 {
        let of = environment.map(|name| format!(" of the environment {name}")).unwrap_or_default();
        let days = count(days as usize, "day");
        output::warn([format!(
            "{repo}: found no recorded job{of} in the green runs of protected refs within {days}"
        )]);
    } else {
        output::notice(&format!(
            "{repo}: {} from {} in {} of protected refs; the oldest began {}",
            count(proposal.hosts.len(), "host"),
            count(proposal.records, "job"),
            count(proposal.runs, "green run"),
            times::relative(proposal.oldest_at)
        ));
    }
    output::warn(proposal.warnings.iter().map(|warning| format!("{repo}: {warning}")));
}
