//! Finds what has changed in an enabled repository without a webhook: in Gitea's feed, and by comparing the forge's
//! branches and pull requests.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use clock::now;
use cluster_state::options::COMBINED_STATUS;
use cluster_state::{ClusterState, RefMove};
use domain::{EventKind, LogIndex, RefClass, RepoId, Timestamp};
use forge::{Deliveries, Forge, Person};
use forge_api::{ForgeApi, ForgeRepo, OpenPullRequest};
use serde_json::json;
use sha2::{Digest, Sha256};
use state_machine::{SetProtectedBranches, UpdateLinkedRepo};
use tokio::time::Instant;

use crate::comparison::{Handled, Refs, found_id, found_push, has_many_tags, pusher_of};
use crate::deliveries::hold_tags;
use crate::{Error, Server};

const MAX_PROTECTED_BRANCHES: usize = 1000;
/// A forge lists a new commit some seconds before it says who has pushed it, and a job's push must start no run.
const PUSHER_PATIENCE: Duration = Duration::from_secs(20);
/// How long a move that git has refuted waits for its next try. It needs one, because a force push can make it true.
const STALE_LIST_PATIENCE: Duration = Duration::from_secs(600);

/// What the checks of one repository remember.
#[derive(Default)]
pub(crate) struct MissedChanges {
    /// The moves whose webhooks may still come, each with the time when it was first seen.
    waiting: Vec<(RefMove, Instant)>,
    /// When each changed base was first seen, by its pull request's ref and the entry that recorded the old base.
    new_bases: HashMap<(String, LogIndex), Instant>,
}

#[derive(Default)]
pub(crate) struct Findings {
    /// The last ref that was built without a webhook.
    pub built: Option<String>,
    /// Whether a change is too recent to count as missed.
    pub has_recent_change: bool,
    pub listed_refs: usize,
}

