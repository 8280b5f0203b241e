//! Shows and searches the hosts that jobs have contacted, and proposes allow-lists from them.

use api_model::operations::network_records::{DEFAULT_PROPOSAL_DAYS, MAX_PROPOSAL_DAYS};
use domain::{JobId, RepoName};

use crate::call::Call;
use crate::dto::network_records::{NetworkProposalView, NetworkRecordView};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
use crate::query::HostSearch;
pub use api_model::operations::network_records::{ListRunHosts, ProposeHosts, SearchHosts};

endpoint!(ListRunHosts => list_run_hosts);

async fn list_run_hosts(call: &Call<'_, ListRunHosts>) -> Result<Page<NetworkRecordView>, Problem> {
    let params = call.params();
    let page = PageRequest::parse(&params.limit, &params.cursor)?;
    let job = params.job.parse::<JobId>()?;
    let (run, queries) = call.path_run().await?;
    queries.run(run).ok_or_else(|| Problem::not_found("run", &run))?;
    if let Some(job) = job.filter(|job| job.run != run || queries.job(*job).is_none()) {
        return Err(Problem::not_found("job", &job));
    }
    Ok(queries.runs(call.api).network_records(run, job, page).await)
}

endpoint!(SearchHosts => search_hosts);

async fn search_hosts(call: &Call<'_, SearchHosts>) -> Result<Page<NetworkRecordView>, Problem> {
    let params = call.params();
    let page = PageRequest::parse(&params.limit, &params.cursor)?;
    let repo = params.repo.parse::<RepoName>()?;
    let search = HostSearch {
        host: params.host.parse()?,
        only_incomplete: params.incomplete.is_true()?,
        repo: repo.map(|name| call.queries().resolve_repo(&name)).transpose()?,
    };
    call.runs().search_hosts(&search, page).await
}

endpoint!(ProposeHosts => propose_hosts);

async fn propose_hosts(call: &Call<'_, ProposeHosts>) -> Result<NetworkProposalView, Problem> {
    let params = call.params();
    let days = params.days.value()?.unwrap_or(DEFAULT_PROPOSAL_DAYS);
    if !(1..=MAX_PROPOSAL_DAYS).contains(&days) {
        return Err(Problem::invalid(
            "days",
            format!("{days} is out of range, expected 1 to {MAX_PROPOSAL_DAYS}"),
        ));
    }
    let environment = params.environment.text();
    let repo = call.path_repo()?;
    call.runs().propose_hosts(repo, environment, days).await
}
