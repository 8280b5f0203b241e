//! Health checks of blob copies, deliveries, commit statuses, connections and repository trust. Does no I/O.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use cluster_state::options::{SEPARATE_VOLUMES, SHARES_ACTIONS};
use common::text::{count, relative};
use domain::settings::{BUCKET, Value};
use domain::{CloneCredential, DeliveryState, Repo, RepoId, Timestamp};
use forge::Forge;

use super::assessment::Severity::{Critical, Notice, Warning};
use super::assessment::{Facts, Finding, join_names};
use super::node_checks::running_without_lease;

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
const SLOW_EXPANSION: u64 = 12_000;
/// How long blobs may be under-replicated before the notice becomes a warning. Copying new blobs, or the
/// blobs of a lost node, takes some time.
const MAX_COPY_DELAY: u64 = 10 * MINUTE;
const MAX_DELIVERY_AGE: u64 = 5 * MINUTE;
const MAX_STATUS_AGE: u64 = 15 * MINUTE;
const MAX_SIGNING_DELAY: u64 = 5 * MINUTE;
/// A refused commit status is reported only for this long. Otherwise a repository without further pushes
/// would keep the cluster unhealthy for ever.
const MAX_REFUSAL_AGE: u64 = DAY;
const MAX_CONNECTION_OUTAGE: u64 = MINUTE;

fn age(facts: &Facts, at: Timestamp) -> u64 {
    facts.now.millis_since(at)
}

fn repositories(facts: &Facts, ids: impl Iterator<Item = RepoId>) -> String {
    let names: BTreeSet<_> = ids.filter_map(|id| Some(facts.state.repos.get(&id)?.name.as_str())).collect();
    join_names(&Vec::from_iter(names))
}

pub fn copies(facts: &Facts) -> Vec<Finding> {
    let blobs = |number: u64| format!("{} of logs, artifacts or caches", count(number as usize, "blob"));
    let unavailable = (facts.blobs.unavailable > 0).then(|| {
        let problem = format!("no reachable copy of {}", blobs(facts.blobs.unavailable));
        let running = running_without_lease(facts);
        if !running.is_empty() {
            let nodes = join_names(&running);
            let advice = format!("first check the log and the Docker engine of {nodes}; a node's copies count only while it has a lease");
            return Finding::new(Critical, problem, advice);
        }
        if matches!(facts.state.settings.get(&BUCKET.name.into()), Some(Value::Text(url)) if !url.is_empty()) {
            let advice = "put the missing objects back into storage.bucket, and check its lifecycle rules; start any lost \
                nodes; if the copies are gone for good, run `troupe cluster forget-lost`";
            return Finding::new(Critical, format!("{problem}, in the bucket or on a node"), advice);
        }
        Finding::new(Critical, problem, "start the lost nodes, or reseed removed ones that still have their disks; if they are gone for good, \
             remove them and run `troupe cluster forget-lost`")
    });
    let missing = facts.copies_missing_since.map(|since| {
        let problem = format!("too few copies of {}", blobs(facts.blobs.under_replicated));
        if age(facts, since) < MAX_COPY_DELAY {
            Finding::new(Notice, problem, "wait until they are copied")
        } else {
            Finding::new(Warning, problem, "look for full disks, and for errors in the logs of the nodes")
        }
    });
    unavailable.into_iter().chain(missing).collect()
}

pub(super) fn deliveries(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let pending =
        state.pending_deliveries.iter().filter_map(|(id, ())| Some((id, state.deliveries.get(id)?)));
    let stuck: Vec<_> = pending.filter(|(_, it)| age(facts, it.accepted_at) > MAX_DELIVERY_AGE).collect();
    let Some((id, oldest)) = stuck.iter().min_by_key(|(_, delivery)| delivery.accepted_at) else {
        return deferred_deliveries(facts).into_iter().chain(slow_deliveries(facts)).collect();
    };
    let reason = match &oldest.state {
        DeliveryState::Pending { reason, .. } if !reason.is_empty() => format!(": {reason}"),
        _ => String::new(),
    };
    let problem = format!(
        "deliveries for {} are stuck ({}); the oldest came {}{reason}",
        repositories(facts, stuck.iter().map(|(_, delivery)| delivery.repo)),
        stuck.len(),
        relative(oldest.accepted_at.0, facts.now.0),
    );
    vec![Finding::new(Warning, problem, format!("see why with `troupe delivery {id}`"))]
}

/// Names the deliveries that wait because a try has failed, before they count as stuck.
fn deferred_deliveries(facts: &Facts) -> Option<Finding> {
    let deferred = Vec::from_iter(facts.state.pending_deliveries.iter().filter_map(|(id, ())| {
        let delivery = facts.state.deliveries.get(id)?;
        match &delivery.state {
            DeliveryState::Pending { reason, .. } if !reason.is_empty() => Some((id, delivery, &**reason)),
            // The state keeps no reason during a try.
            DeliveryState::Expanding { .. } if delivery.tries > 1 => {
                Some((id, delivery, "a node is trying again"))
            }
            _ => None,
        }
    }));
    let (id, _, reason) = deferred.iter().min_by_key(|(_, delivery, _)| delivery.accepted_at)?;
    let repos = repositories(facts, deferred.iter().map(|(_, delivery, _)| delivery.repo));
    let problem = format!("deliveries for {repos} wait after an error ({}): {reason}", deferred.len());
    Some(Finding::new(Notice, problem, format!("see why with `troupe delivery {id}`")))
}

