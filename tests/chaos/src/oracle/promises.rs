//! Reports everything that did not finish in time after the faults ended.

use crate::history::History;

use super::facts::Facts;
use super::{Invariant, Judgement};

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    let History { unfinished, left, deaths, bad_copies, waits, .. } = facts.history;
    // Successful waits are counted under these names.
    let promises = [
        (Invariant::EverythingEnds, "unfinished", unfinished),
        (Invariant::NothingLeft, "left", left),
        (Invariant::ProcessesLive, "deaths", deaths),
        (Invariant::CopiesIntact, "bad_copies", bad_copies),
    ];
    for (invariant, name, broken) in promises {
        let kept = waits.get(name).copied().unwrap_or_default();
        if kept > 0 {
            *judgement.checked.entry(invariant).or_default() += kept;
        }
        for found in broken {
            judgement.check(invariant, false, || found.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, found};
    use super::*;

    #[test]
    fn failed_waits_are_reported() {
        let mut sample = Sample::new();
        sample.history.waits.insert("left".to_owned(), 3);
        assert_eq!(found(&sample), []);
        sample.history.left.push("a container".to_owned());
        sample.history.unfinished.push("a run".to_owned());
        sample.history.deaths.push("a process".to_owned());
        sample.history.bad_copies.push("a blob".to_owned());
        let all = [
            Invariant::CopiesIntact,
            Invariant::EverythingEnds,
            Invariant::NothingLeft,
            Invariant::ProcessesLive,
        ];
        assert_eq!(found(&sample), all);
    }
}
