//! Actions on runs, jobs and nodes. GET shows a confirmation page, and POST to the same path performs the
//! action.

use api::dto::Drain;
use api::operations::{deployments, jobs, nodes, rebuilds, runs, shells};
use api::query::{Queries, RunQueries};
use api::{Answer, Problem};
use cluster_state::RerunScope;
use common::text::count;
use domain::{JobId, JobState, NodeName, Right, Run, RunId, Subject};
use maud::{Markup, html};

use crate::deletion::{self, Part};
use crate::fragments::{job_name, run_label, short_commit};
use crate::html::widgets::{menu, options};
use crate::html::{Page, Section};
use crate::reply::{self, no_page};
use crate::visit::{Form, Visit, parse};

const DEADLINES: [(&str, &str); 4] = [
    ("", "Let them finish"),
    ("3600", "Restart them elsewhere after an hour"),
    ("300", "Restart them elsewhere after 5 minutes"),
    ("0", "Restart them elsewhere now"),
];

enum Action {
    Run(RunId, RunAction),
    /// The flag is true to start draining the node, and false to stop.
    Drain(NodeName, bool),
}

#[derive(Clone, Copy)]
enum RunAction {
    Cancel,
    Pause,
    Resume,
    Prioritize,
    Approve,
    Rerun,
    RerunFailed,
    RerunJob(JobId),
    RollBack(JobId),
    RebuildJob(JobId),
    ApproveJob(JobId),
    RejectJob(JobId),
    ReleaseJob(JobId),
}

struct Confirmation {
    title: String,
    consequences: Markup,
    button: &'static str,
}

/// Renders a button that links to a confirmation page. Renders nothing without the `submit` right for the run.
pub(super) fn button(queries: &RunQueries, run: RunId, path: &str, label: &str) -> Markup {
    html! { @if queries.has_right_for_run(Right::Submit, run) { a.button href=(path) data-dialog { (label) } } }
}

pub(super) fn prioritize_button(queries: &RunQueries, id: RunId) -> Markup {
    let may_prioritize = queries.has_right_for_run(Right::Admin, id)
        && queries.jobs_of(id).any(|(_, job)| job.state == JobState::Queued && job.attempts == 0);
    html! { @if may_prioritize { (button(queries, id, &format!("/runs/{id}/prioritize"), "Run next")) } }
}

/// Renders the buttons in the heading of a run's page.
pub(super) fn run_buttons(visit: &Visit, queries: &RunQueries, id: RunId, run: &Run) -> Markup {
    let button = |verb: &str, label| button(queries, id, &format!("/runs/{id}/{verb}"), label);
    let can_rerun =
        run.outcome.is_some() && (run.jobs > 0 || queries.can_be_reread(id)) && !queries.is_side_run(id);
    let failed_jobs = if can_rerun { queries.jobs_to_rerun(id, RerunScope::Failed).ok() } else { None };
    let rare = html! {
        @if failed_jobs.is_some() { (button("rerun", "Rerun all jobs")) }
        @if run.outcome.is_none() && !queries.is_paused(id) { (button("pause", "Pause")) }
        @if run.outcome.is_some() && queries.has_right_for_run(Right::Read, id) { a.button href={ "/compare/" (id) } { "Compare" } }
        @if deletion::jobs_with_logs(queries, id).next().is_some() { (deletion::button(queries, id, &Part::Logs, "Delete logs")) }
        @if run.outcome.is_some() { (deletion::button(queries, id, &Part::Whole, "Delete run")) }
    };

    html! {
        @if run.outcome.is_none() {
            (prioritize_button(queries, id))
            (button("cancel", "Cancel run"))
        } @else if let Some(jobs) = &failed_jobs {
            @if is_harmless_rerun(queries, run, jobs) && queries.has_right_for_run(Right::Submit, id) {
                (crate::forms::post_button(visit, &format!("/runs/{id}/rerun-failed"), "Rerun failed jobs"))
            } @else { (button("rerun-failed", "Rerun failed jobs")) }
        } @else if can_rerun {
            (button("rerun", "Rerun all jobs"))
        }
        (menu("More for this run", rare))
    }
}

/// The rerun of a push may publish, and that of a fork approves its code.
fn is_harmless_rerun(queries: &RunQueries, run: &Run, jobs: &[JobId]) -> bool {
    run.event.kind.builds_pull_request()
        && run.event.approval_cause(true).is_none()
        && jobs
            .iter()
            .filter_map(|id| queries.job(*id))
            .all(|job| job.environment.is_none() && job.condition != domain::Condition::Approval)
}

