//! Fetches the webhooks of a GitHub App that have not arrived. So GitHub need not reach the cluster at all.
//!
//! GitHub goes on listing such a webhook as failed. The key of its delivery keeps it from being built twice within a day,
//! and the time in its repository's link does so after that.

use std::collections::{BTreeMap, HashMap, HashSet};

use clock::now;
use cluster_state::ClusterState;
use domain::{EventKind, Refusal, RepoId, Timestamp};
use forge::Forge;
use forge_api::github::{self, App, AppDelivery};
use state_machine::{Command, UpdateLinkedRepo};

use crate::{Error, Server, rerun_commands};

/// GitHub lists a try only once it has ended, so an older one can appear after a newer one.
const LATE_SECONDS: u64 = 120;
/// How far GitHub's clock may be behind when a repository is enabled.
const SKEW_SECONDS: u64 = 10;
/// Limits the requests of one check. The next check continues.
const MAX_FETCHES: usize = 100;

#[derive(Default)]
pub(crate) struct MissedDeliveries {
    /// The time of the newest try before which all events are dealt with. None before the first check.
    read_until: Option<u64>,
    /// The events that were fetched and may be listed again, each with the time of its try.
    fetched: HashMap<String, u64>,
    /// The times of fetched events that their repositories' links do not cover yet.
    unrecorded: Vec<(RepoId, u64)>,
    /// Whether the newest webhook has failed, as all do where GitHub cannot reach the cluster.
    pub(crate) is_cut_off: bool,
}

impl MissedDeliveries {
    pub(crate) async fn fetch(&mut self, server: &Server) -> Result<(), Error> {
        let state = server.connector.state();
        let first_second = |repo| {
            let until = state.repo_status(repo).link.map(|link| link.pushes_checked_until.0 / 1000);
            until.map_or(u64::MAX, |seconds| seconds.saturating_sub(SKEW_SECONDS))
        };
        let Some(earliest) =
            state.repos_of_connection(&server.name).map(|(_, repo)| first_second(repo)).min()
        else {
            return Ok(());
        };
        let since = self.read_until.map_or(0, |until| until.saturating_sub(LATE_SECONDS)).max(earliest);
        let app = server.app()?;
        let tries = app.deliveries_since(since).await?;
        self.is_cut_off = tries.first().is_none_or(|newest| !newest.has_arrived());
        self.fetched.retain(|_, at| *at >= since);
        let arrived: HashSet<&str> =
            tries.iter().filter(|one| one.has_arrived()).map(|one| &*one.guid).collect();
        let mut fetches = 0;
        for delivery in tries.iter().rev() {
            let repo = delivery.repository_id.and_then(|id| state.linked_repo(&server.name, id));
            let is_missed = !arrived.contains(&*delivery.guid) && !self.fetched.contains_key(&delivery.guid);
            let is_wanted = |repo: &RepoId| {
                delivery.delivered_at >= first_second(*repo) && !is_echo(&state, *repo, delivery)
            };
            if let Some(repo) = repo.filter(|repo| is_missed && is_wanted(repo)) {
                // A link's time covers a whole second, so the check ends only between two.
                if fetches >= MAX_FETCHES && Some(delivery.delivered_at) > self.read_until {
                    self.is_cut_off = true;
                    break;
                }
                fetches += 1;
                accept(server, &app, repo, delivery).await?;
                self.fetched.insert(delivery.guid.clone(), delivery.delivered_at);
                self.unrecorded.push((repo, delivery.delivered_at));
            }
            self.read_until = self.read_until.max(Some(delivery.delivered_at));
        }
        self.record(server).await
    }

    /// Records the events after which no older one can appear.
    async fn record(&mut self, server: &Server) -> Result<(), Error> {
        let limit = (now().0 / 1000).saturating_sub(LATE_SECONDS + SKEW_SECONDS);
        self.unrecorded.sort_unstable();
        let newest = BTreeMap::from_iter(self.unrecorded.iter().copied().filter(|(_, at)| *at < limit));
        for (repo, at) in newest {
            let until = Timestamp((at + 1 + SKEW_SECONDS) * 1000);
            if server
                .connector
                .state()
                .repo_status(repo)
                .link
                .is_some_and(|link| link.pushes_checked_until < until)
            {
                let update = UpdateLinkedRepo {
                    repo,
                    facts: None,
                    is_missing: false,
                    access: None,
                    pushes_checked_until: Some(until),
                };
                server.connector.commit(update).await?;
            }
        }
        self.unrecorded.retain(|(_, at)| *at >= limit);
        Ok(())
    }
}

/// Each check that Troupe writes causes webhooks. Returns true for such a one, unless a workflow may listen for it.
fn is_echo(state: &ClusterState, repo: RepoId, delivery: &AppDelivery) -> bool {
    let action = delivery.action.as_deref().unwrap_or_default();
    let kind = EventKind::from_name(&delivery.event)
        .filter(|kind| matches!(kind, EventKind::CheckRun | EventKind::CheckSuite));
    action != "rerequested" && kind.is_some_and(|kind| state.has_listener(repo, kind, action) != Some(true))
}

/// Does what the node would have done with the webhook. Fails only if another try can help.
async fn accept(server: &Server, app: &App, repo: RepoId, delivery: &AppDelivery) -> Result<(), Error> {
    let AppDelivery { guid, event, .. } = delivery;
    let payload = app.payload_of(delivery).await?;
    let Some(Ok(webhook)) = payload.map(|json| forge::recover(Forge::GitHub, guid, event, &json)) else {
        tracing::warn!(guid, event, "a webhook has not arrived, and GitHub has no payload that can be read");
        return Ok(());
    };
    let rerun = github::rerun_request(event, &webhook.json)
        .filter(|rerun| rerun.is_for_app(&server.settings.client_id));
    let may_repeat = server.connector.state().is_before_restore(Timestamp(delivery.delivered_at * 1000));
    let commands: Vec<Command> = match rerun {
        Some(_) if may_repeat => {
            tracing::warn!(guid, "skipped a request for a rerun, because it is from before the restore");
            Vec::new()
        }
        None if may_repeat => {
            let deliveries = server.connector.admit(repo, webhook.deliveries()).await?.deliveries;
            deliveries
                .into_iter()
                .map(|accept| state_machine::AcceptPossibleRepeat(accept.into()).into())
                .collect()
        }
        Some(rerun) => {
            let reruns = rerun_commands(&server.connector.state(), repo, rerun, &webhook.key);
            reruns.into_iter().flatten().map(Into::into).collect()
        }
        None => server.connector.admit(repo, webhook.deliveries()).await?.commands(),
    };
    for command in commands {
        match server.connector.commit(command).await {
            Ok(_) => tracing::info!(guid, event, "fetched a webhook that has not arrived"),
            Err(Error::Refused(refusal)) if !matches!(refusal, Refusal::QueueFull { .. }) => {
                tracing::warn!(guid, event, %refusal, "a fetched webhook starts no run");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