impl MissedChanges {
    pub(crate) fn has_waiting_moves(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// `patience` is how long a webhook may take. Its payload is richer than what the lists have.
    pub(crate) async fn find(
        &mut self,
        server: &Server,
        id: RepoId,
        repo: &ForgeRepo,
        patience: Duration,
    ) -> Result<Findings, Error> {
        let token = server.token_for(&repo.full_name).await?;
        let api = server.api(&token)?;
        let mut findings = Findings::default();
        let before_list = server.connector.state();
        // The list goes first, so that a new branch's run knows whether it is protected.
        let lists = server.list_refs(api, id, repo).await;
        read_feed(server, api, id, repo, patience, &mut findings).await?;
        let (listed, pull_requests) = lists?;
        // The feed has richer payloads, so the comparison waits for it.
        if findings.has_recent_change {
            return Ok(findings);
        }
        findings.listed_refs = listed.len();
        // The earlier moves stay until the end, so that a check which fails midway forgets none.
        let mut waiting = Vec::new();
        let mut gone = Vec::new();
        let mut failure = Ok(());
        let changes = server.connector.compare(id, &listed, &before_list).await?;
        let holds_tags = has_many_tags(&before_list, id, &changes);
        let finder = Finder { server, api, id, repo, listed: &listed, holds_tags };
        // Branches sort before pull requests, whose sender is found by the push.
        for change in changes {
            let since = self.waiting.iter().find(|(known, _)| *known == change).map(|(_, since)| *since);
            let was_stale = before_list.was_stale(id, &change);
            let wait = if was_stale { STALE_LIST_PATIENCE } else { patience };
            // A list of several pages can also leave a ref out, so that must be seen twice too.
            let Some(since) = since.filter(|since| since.elapsed() >= wait) else {
                findings.has_recent_change |= change.to.is_some() && !was_stale;
                waiting.push((change, since.unwrap_or_else(Instant::now)));
                continue;
            };
            if change.to.is_none() {
                gone.push(change);
                continue;
            }
            let request = pull_requests.iter().find(|one| *one.git_ref == *change.git_ref);
            match finder.build(change.clone(), request, since).await {
                Ok(Handled::Missed) => findings.built = Some(change.git_ref.to_string()),
                Ok(Handled::ByJob) => {}
                Ok(Handled::AwaitsPusher) => {
                    findings.has_recent_change = true;
                    waiting.push((change, since));
                }
                // One ref that cannot be built must not hold up the others.
                Err(error @ (Error::Server(forge_api::Error::Invalid(_)) | Error::Refused(_))) => {
                    waiting.push((change, since));
                    failure = Err(error);
                }
                Err(error) => return Err(error),
            }
        }
        server.connector.record_moves(id, &gone).await?;
        self.waiting = waiting;
        self.find_new_bases(&finder, &pull_requests, patience).await?;
        findings.has_recent_change |= !self.new_bases.is_empty();
        failure.map(|()| findings)
    }

    /// Delivers `edited` for each pull request whose base has changed without a webhook.
    async fn find_new_bases(
        &mut self,
        finder: &Finder<'_>,
        requests: &[OpenPullRequest],
        patience: Duration,
    ) -> Result<(), Error> {
        let connector = &finder.server.connector;
        let earlier = std::mem::take(&mut self.new_bases);
        let state = connector.state();
        if !state.repos.get(&finder.id).is_some_and(|repo| COMBINED_STATUS.get(repo)) {
            return Ok(());
        }
        for request in requests {
            let Some(name) = request.description["base"]["ref"].as_str() else { continue };
            let base = format!("refs/heads/{name}");
            let Some(old) =
                state.expansion_with_old_base(finder.id, &request.git_ref, &request.commit, &base)
            else {
                continue;
            };
            let key = (request.git_ref.clone(), old.ended_by);
            let since = earlier.get(&key).copied();
            if since.is_none_or(|since| since.elapsed() < patience) {
                self.new_bases.insert(key, since.unwrap_or_else(Instant::now));
                continue;
            }
            let activity = json!({
                "action": "edited",
                "changes": { "base": { "ref": { "from": old.base_ref.strip_prefix("refs/heads/") } } },
            });
            let mut event = finder.webhook(request, &Person::default(), activity)?;
            // Two leaders must agree on the digest, but the next change to the same base needs another one.
            for one in event.all.iter_mut().chain(&mut event.implied) {
                one.digest = Sha256::new()
                    .chain_update(one.digest)
                    .chain_update(old.ended_by.to_string())
                    .finalize()
                    .into();
            }
            for command in connector.admit(finder.id, event).await?.commands() {
                connector.commit(command).await?;
            }
        }
        Ok(())
    }
}

impl Server {
    /// Lists a repository's refs and open pull requests, and records which branches are protected.
    pub(crate) async fn list_refs(
        &self,
        api: ForgeApi<'_>,
        id: RepoId,
        repo: &ForgeRepo,
    ) -> Result<(Refs, Vec<OpenPullRequest>), Error> {
        let refs = api.refs(repo).await?;
        let pull_requests = api.open_pull_requests(repo).await?;
        let protected = refs
            .iter()
            .filter(|one| one.is_protected)
            .filter_map(|one| one.git_ref.strip_prefix("refs/heads/"));
        let mut names =
            Vec::from_iter(protected.filter(|name| *name != repo.default_branch).map(str::to_owned));
        names.sort();
        names.truncate(MAX_PROTECTED_BRANCHES);
        let state = self.connector.state();
        let has_changed =
            state.repos.get(&id).is_some_and(|known| *known.trust.forge_protected_branches != names);
        if has_changed {
            self.connector.commit(SetProtectedBranches { repo: id, names }).await?;
        }
        let of_requests = match &pull_requests {
            Some(all) => Vec::from_iter(all.iter().map(|one| (one.git_ref.clone(), one.commit.clone()))),
            // Pull requests that the forge does not list may still be open.
            None => {
                let heads =
                    state.ref_histories_of(id).filter_map(|(name, history)| Some((name, history.head()?)));
                let seen = heads.filter(|(name, _)| RefClass::from_name(name) == RefClass::PullRequest);
                seen.map(|(name, commit)| (name.to_string(), commit.to_string())).collect()
            }
        };
        let all = refs.into_iter().map(|one| (one.git_ref, one.commit)).chain(of_requests);
        let is_valid =
            |(name, commit): &(String, String)| git::check_ref(name).is_ok() && git::is_commit_id(commit);
        Ok((all.filter(is_valid).collect(), pull_requests.unwrap_or_default()))
    }
}

/// Turns the moves of one list into events.
struct Finder<'a> {
    server: &'a Server,
    api: ForgeApi<'a>,
    id: RepoId,
    repo: &'a ForgeRepo,
    listed: &'a Refs,
    holds_tags: bool,
}

