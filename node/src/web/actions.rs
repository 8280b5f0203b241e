//! Buttons that change something. GET says what will happen, and POST to the same path does it.

use domain::{ClusterState, JobId, NodeName, RerunScope, RunId};
use maud::{Markup, html};
use pages::text::count;
use pages::widgets::options;
use pages::{Page, Section};
use serde_json::{Value, json};

use super::parts::{job_name, run_label, short_commit};
use super::visit::{Form, Visit, parse};
use super::{no_page, nodes, reply};
use crate::api::dto::RunMade;
use crate::api::{Answer, Problem};

const DEADLINES: [(&str, &str); 4] = [
    ("", "Let them finish"),
    ("3600", "Restart them elsewhere after an hour"),
    ("300", "Restart them elsewhere after 5 minutes"),
    ("0", "Restart them elsewhere now"),
];

pub(super) enum Action {
    Run(RunId, OnRun),
    /// False ends the drain.
    Drain(NodeName, bool),
}

#[derive(Clone, Copy)]
pub(super) enum OnRun {
    Cancel,
    Pause,
    Resume,
    Approve,
    Rerun,
    RerunFailed,
    RerunJob(JobId),
    ApproveJob(JobId),
    RejectJob(JobId),
}

struct Question {
    title: String,
    consequences: Markup,
    button: &'static str,
}

impl Action {
    pub(super) fn at(path: &[&str]) -> Result<Self, Problem> {
        let run = |id, action| Ok(Self::Run(parse("run", id)?, action));
        let job = |id, action: fn(JobId) -> OnRun| {
            parse("job", id).map(|job: JobId| Self::Run(job.run, action(job)))
        };
        match *path {
            ["runs", id, "cancel"] => run(id, OnRun::Cancel),
            ["runs", id, "pause"] => run(id, OnRun::Pause),
            ["runs", id, "resume"] => run(id, OnRun::Resume),
            ["runs", id, "approve"] => run(id, OnRun::Approve),
            ["runs", id, "rerun"] => run(id, OnRun::Rerun),
            ["runs", id, "rerun-failed"] => run(id, OnRun::RerunFailed),
            ["jobs", id, "rerun"] => job(id, OnRun::RerunJob),
            ["jobs", id, "approve"] => job(id, OnRun::ApproveJob),
            ["jobs", id, "reject"] => job(id, OnRun::RejectJob),
            ["nodes", name, verb @ ("drain" | "undrain")] => {
                Ok(Self::Drain(parse("node", name)?, verb == "drain"))
            }
            _ => Err(no_page()),
        }
    }

    fn back(&self) -> String {
        match self {
            Self::Run(id, _) => format!("/runs/{id}"),
            Self::Drain(name, _) => format!("/nodes/{name}"),
        }
    }

    pub(super) fn confirmation(&self, visit: &Visit) -> Result<Page, Problem> {
        let (section, Question { title, consequences, button }) = match self {
            Self::Run(id, action) => (Section::Runs, ask_about_run(&visit.state(), *id, *action)?),
            Self::Drain(name, drain) => (Section::Nodes, ask_about_drain(&visit.state(), name, *drain)?),
        };
        let is_final = matches!(self, Self::Run(_, OnRun::Cancel | OnRun::RejectJob(_)));
        let body = html! {
            form.card.dialog method="post" {
                h1 { (title) } (consequences) (visit.hidden_fields())
                div.actions { button.primary[!is_final].danger[is_final] { (button) } a.button href=(self.back()) { "Back" } }
            }
        };
        Ok(Page::new(section, title, body))
    }

    pub(super) async fn perform(&self, visit: &Visit, form: &Form) -> Answer {
        let (path, body) = match self {
            Self::Run(id, action) => (operation(*id, *action, form), Value::Null),
            Self::Drain(name, drain) => {
                let deadline = Some(form.get("deadline")).filter(|text| !text.is_empty());
                let seconds: Option<u32> = deadline.map(|text| parse("deadline", text)).transpose()?;
                (format!("/nodes/{name}/drain"), json!({ "drain": drain, "deadline_seconds": seconds }))
            }
        };
        if matches!(self, Self::Run(_, OnRun::Rerun | OnRun::RerunFailed | OnRun::RerunJob(_))) {
            let made: RunMade = visit.post(&path, form, &body).await?;
            return Ok(reply::redirect(&format!("/runs/{}", made.id)));
        }
        visit.post::<Value>(&path, form, &body).await?;
        Ok(reply::redirect(&self.back()))
    }
}