/// Renders the drain button in the heading of a node's page, for operators only.
pub(super) fn node_buttons(visit: &Visit, node: &domain::Node) -> Markup {
    let (verb, label) = if node.drain { ("undrain", "Stop draining") } else { ("drain", "Drain") };
    let may_drain = visit.has_right(Right::Admin, Subject::Operations);
    html! { @if may_drain { div.actions { a.button href={ "/nodes/" (node.name) "/" (verb) } data-dialog { (label) } } } }
}

impl Action {
    fn from_path(segments: &[String]) -> Result<Self, Problem> {
        let path: Vec<_> = segments.iter().map(String::as_str).collect();
        let run = |id, action| Ok(Self::Run(parse("run", id)?, action));
        let job = |id, action: fn(JobId) -> RunAction| {
            parse("job", id).map(|job: JobId| Self::Run(job.run, action(job)))
        };
        match path[..] {
            ["runs", id, "cancel"] => run(id, RunAction::Cancel),
            ["runs", id, "pause"] => run(id, RunAction::Pause),
            ["runs", id, "resume"] => run(id, RunAction::Resume),
            ["runs", id, "prioritize"] => run(id, RunAction::Prioritize),
            ["runs", id, "approve"] => run(id, RunAction::Approve),
            ["runs", id, "rerun"] => run(id, RunAction::Rerun),
            ["runs", id, "rerun-failed"] => run(id, RunAction::RerunFailed),
            ["jobs", id, "rerun"] => job(id, RunAction::RerunJob),
            ["jobs", id, "rollback"] => job(id, RunAction::RollBack),
            ["jobs", id, "rebuild"] => job(id, RunAction::RebuildJob),
            ["jobs", id, "approve"] => job(id, RunAction::ApproveJob),
            ["jobs", id, "reject"] => job(id, RunAction::RejectJob),
            ["jobs", id, "release"] => job(id, RunAction::ReleaseJob),
            ["nodes", name, verb @ ("drain" | "undrain")] => {
                Ok(Self::Drain(parse("node", name)?, verb == "drain"))
            }
            _ => Err(no_page()),
        }
    }

    fn return_path(&self) -> String {
        match self {
            Self::Run(id, _) => format!("/runs/{id}"),
            Self::Drain(name, _) => format!("/nodes/{name}"),
        }
    }
}

pub(super) async fn confirmation(visit: &Visit) -> Result<Page, Problem> {
    let action = Action::from_path(&visit.request.segments)?;
    let (section, Confirmation { title, consequences, button }) = match &action {
        Action::Run(id, action) => {
            (Section::Runs, run_confirmation(&visit.runs().find((*id).into()).await?, *id, *action)?)
        }
        Action::Drain(name, drain) => (Section::Cluster, drain_confirmation(&visit.queries(), name, *drain)?),
    };
    let is_final = matches!(action, Action::Run(_, RunAction::Cancel | RunAction::RejectJob(_)));
    let body = html! {
        form.card.dialog method="post" {
            h1 { (title) } (consequences) (visit.hidden_fields())
            div.actions { button.primary[!is_final].danger[is_final] { (button) } a.button href=(action.return_path()) { "Back" } }
        }
    };
    Ok(Page::new(section, title, body))
}

pub(super) async fn perform(visit: &Visit, form: &Form) -> Answer {
    let action = Action::from_path(&visit.request.segments)?;
    let mut next_page = action.return_path();
    match action {
        Action::Run(id, action) => {
            if let Some(new_run) = perform_on_run(visit, form, id.to_string(), action).await? {
                next_page = format!("/runs/{new_run}");
            }
        }
        Action::Drain(name, drain) => {
            let deadline = Some(form.get("deadline")).filter(|text| !text.is_empty());
            let deadline_seconds = deadline.map(|text| parse("deadline", text)).transpose()?;
            visit
                .post(nodes::DrainNode { node: name.to_string() }, form, &Drain { drain, deadline_seconds })
                .await?;
        }
    }
    Ok(reply::redirect(&next_page))
}