impl Finder<'_> {
    /// `since` is when the move was first seen.
    async fn build(
        &self,
        change: RefMove,
        request: Option<&OpenPullRequest>,
        since: Instant,
    ) -> Result<Handled, Error> {
        let connector = &self.server.connector;
        let commit = change.to.as_deref().unwrap_or_default();
        let mut event = match request {
            Some(request) => self.pull_request_event(&change, request).await?,
            None => match self.api.pusher(&self.repo.full_name, &change.git_ref, commit).await? {
                None if since.elapsed() < PUSHER_PATIENCE => return Ok(Handled::AwaitsPusher),
                pusher => found_push(&change, pusher),
            },
        };
        // The list of pull requests can be ahead of the branches, whose push names the pusher.
        let has_own_branch = request.is_some_and(|one| one.description["head"]["repo"]["id"] == self.repo.id);
        if has_own_branch && event.sender.login.is_empty() && since.elapsed() < PUSHER_PATIENCE {
            return Ok(Handled::AwaitsPusher);
        }
        if self.holds_tags {
            hold_tags(&mut event);
        }
        connector.build_move(self.id, change, event).await
    }

    /// Builds the webhook that GitHub would have sent.
    async fn pull_request_event(
        &self,
        change: &RefMove,
        request: &OpenPullRequest,
    ) -> Result<Deliveries, Error> {
        let state = self.server.connector.state();
        let description = &request.description;
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        let is_own = description["head"]["repo"]["id"] == self.repo.id;
        let branch = format!("refs/heads/{}", text(&description["head"]["ref"]));
        let push = state.push_of(self.id, &branch, &request.commit).filter(|_| is_own);
        let is_by_job = change.from.is_some() && push.as_ref().is_some_and(|push| push.is_by_job);
        let sender = match (&change.from, push) {
            (None, _) => {
                Person::new(&text(&description["user"]["login"]), &text(&description["user"]["name"]))
            }
            (Some(_), Some(push)) => Person::new(&push.pusher, ""),
            (Some(_), None) => match description["head"]["repo"]["full_name"].as_str() {
                Some(source) => pusher_of(&branch, self.api.pusher(source, &branch, &request.commit).await?),
                // Anybody with access to the fork may have pushed.
                None => Person::default(),
            },
        };
        let activity = json!({
            "action": if change.from.is_some() { "synchronize" } else { "opened" },
            "before": change.from.as_deref(),
            "after": request.commit,
        });

        let mut reported = self.webhook(request, &sender, activity)?;
        // Only the push's own webhook may have shown that its sender is a job.
        for one in reported.all.iter_mut().chain(&mut reported.implied) {
            *one.event.is_by_job = is_by_job;
        }
        Ok(reported)
    }

    /// `activity` has the fields of the payload that say what has happened.
    fn webhook(
        &self,
        request: &OpenPullRequest,
        sender: &Person,
        activity: serde_json::Value,
    ) -> Result<Deliveries, Error> {
        let repo = self.repo;
        let mut description = request.description.clone();
        let base = format!("refs/heads/{}", description["base"]["ref"].as_str().unwrap_or_default());
        if let Some(fields) = description["base"].as_object_mut() {
            fields.entry("sha").or_insert_with(|| json!(self.listed.get(&base)));
        }
        let (owner, name) = repo.full_name.rsplit_once('/').unwrap_or_default();
        let mut payload = json!({
            "found": true,
            "number": description["number"],
            "pull_request": description,
            "repository": {
                "id": repo.id,
                "name": name,
                "full_name": repo.full_name,
                "owner": { "id": repo.owner_id, "login": owner },
                "private": !repo.is_public,
                "html_url": repo.clone_url.trim_end_matches(".git"),
                "default_branch": repo.default_branch,
            },
            "sender": { "login": sender.login, "name": sender.name },
        });
        if let (Some(fields), serde_json::Value::Object(more)) = (payload.as_object_mut(), activity) {
            fields.extend(more);
        }
        let webhook =
            forge::recover(Forge::GitHub, &found_id(), "pull_request", payload.to_string().as_bytes());
        let mut event = webhook
            .map_err(|why| forge_api::Error::Invalid(format!("cannot read {}: {why}", request.git_ref)))?
            .deliveries();
        for one in event.all.iter_mut().filter(|one| one.event.kind == EventKind::PullRequest) {
            one.event.git_ref.clone_from(&request.git_ref);
        }
        Ok(event)
    }
}

