//! Health checks of elastic pools. Does no I/O.

use cluster_state::{RefusedJobs, WaitExplainer};
use common::text::{count, relative};
use domain::Pool;

use super::assessment::Severity::Warning;
use super::assessment::{Facts, Finding};

pub(super) fn pools(facts: &Facts) -> Vec<Finding> {
    let failing = facts.state.pools.iter().filter_map(|(name, pool)| failure(facts, name, pool));
    let refused = WaitExplainer::new(&facts.state, facts.now).refused_jobs();
    failing.chain(refused.iter().map(|(pool, jobs)| refusal(pool, jobs))).collect()
}

fn failure(facts: &Facts, name: &str, pool: &Pool) -> Option<Finding> {
    let (at, why) = facts.state.current_failure(pool, facts.now)?;
    let mut problem = format!("the pool {name} failed {}: {why}", relative(at.0, facts.now.0));
    if pool.is_paused(facts.now) && *pool.wasted_rounds > 1 {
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
