//! `troupe workflow plan`: shows which jobs an event would run, without a node.

use std::path::Path;

use actors::mint::Mint;
use domain::{Condition, Event, EventKind, JobForm, NewJob, NewRun, Release};
use serde_json::{Value, json};
use workflow::Occasion;
use workflow::contexts::Facts;
use workflow::graph::ancestors;
use workflow::model::Workflow;

use super::lint::{self, Checkout};
use super::submit::bytes_of;
use super::told::{self, Told};
use super::{Failure, table};

/// Encodes as a cluster of this release does, so that sizes are the same.
pub fn mint() -> Mint {
    Mint { release: Release::present() }
}

/// Prints the plan. Returns the exit code: 2 if the file is wrong.
pub fn run(
    file: &Path,
    event: Option<&Path>,
    variables: Vec<(String, String)>,
    json: bool,
) -> Result<u8, Failure> {
    let bytes = bytes_of(file)?;
    let Told { mut event, changed } = match event {
        None => Told { event: Event::of(EventKind::Push), changed: None },
        Some(path) => told::read(path)?,
    };
    if event.git_ref.is_empty() {
        event.git_ref = "refs/heads/main".to_owned();
    }
    let name = file.display().to_string();
    let event = workflow::with_inputs(event, &bytes);
    let checkout = Checkout::around(file);
    let run = planned((&name, &bytes), &checkout, &event, changed, variables);
    if !matches!(&run, Ok(NewRun { error: Some(_), .. })) {
        lint::warn(file, &bytes, &checkout);
    }
    match run {
        Err(why) => no_run(&name, &why, json),
        Ok(NewRun { error: Some(error), .. }) => {
            if json {
                table::pretty(&json!({ "run": false, "error": error }))?;
            } else {
                table::print(&error)?;
            }
            Ok(2)
        }
        Ok(run) => shown(&run, workflow::read(&bytes).0.as_ref(), json),
    }
}

/// Expands a workflow file (its name and bytes) for an event. Without a run, returns the reason in words.
pub fn planned(
    (name, bytes): (&str, &[u8]),
    files: &Checkout,
    event: &Event,
    changed: Option<Vec<String>>,
    variables: Vec<(String, String)>,
) -> Result<NewRun, String> {
    let repository = "owner/name".to_owned();
    let facts = Facts { repository, run_number: 1, variables, ..Facts::default() };
    let changed = || changed.clone();
    let occasion = Occasion { event, only_path: "", facts: &facts, files, changed: &changed };
    let run = workflow::expand(&[(name.to_owned(), bytes.to_owned())], &occasion, &mut mint()).pop();
    run.ok_or_else(|| {
        let why = workflow::read(bytes).0.and_then(|workflow| workflow::held_back(&workflow, &occasion));
        why.unwrap_or_default()
    })
}

fn no_run(name: &str, why: &str, json: bool) -> Result<u8, Failure> {
    if json {
        table::pretty(&json!({ "run": false, "reason": why }))?;
    } else {
        table::print(&format!("{name}: no run, because {why}"))?;
    }
    Ok(0)
}

/// A skipped job that this one or its group needs, also indirectly, if that skips this one too.
fn skipped_with<'a>(jobs: &'a [NewJob], needs: &[Vec<usize>], index: usize) -> Option<&'a NewJob> {
    let mut with_groups = std::iter::successors(Some(index), |at| jobs[*at].group.map(usize::from));
    with_groups.find_map(|at| {
        let needs_success = jobs[at].form != JobForm::Undecided && jobs[at].condition == Condition::Success;
        let before = ancestors(at, needs).into_iter().map(|need| &jobs[need]);
        before.filter(|_| needs_success).find(|need| need.condition == Condition::Never)
    })
}

/// Says in words what will happen to a job.
fn fate(jobs: &[NewJob], needs: &[Vec<usize>], index: usize, model: Option<&Workflow>) -> String {
    if let Some(skipped) = skipped_with(jobs, needs, index) {
        return format!("skipped: it needs {}, which is skipped", skipped.key);
    }
    let job = &jobs[index];
    let id = job.key.rsplit('/').next().unwrap_or(&job.key);
    let own = model.and_then(|model| model.jobs.iter().find(|one| one.id.value == id));
    let condition = own.and_then(|job| job.condition.as_ref()).map(|condition| condition.written.clone());
    let condition = condition.unwrap_or_default();
    match (job.form, job.condition) {
        (JobForm::Undecided, _) if condition == "success()" => {
            "decided when what it needs has ended".to_owned()
        }
        (JobForm::Undecided, _) => format!("decided when what it needs has ended: if {condition}"),
        (_, Condition::Never) => format!("skipped: {condition} is false"),
        (JobForm::Group { .. }, _) if jobs.iter().all(|other| other.group != Some(index as u16)) => {
            "calls a workflow of another repository, which is not read here".to_owned()
        }
        (JobForm::Group { max_parallel: 0, .. }, _) => "group".to_owned(),
        (JobForm::Group { max_parallel, .. }, _) => format!("group, {max_parallel} at one time"),
        (_, Condition::Failure) => "runs when something before it failed".to_owned(),
        (_, Condition::Always) if !job.needs.is_empty() => "runs whatever happens before it".to_owned(),
        _ => "runs".to_owned(),
    }
}

fn shown(run: &NewRun, model: Option<&Workflow>, json: bool) -> Result<u8, Failure> {
    let key = |index: &u16| run.jobs.get(usize::from(*index)).map(|job| job.key.clone());
    let graph =
        Vec::from_iter(run.jobs.iter().map(|job| Vec::from_iter(job.needs.iter().copied().map(usize::from))));
    let rows: Vec<_> = run
        .jobs
        .iter()
        .enumerate()
        .map(|(index, job)| {
            let needs: Vec<_> = job.needs.iter().filter_map(key).collect();
            let labels: Vec<_> = job.labels.iter().map(str::to_owned).collect();
            (job, needs, labels, job.group.as_ref().and_then(key), fate(&run.jobs, &graph, index, model))
        })
        .collect();
    if json {
        let jobs: Vec<_> = rows
            .iter()
            .map(|(job, needs, labels, group, fate)| {
                json!({ "key": job.key, "name": job.name, "needs": needs, "group": group, "labels": labels,
                    "plan": fate, "may_fail": job.may_fail,
                    "contexts": serde_json::from_str::<Value>(&job.contexts).unwrap_or(Value::Null) })
            })
            .collect();
        let concurrency = run.concurrency.as_ref().map(|one| one.group.clone());
        table::pretty(
            &json!({ "run": true, "name": run.name, "title": run.title, "concurrency": concurrency, "jobs": jobs }),
        )?;
        return Ok(0);
    }
    let rows = rows.into_iter().map(|(job, needs, labels, _, fate)| {
        let labels = table::or_dash(Some(&labels.join(",")));
        vec![job.key.clone(), table::or_dash(Some(&needs.join(","))), labels, fate]
    });
    table::table(&["job", "needs", "runs_on", "plan"], rows)?;
    Ok(0)
}
