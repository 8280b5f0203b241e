//! Health checks of elastic pools. Does no I/O.

use common::text::{count, relative};
use domain::{Pool, RefusedJobs, WaitExplainer};

use super::verdict::Severity::Warning;
use super::verdict::{Facts, Finding};

/// Longer than the longest pause between two calls of a failing provider.
const RECENT_MILLIS: u64 = 6 * 60 * 1000;

pub(super) fn pools(facts: &Facts) -> Vec<Finding> {
    let failing = facts.state.pools.iter().filter_map(|(name, pool)| failure(facts, name, pool));
    let refused = WaitExplainer::new(&facts.state, facts.now).refused_jobs();
    failing.chain(refused.iter().map(|(pool, jobs)| refusal(pool, jobs))).collect()
}

/// Reports a failure while it is recent, and then for as long as it holds the pool back.
fn failure(facts: &Facts, name: &str, pool: &Pool) -> Option<Finding> {
    let (at, why) = pool.last_failure.as_ref()?;
    let is_paused = pool.is_failing() && pool.next_growth() > facts.now;
    let is_trying = pool.is_failing()
        && facts.state.machines_of(name).any(|(_, machine)| facts.state.is_starting(machine));
    if facts.now.millis_since(*at) >= RECENT_MILLIS && !is_paused && !is_trying {
        return None;
    }
    let mut problem = format!("the pool {name} failed {}: {why}", relative(at.0, facts.now.0));
    if is_paused && *pool.wasted_rounds > 1 {
        let rounds = *pool.wasted_rounds;
        let next_try = relative(pool.next_growth().0, facts.now.0);
        problem.push_str(&format!(
            "; {rounds} rounds of machines were bought in vain, and its pause ends {next_try}"
        ));
    }
    let advice = format!(
        "check its provider and its machines' image; `troupe pool set {name}` then tries again at once"
    );
    Some(Finding::new(Warning, problem, advice))
}

fn refusal(pool: &str, RefusedJobs { count: jobs, first, why }: &RefusedJobs) -> Finding {
    let jobs = count(*jobs, "queued job");
    let problem = format!(
        "the settings of the pool {pool} suit {jobs}, such as {first}, but its last machine did not: {why}"
    );
    let advice = format!(
        "cancel these jobs, or correct what they require; `troupe pool show {pool}` has that machine. If the provider's \
         machines have changed, `troupe pool set {pool}` tries another at once"
    );
    Finding::new(Warning, problem, advice)
}
