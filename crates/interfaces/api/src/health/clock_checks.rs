//! Health checks of the nodes' clocks and of the cluster's time. Does no I/O.

use common::duration;
use common::text::relative;
use domain::TimeJump;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding, join_names};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// Few clusters are switched off for longer, so a wrong clock is the likelier cause of such a jump.
const SUSPECT_JUMP_MILLIS: u64 = 30 * DAY_MILLIS;
/// Replicated time that is further ahead than this should have been set back.
const STUCK_MILLIS: u64 = 60 * 1000;
/// A machine image with a wrong clock can be behind hundreds of workers.
const MAX_FINDINGS: usize = 10;

pub(super) fn clocks(facts: &Facts) -> Vec<Finding> {
    wrong_clocks(facts).take(MAX_FINDINGS).chain(stuck_time(facts)).chain(recent_jump(facts)).collect()
}

fn wrong_clocks(facts: &Facts) -> impl Iterator<Item = Finding> {
    let checkups = || facts.members.iter().filter_map(|member| Some((member, member.checkup.as_ref()?)));
    let of_peers = checkups().map(|(member, checkup)| (member.name.as_str(), *checkup.clock_error_millis));
    let of_workers = checkups().flat_map(|(_, checkup)| checkup.workers.clock_errors.iter());
    let of_workers =
        of_workers.filter_map(|(id, error)| Some((facts.state.member_name(*id)?.as_str(), *error)));
    of_peers.chain(of_workers).filter(|(_, error)| *error != 0).map(|(name, error)| {
        let direction = if error > 0 { "ahead of" } else { "behind" };
        let by = duration::format(error.unsigned_abs());
        let advice = "synchronize the clocks, for example with `timedatectl set-ntp true`; the node uses the cluster's \
                      time, but its jobs see the machine's";
        Finding::new(Warning, format!("the clock of {name} is {by} {direction} the cluster's time"), advice)
            .with_nodes(&[name])
    })
}

fn stuck_time(facts: &Facts) -> Option<Finding> {
    let lead = facts.state.now.millis_since(facts.now);
    (lead > STUCK_MILLIS).then(|| {
        let problem = format!(
            "the cluster's stored time is {} ahead, so its timers stand still",
            duration::format(lead)
        );
        Finding::new(Warning, problem, "wait until the leader sets it back")
    })
}

fn recent_jump(facts: &Facts) -> Option<Finding> {
    let (_, &TimeJump { from, to }) = facts.state.time_jumps.iter().next_back()?;
    if facts.now.millis_since(to) >= DAY_MILLIS {
        return None;
    }
    let when = relative(to.0, facts.now.0);
    if to < from {
        let problem =
            format!("the cluster's time was set back by {} {when}", duration::format(from.millis_since(to)));
        let advice = "finished runs, audit records and API tokens from before that keep their dates";
        return Some(Finding::new(Notice, problem, advice));
    }
    let skipped = to.millis_since(from);
    let voters =
        Vec::from_iter(facts.members.iter().filter(|member| member.votes).map(|member| member.name.as_str()));
    let problem = format!(
        "the cluster's time skipped {} {when}, by the clock of {}",
        duration::format(skipped),
        join_names(&voters)
    );
    let advice = "correct the clock, unless the cluster was off for that long; nothing is deleted early, and tokens \
                  that ended in the skipped time work for at most one more day";
    let severity = if skipped >= SUSPECT_JUMP_MILLIS { Warning } else { Notice };
    Some(Finding::new(severity, problem, advice).with_nodes(&voters))
}