/// Names the deliveries whose try takes long. A try that meets a silent server soon ends, and names it.
fn slow_deliveries(facts: &Facts) -> Option<Finding> {
    let slow = Vec::from_iter(facts.state.pending_deliveries.iter().filter_map(|(id, ())| {
        let delivery = facts.state.deliveries.get(id)?;
        let DeliveryState::Expanding { since, .. } = delivery.state else { return None };
        (age(facts, since) >= SLOW_EXPANSION).then_some((since, id, delivery.repo))
    }));

    let (since, id, _) = slow.iter().min()?;
    let repos = repositories(facts, slow.iter().map(|(.., repo)| *repo));
    let problem = format!(
        "deliveries for {repos} still wait for their workflows ({}); the first fetch began {}",
        slow.len(),
        relative(since.0, facts.now.0)
    );
    let advice = format!(
        "wait if the repository is large; otherwise check its git server, and see `troupe delivery {id}`"
    );
    Some(Finding::new(Notice, problem, advice))
}

fn advice_for_refusal(state: &ClusterState, repo: RepoId) -> String {
    let Some(name) = state.repo_status(repo).link.map(|link| &link.connection) else {
        return "correct the token or the URL with `troupe repo add`".to_owned();
    };
    let forge = state.connections.get(name).and_then(|one| Forge::from_connection(one.settings.kind));
    if forge.is_some_and(Forge::connects_as_app) {
        format!("see what the App lacks with `troupe connection check {name}`")
    } else {
        format!("replace the token with `troupe connection add {name} --token-file FILE`")
    }
}

pub fn statuses(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let refused: Vec<_> =
        state.refused_statuses.iter().filter(|(_, it)| age(facts, it.at) < MAX_REFUSAL_AGE).collect();
    let refusal = refused.iter().max_by_key(|(_, refused)| refused.at).map(|(repo, last)| {
        let repos = repositories(facts, refused.iter().map(|(repo, _)| **repo));
        let problem = format!("the forge refuses commit statuses of {repos}: {}", last.why);
        let advice = advice_for_refusal(state, **repo);
        Finding::new(Warning, problem, advice)
    });
    let late = state.outbox.iter().filter(|(_, notice)| age(facts, notice.at) > MAX_STATUS_AGE);
    let repos = repositories(facts, late.filter_map(|(run, _)| state.repo_of(*run)));
    let stuck = (!repos.is_empty()).then(|| {
        let problem = format!(
            "commit statuses of {repos} have waited for more than {} minutes",
            MAX_STATUS_AGE / MINUTE
        );
        Finding::new(Warning, problem, "check that the leader reaches the forge; its log has the error")
    });
    refusal.into_iter().chain(stuck).collect()
}

pub(super) fn statements(facts: &Facts) -> Vec<Finding> {
    let mut late = facts.state.unsigned.iter().filter(|(_, at)| age(facts, **at) > MAX_SIGNING_DELAY);
    let Some((first, _)) = late.next() else { return Vec::new() };
    let problem = format!(
        "the artifacts of {} are still not signed; the first is {first}",
        count(1 + late.count(), "attempt")
    );
    vec![Finding::new(Warning, problem, "see the error of the task signing with `troupe health --tasks`")]
}

pub(super) fn connections(facts: &Facts) -> Vec<Finding> {
    let failing =
        facts.state.connections.iter().filter_map(|(name, one)| Some((name, one.problem.as_ref()?)));
    let finding = |(name, (since, why)): (_, &(Timestamp, _))| {
        let problem =
            format!("the connection {name} began to fail {}: {why}", relative(since.0, facts.now.0));
        let advice = format!(
            "check the server, or correct the settings or credentials with `troupe connection add {name}`"
        );
        Finding::new(
            if age(facts, *since) < MAX_CONNECTION_OUTAGE { Notice } else { Warning },
            problem,
            advice,
        )
    };
    failing.map(finding).collect()
}

/// Names the repositories whose options give broad access.
pub(super) fn trust(facts: &Facts) -> Vec<Finding> {
    let notice = |is_open: fn(&Repo) -> bool, problem: &str, options: &str| {
        let open = facts.state.repos.iter().filter(|(_, repo)| is_open(repo));
        let repos = repositories(facts, open.map(|(id, _)| *id));
        let advice = format!("narrow that with `troupe repo add NAME URL` and {options}");
        (!repos.is_empty()).then(|| Finding::new(Notice, problem.replace("{}", &repos), advice))
    };
    let notices = [
        notice(
            |repo| repo.trust.submodules.is_none() && repo.access.clone != CloneCredential::Nobody,
            "submodules of {} can fetch every repository that the stored credentials can read",
            "`--submodule PATH` or `--no-submodule`",
        ),
        notice(
            |repo| SHARES_ACTIONS.get(repo) && repo.trust.action_users.is_none(),
            "every repository can read {} as an action",
            "`--share-with NAME`",
        ),
        notice(
            |repo| !SEPARATE_VOLUMES.get(repo),
            "branches, Dependabot and outside events of {} can write to the named volumes of protected refs",
            "`--separate-volumes true`",
        ),
    ];
    notices.into_iter().flatten().collect()
}