/// Returns the id of the new run, if the action creates one.
async fn perform_on_run(
    visit: &Visit,
    form: &Form,
    run: String,
    action: RunAction,
) -> Result<Option<String>, Problem> {
    let rerun = |run, jobs, job| async {
        Ok(Some(visit.post(runs::RerunRun { run, jobs, job, ..Default::default() }, form, &()).await?.id))
    };
    let force = Some(form.is_checked("force"));
    match action {
        RunAction::Cancel => visit.post(runs::CancelRun { run, force }, form, &()).await.map(|_| None),
        RunAction::Pause => visit.post(runs::PauseRun { run }, form, &()).await.map(|_| None),
        RunAction::Resume => visit.post(runs::ResumeRun { run }, form, &()).await.map(|_| None),
        RunAction::Prioritize => visit.post(runs::PrioritizeRun { run }, form, &()).await.map(|_| None),
        RunAction::Approve => visit.post(runs::ApproveRun { run }, form, &()).await.map(|_| None),
        RunAction::Rerun => rerun(run, None, None).await,
        RunAction::RerunFailed => rerun(run, Some("failed".to_owned()), None).await,
        RunAction::RerunJob(job) => rerun(run, None, Some(job.to_string())).await,
        RunAction::RollBack(job) => {
            let request = deployments::RollBack { job: job.to_string(), reason: form.optional("reason") };
            Ok(Some(visit.post(request, form, &()).await?.id))
        }
        RunAction::RebuildJob(job) => {
            let [with_secrets, any_node] =
                ["with_secrets", "any_node"].map(|name| Some(form.is_checked(name)));
            Ok(Some(
                visit
                    .post(rebuilds::RebuildJob { job: job.to_string(), with_secrets, any_node }, form, &())
                    .await?
                    .id,
            ))
        }
        RunAction::ApproveJob(job) => visit
            .post(jobs::ApproveJob { job: job.to_string(), comment: form.optional("comment") }, form, &())
            .await
            .map(|_| None),
        RunAction::RejectJob(job) => visit
            .post(jobs::RejectJob { job: job.to_string(), comment: form.optional("comment") }, form, &())
            .await
            .map(|_| None),
        RunAction::ReleaseJob(job) => {
            visit.post(shells::ReleaseJob { job: job.to_string() }, form, &()).await.map(|_| None)
        }
    }
}

fn run_confirmation(queries: &RunQueries, id: RunId, action: RunAction) -> Result<Confirmation, Problem> {
    let run = queries.run(id).ok_or_else(|| Problem::not_found("run", &id))?;
    let job = |id: JobId| queries.job(id).ok_or_else(|| Problem::not_found("job", &id));
    let label = run_label(queries, id, run);
    let paragraph = |words: &str| html! { p { (words) } };
    let (title, consequences, button) = match action {
        RunAction::Cancel => (format!("Cancel {label}?"), cancel_consequences(queries, id), "Cancel run"),
        RunAction::Pause => (
            format!("Pause {label}?"),
            paragraph("Its containers freeze and no more jobs start until you resume it."),
            "Pause run",
        ),
        RunAction::Resume => {
            (format!("Resume {label}?"), paragraph("Its jobs continue where they stopped."), "Resume run")
        }
        RunAction::Prioritize => (
            format!("Run {label} next?"),
            paragraph("Its jobs go before the others of its repository. Deployments keep their order."),
            "Run next",
        ),
        RunAction::Approve => (format!("Approve {label}?"), paragraph("Its jobs start."), "Approve and run"),
        RunAction::Rerun => {
            let deploying = Vec::from_iter(
                queries.jobs_of(id).map(|(id, _)| id).filter(|id| queries.is_deploying_job(*id)),
            );
            let body = html! {
                @if run.jobs == 0 { p { "The workflow is read again at the same commit. Its jobs may replace newer code." } }
                @else if deploying.is_empty() { p { "A new attempt repeats all jobs." } }
                @else { p { "A new attempt repeats all jobs. These may replace newer code:" } (job_list(queries, &deploying)) }
            };
            (format!("Rerun {label}?"), body, "Rerun all jobs")
        }
        RunAction::RerunFailed => (
            format!("Rerun the failed jobs of {label}?"),
            rerun_consequences(queries, id, RerunScope::Failed)?,
            "Rerun failed jobs",
        ),
        RunAction::RerunJob(one) => (
            format!("Rerun {}?", job_name(job(one)?)),
            rerun_consequences(queries, id, RerunScope::Job(one.index))?,
            "Rerun job",
        ),
        RunAction::RollBack(one) => {
            (format!("Roll back to {label}?"), rollback_consequences(queries, one, "")?, "Roll back")
        }
        RunAction::RebuildJob(one) => {
            (format!("Rebuild {}?", job_name(job(one)?)), rebuild_consequences(queries, one)?, "Rebuild job")
        }
        // A job with an environment has a page of its own.
        RunAction::ApproveJob(one) => {
            let body = html! {
                p { "The job runs commit " (short_commit(&run.event.commit)) " of " (run.event.git_ref) "." }
                @for warning in queries.review_warnings(id) { p.notice.held { "The job may get untrusted files: " (warning) "." } }
                (crate::fragments::inputs(&api::dto::dispatch_inputs(&run.event))) (comment_field(""))
            };
            (format!("Approve {} in {label}?", job_name(job(one)?)), body, "Approve job")
        }
        RunAction::RejectJob(one) => (
            format!("Reject {} in {label}?", job_name(job(one)?)),
            html! { p { "The job fails without running." } (comment_field("")) },
            "Reject job",
        ),
        RunAction::ReleaseJob(one) => (
            format!("Release {} in {label}?", job_name(job(one)?)),
            paragraph("Its shells end, its container is removed, and it finishes."),
            "Release job",
        ),
    };
    // Show the fork warning for reruns too, because a rerun counts as an approval.
    let starts = matches!(
        action,
        RunAction::Approve | RunAction::Rerun | RunAction::RerunFailed | RunAction::RerunJob(_)
    );
    let consequences = html! { (consequences) @if starts { (fork_warning(run)) } };
    Ok(Confirmation { title, consequences, button })
}

