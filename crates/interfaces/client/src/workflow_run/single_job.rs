//! Reduces a workflow file to one job and its dependencies, for `--job`. The other jobs' lines are blanked
//! out rather than removed, so that line numbers in messages stay correct.

use std::collections::BTreeSet;

use workflow::model::Workflow;

#[derive(Debug, PartialEq, Eq)]
pub enum ReduceError {
    /// The requested job does not exist. Holds the ids of the jobs that do.
    NoSuchJob(Vec<String>),
    /// The jobs do not each start on their own line, as happens in YAML flow style.
    FlowStyle,
}

/// Blanks out all jobs in the workflow text except `job` and its transitive dependencies.
pub fn reduce(text: &str, model: &Workflow, job: &str) -> Result<String, ReduceError> {
    let find = |id: &str| model.jobs.iter().find(|job| job.id.value == id);
    if find(job).is_none() {
        return Err(ReduceError::NoSuchJob(model.jobs.iter().map(|job| job.id.value.clone()).collect()));
    }
    let mut kept = BTreeSet::new();
    let mut left = vec![job];
    while let Some(id) = left.pop() {
        if kept.insert(id) {
            left.extend(find(id).iter().flat_map(|job| &job.needs).map(|need| need.value.as_str()));
        }
    }
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut starts: Vec<_> =
        model.jobs.iter().map(|job| (job.id.at.line, job.id.at.column, &job.id.value)).collect();
    starts.sort();
    let alone = |(line, column, _): &(usize, usize, &String)| {
        let before = lines.get(line.wrapping_sub(1)).map(|line| line.chars().take(column - 1));
        *column > 1 && before.is_some_and(|mut before| before.all(|c| c == ' '))
    };
    let apart = starts.windows(2).all(|two| two[0].0 < two[1].0);
    if !apart || !starts.iter().all(alone) {
        return Err(ReduceError::FlowStyle);
    }
    let outside = |line: &&str| line.starts_with(|c: char| !c.is_whitespace() && c != '#');
    let end = |at: usize| match starts.get(at + 1) {
        Some((next, ..)) => next - 1,
        // The last job ends at the next top-level key.
        None => {
            let begin = starts[at].0;
            lines[begin..].iter().position(outside).map_or(lines.len(), |more| begin + more)
        }
    };
    let mut gone = BTreeSet::new();
    for (at, (line, _, id)) in starts.iter().enumerate() {
        if !kept.contains(id.as_str()) {
            gone.extend(line - 1..end(at));
        }
    }
    let line =
        |(at, line): (usize, &&str)| if gone.contains(&at) { "\n".to_owned() } else { (*line).to_owned() };
    Ok(lines.iter().enumerate().map(line).collect())
}
