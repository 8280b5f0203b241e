//! Pairs a repository's runs in shadow with the forge's own.

use std::collections::{BTreeMap, HashSet};

use domain::{Run, RunId};
use forge_api::actions::ForgeRun;
use job_context::run_api::conclusion;

use crate::dto::{ComparedWorkflowView, DifferenceView};
use crate::query::RunList;

/// Takes the newest run of each side for a workflow, event and commit. A cancelled run has no verdict.
pub(crate) fn compare(in_shadow: &RunList, of_forge: &[ForgeRun]) -> Vec<ComparedWorkflowView> {
    let mut paired = HashSet::new();
    let mut by_path = BTreeMap::<&str, Vec<Pair<'_>>>::new();
    for (id, run) in in_shadow.iter() {
        let key = (
            run.path.rsplit('/').next().unwrap_or_default(),
            run.event.kind.as_str(),
            run.event.commit.as_str(),
        );
        let Some(other) = of_forge.iter().find(|other| (&*other.file, &*other.event, &*other.commit) == key)
        else {
            continue;
        };
        let Some(conclusions) = run.outcome.map(conclusion).zip(other.conclusion.as_deref()) else {
            continue;
        };
        if paired.insert(key) && conclusions.0 != "cancelled" && conclusions.1 != "cancelled" {
            let is_partial = in_shadow.queries.has_uncompared_jobs(id);
            by_path.entry(&run.path).or_default().push(Pair { id, run, other, conclusions, is_partial });
        }
    }
    by_path.into_iter().map(|(path, pairs)| summarize(path, pairs)).collect()
}

struct Pair<'a> {
    id: RunId,
    run: &'a Run,
    other: &'a ForgeRun,
    /// Here, and in the forge.
    conclusions: (&'a str, &'a str),
    /// Whether jobs were skipped only here.
    is_partial: bool,
}

impl Pair<'_> {
    /// A partial run can show a difference or a failure, but not that the whole workflow passes.
    fn is_comparable(&self) -> bool {
        match self.conclusions {
            ("skipped", in_forge) => !self.is_partial && in_forge != "success",
            (here, in_forge) => !(self.is_partial && is_green(here) && is_green(in_forge)),
        }
    }
}

fn is_green(conclusion: &str) -> bool {
    matches!(conclusion, "success" | "skipped" | "neutral")
}

fn summarize(path: &str, all: Vec<Pair<'_>>) -> ComparedWorkflowView {
    let (pairs, not_compared): (Vec<_>, Vec<_>) = all.into_iter().partition(Pair::is_comparable);
    let median = |time: fn(&Pair<'_>) -> u64| {
        let mut all =
            Vec::from_iter(pairs.iter().filter(|pair| pair.conclusions == ("success", "success")).map(time));
        all.sort_unstable();
        all.get(all.len() / 2).copied()
    };
    let different = pairs.iter().filter(|pair| is_green(pair.conclusions.0) != is_green(pair.conclusions.1));
    let describe = |pair: &Pair<'_>| DifferenceView {
        run: pair.id.to_string(),
        commit: pair.other.commit.clone(),
        conclusion: pair.conclusions.0.to_owned(),
        forge_conclusion: pair.conclusions.1.to_owned(),
        forge_url: pair.other.url.clone(),
    };
    ComparedWorkflowView {
        path: path.to_owned(),
        runs: pairs.len() as u64,
        not_compared: not_compared.len() as u64,
        differences: different.map(describe).collect(),
        millis: median(|pair| pair.run.finished_at.millis_since(pair.run.created_at)),
        forge_millis: median(|pair| pair.other.millis),
    }
}