/// Drops the pushes that add nothing: neither a move nor its pusher.
fn retain_news(state: &ClusterState, repo: RepoId, pushes: &mut Vec<forge::Delivery>) {
    pushes.retain(|push| state.push_of(repo, &push.event.git_ref, &push.event.commit).is_none());
    if pushes.is_empty() {
        return;
    }
    // The feed of a busy branch can reach further back than its history.
    let arrived: HashSet<_> = state
        .deliveries
        .iter()
        .map(|(_, one)| one)
        .filter(|one| one.repo == repo && is_complete_push(one))
        .map(|one| (one.event.git_ref.clone(), one.event.commit.clone()))
        .collect();
    pushes.retain(|push| !arrived.contains(&(push.event.git_ref.clone(), push.event.commit.clone())));
}

/// Returns whether a delivery has announced both a new commit and its pusher.
fn is_complete_push(delivery: &domain::Delivery) -> bool {
    let event = &delivery.event;
    event.kind == EventKind::Push && delivery.announces_commit() && !event.is_trial() && !event.lacks_pusher()
}

async fn read_feed(
    server: &Server,
    api: ForgeApi<'_>,
    id: RepoId,
    repo: &ForgeRepo,
    patience: Duration,
    findings: &mut Findings,
) -> Result<(), Error> {
    let connector = &server.connector;
    let Some(since) = connector.state().repo_status(id).link.map(|link| link.pushes_checked_until.0 / 1000)
    else {
        return Ok(());
    };
    let mut pushes = api.recent_pushes(repo.id, since).await?;
    let all = pushes.len();
    let limit = (now().0 / 1000).saturating_sub(patience.as_secs());
    pushes.retain(|push| push.at_seconds < limit);
    findings.has_recent_change = pushes.len() < all;
    let Some(until) = pushes.last().map(|push| Timestamp(push.at_seconds * 1000)) else { return Ok(()) };
    let state = connector.state();
    let mut pushes = Vec::from_iter(pushes.into_iter().map(|push| push.delivery));
    retain_news(&state, id, &mut pushes);
    let holds_tags = state.are_many_tags(id, pushes.iter().map(|push| push.event.git_ref.as_str()));
    for push in pushes {
        findings.built = Some(push.event.git_ref.clone());
        let mut reported = Deliveries::from(push);
        if holds_tags {
            hold_tags(&mut reported);
        }
        for command in connector.admit(id, reported).await?.commands() {
            connector.commit(command).await?;
        }
    }
    let update = UpdateLinkedRepo {
        repo: id,
        facts: None,
        is_missing: false,
        access: None,
        pushes_checked_until: Some(until),
    };
    connector.commit(update).await.map(drop)
}