pub(super) fn fork_warning(run: &Run) -> Markup {
    html! {
        @if run.event.needs_approval() {
            p.notice.held { "This runs code from a fork on your nodes. Read commit " (short_commit(&run.event.commit)) " first." }
        }
    }
}

/// Renders a text area, because the Enter key in an input would approve the job.
pub(super) fn comment_field(text: &str) -> Markup {
    html! { label.field { "Comment (optional)" textarea name="comment" rows="2" maxlength=(domain::Review::MAX_COMMENT_CHARS) { (text) } } }
}

fn job_list(queries: &RunQueries, jobs: &[JobId]) -> Markup {
    html! {
        ul {
            @for (id, job) in jobs.iter().filter_map(|id| Some((*id, queries.job(*id)?))) {
                li {
                    (queries.full_job_name(id))
                    @if let Some(name) = job.environment.as_deref().filter(|_| queries.is_deploying_job(id)) { ", which deploys to " b { (name) } }
                }
            }
        }
    }
}

fn cancel_consequences(queries: &RunQueries, run: RunId) -> Markup {
    let remaining = queries.jobs_after_cancel(run);
    html! {
        @if remaining.is_empty() { p { "All unfinished jobs stop." } } @else {
            p { "Unfinished jobs stop. These may still run because of their " code { "if:" } " condition:" }
            (job_list(queries, &remaining))
            label.check { input type="checkbox" name="force"; "Stop these too" }
        }
    }
}

pub(super) fn rerun_consequences(
    queries: &RunQueries,
    run: RunId,
    scope: RerunScope,
) -> Result<Markup, Problem> {
    Ok(html! {
        p { "These jobs run again, with the outputs and artifacts of the other jobs:" }
        (job_list(queries, &queries.jobs_to_rerun(run, scope)?))
    })
}

pub(super) fn rollback_consequences(
    queries: &RunQueries,
    job: JobId,
    reason: &str,
) -> Result<Markup, Problem> {
    Ok(html! {
        p { "Only these jobs run. Each deploying job gets the same inputs, commits, artifacts and outputs as before, or fails:" }
        (job_list(queries, &queries.plan_rollback(job)?.jobs))
        p.muted { "They get today's secrets and variables, and the images that their tags name today." }
        label.field { "Reason (optional)" textarea name="reason" rows="2" maxlength=(domain::Review::MAX_COMMENT_CHARS) { (reason) } }
    })
}

fn rebuild_consequences(queries: &RunQueries, job: JobId) -> Result<Markup, Problem> {
    // The names of secrets are not public.
    let rights = queries.check_rebuildable(job)?.filter(|_| queries.has_right_for_run(Right::Read, job.run));
    Ok(html! {
        p { "Another node runs the job from the same commits and images, without caches. Then its artifacts are compared." }
        @if let Some(rights) = rights {
            p.notice.held { "This job may deploy again, because it has " (rights) "." }
            label.check { input type="checkbox" name="with_secrets" required; "Run it with them" }
        }
        label.check { input type="checkbox" name="any_node"; "Also allow the node that ran it" }
    })
}

fn drain_confirmation(queries: &Queries, name: &NodeName, drain: bool) -> Result<Confirmation, Problem> {
    let running = queries.jobs_on_node(queries.node_named(name.as_str())?.0).count();
    if !drain {
        let consequences = html! { p { "The node takes new jobs again." } };
        return Ok(Confirmation {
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
    Ok(Confirmation { title: format!("Drain {name}?"), consequences, button: "Drain node" })
}
