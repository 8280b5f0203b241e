//! Health checks of workers. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use domain::WorkerKind;

use super::assessment::Severity::Warning;
use super::assessment::{Facts, Finding};
use super::node_checks::finding_for;

/// Other workers that are gone are removed without an operator.
pub(super) fn workers(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let permanent = state.workers.iter().filter(|(_, worker)| worker.kind == WorkerKind::Permanent);
    let gone = permanent.filter(|(id, _)| state.nodes.get(id).is_none_or(|node| node.lost));
    let gone = finding_for(&Vec::from_iter(gone.map(|(_, worker)| worker.name.as_str())), |names| {
        let advice = "start the worker, or check its log, its Docker engine and its way to the peers' cluster ports; after \
                      a new CA or new addresses, run `troupe join` there with a new token; if it is gone for good, use `troupe cluster remove`";
        Finding::new(Warning, format!("no lease, and so no jobs, on {names}"), advice)
    });
    let mut unfit = BTreeMap::<_, Vec<_>>::new();
    for (id, obstacle) in
        facts.members.iter().flat_map(|peer| &peer.checkup).flat_map(|checkup| &checkup.workers.obstacles)
    {
        // The check `progress` names it, with its cause.
        if obstacle.proof().is_some() {
            continue;
        }
        let effect = if obstacle.makes_unfit() { "no jobs" } else { "cleaning up fails" };
        unfit
            .entry((effect, obstacle.to_string(), obstacle.advice()))
            .or_default()
            .extend(state.member_name(*id).map(|name| name.as_str()));
    }
    let unfit = unfit.into_iter().filter_map(|((effect, why, advice), names)| {
        finding_for(&names, |names| Finding::new(Warning, format!("{effect} on {names}: {why}"), advice))
    });
    gone.into_iter().chain(awaited(facts)).chain(unfit).collect()
}

/// The leader may leave a worker its jobs for much longer than a lease, and the worker is not lost until then.
fn awaited(facts: &Facts) -> Option<Finding> {
    let checkups = facts.members.iter().flat_map(|peer| &peer.checkup);
    // During a change of leader, two peers may report the same worker.
    let unlinked = BTreeSet::from_iter(checkups.flat_map(|checkup| &checkup.workers.unlinked));
    let busy = unlinked.into_iter().filter(|id| facts.state.held_jobs(**id).next().is_some());
    let names = Vec::from_iter(busy.filter_map(|id| Some(facts.state.member_name(*id)?.as_str())));
    finding_for(&names, |names| {
        let advice = "start the worker, or check its way to the peers' cluster ports; jobs that no other node suits wait \
                      for it for up to leases.safe_job_ms, unless you cancel them";
        Finding::new(Warning, format!("no link to {names}, where jobs were running"), advice)
    })
}