fn operation(run: RunId, action: OnRun, form: &Form) -> String {
    match action {
        OnRun::Cancel => format!("/runs/{run}/cancel?force={}", !form.get("force").is_empty()),
        OnRun::Pause => format!("/runs/{run}/pause"),
        OnRun::Resume => format!("/runs/{run}/resume"),
        OnRun::Approve => format!("/runs/{run}/approve"),
        OnRun::Rerun => format!("/runs/{run}/rerun"),
        OnRun::RerunFailed => format!("/runs/{run}/rerun?jobs=failed"),
        OnRun::RerunJob(job) => format!("/runs/{run}/rerun?job={job}"),
        OnRun::ApproveJob(job) => format!("/jobs/{job}/approve"),
        OnRun::RejectJob(job) => format!("/jobs/{job}/reject"),
    }
}

fn ask_about_run(state: &ClusterState, id: RunId, action: OnRun) -> Result<Question, Problem> {
    let run = state.runs.get(&id).ok_or_else(|| Problem::not_found("run", &id))?;
    let job = |id: JobId| state.jobs.get(&id).ok_or_else(|| Problem::not_found("job", &id));
    let (label, commit) = (run_label(state, run), short_commit(&run.event.commit));
    let say = |words: &str| html! { p { (words) } };
    let (title, consequences, button) = match action {
        OnRun::Cancel => (format!("Cancel {label}?"), cancel(state, id), "Cancel run"),
        OnRun::Pause => (
            format!("Pause {label}?"),
            say("Its containers freeze and no more jobs start until you resume it."),
            "Pause run",
        ),
        OnRun::Resume => {
            (format!("Resume {label}?"), say("Its jobs continue where they stopped."), "Resume run")
        }
        OnRun::Approve => (format!("Approve {label}?"), say("Its jobs start."), "Approve and run"),
        OnRun::Rerun => (format!("Rerun {label}?"), say("A new run repeats all jobs."), "Rerun all jobs"),
        OnRun::RerunFailed => (
            format!("Rerun the failed jobs of {label}?"),
            rerun(state, id, RerunScope::Failed)?,
            "Rerun failed jobs",
        ),
        OnRun::RerunJob(one) => (
            format!("Rerun {}?", job_name(job(one)?)),
            rerun(state, id, RerunScope::Job(one.index))?,
            "Rerun job",
        ),
        OnRun::ApproveJob(one) => {
            let environment = job(one)?.environment.as_deref().unwrap_or_default();
            let words =
                format!("The job runs commit {commit} with the secrets of the environment {environment}.");
            (format!("Approve {} in {label}?", job_name(job(one)?)), say(&words), "Approve job")
        }
        OnRun::RejectJob(one) => (
            format!("Reject {} in {label}?", job_name(job(one)?)),
            say("The job fails without running."),
            "Reject job",
        ),
    };
    // A rerun counts as an approval.
    let starts = matches!(action, OnRun::Approve | OnRun::Rerun | OnRun::RerunFailed | OnRun::RerunJob(_));
    let consequences = html! {
        (consequences)
        @if starts && run.event.needs_approval() {
            p.notice.held { "This runs code from a fork on your nodes. Read commit " (commit) " first." }
        }
    };
    Ok(Question { title, consequences, button })
}

fn names(state: &ClusterState, jobs: &[JobId]) -> Markup {
    html! { ul { @for job in jobs.iter().filter_map(|id| state.jobs.get(id)) { li { (job_name(job)) } } } }
}

fn cancel(state: &ClusterState, run: RunId) -> Markup {
    let lasting = state.jobs_after_cancel(run);
    html! {
        @if lasting.is_empty() { p { "All unfinished jobs stop." } } @else {
            p { "Unfinished jobs stop. These may still run because of their " code { "if:" } " condition:" }
            (names(state, &lasting))
            label.check { input type="checkbox" name="force"; "Stop these too" }
        }
    }
}

fn rerun(state: &ClusterState, run: RunId, scope: RerunScope) -> Result<Markup, Problem> {
    Ok(html! {
        p { "A new run repeats these jobs, and reuses the outputs and artifacts of the others:" }
        (names(state, &state.jobs_to_rerun(run, scope)?))
    })
}

fn ask_about_drain(state: &ClusterState, name: &NodeName, drain: bool) -> Result<Question, Problem> {
    let running = state.held_jobs(nodes::find(state, name.as_str())?.0).count();
    if !drain {
        let consequences = html! { p { "The node takes new jobs again." } };
        return Ok(Question {
            title: format!("Stop draining {name}?"),
            consequences,
            button: "Stop draining",
        });
    }
    let consequences = html! {
        p {
            "The node takes no new jobs, and copies its logs, artifacts and caches to other nodes. It is running "
            (count(running, "job")) "."
        }
        label.field { "Running jobs" select name="deadline" { (options(DEADLINES, "")) } }
    };
    Ok(Question { title: format!("Drain {name}?"), consequences, button: "Drain node" })
}
