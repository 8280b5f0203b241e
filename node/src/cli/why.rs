//! `troupe why` and `troupe plan`: explain what a job waits for, or would wait for.

use domain::{JobId, RepoName};
use reqwest::Method;
use serde_json::{Value, json};

use super::client::escaped;
use super::resolve::TargetArgs;
use super::submit::JobArgs;
use super::target::Target;
use super::{Client, Failure, jobs, runs, table};
use crate::api::dto::{ExplanationView, PlanView, WhyView};

#[derive(Debug, clap::Args)]
pub struct PlanArgs {
    /// Shell script, as for `submit`; it is not run and can be left out.
    #[arg(conflicts_with = "file")]
    script: Option<String>,
    #[command(flatten)]
    job: JobArgs,
    /// Use the share, limits and labels of this repository instead of those of ad hoc jobs.
    #[arg(long, value_name = "NAME")]
    repo: Option<RepoName>,
}

/// Returns the exit code.
pub async fn run(client: &Client, target: &TargetArgs, json: bool) -> Result<u8, Failure> {
    match target.resolve(client).await?.0 {
        Target::Job(id) if json => table::pretty(&fetch(client, id).await?)?,
        Target::Job(id) => print_job(&client.take(fetch(client, id).await?)?)?,
        run => explain_run(client, run, json).await?,
    }
    Ok(0)
}

async fn fetch(client: &Client, job: JobId) -> Result<Value, Failure> {
    client.get(&format!("/v1/jobs/{job}/why")).await
}

async fn explain_run(client: &Client, target: Target, json: bool) -> Result<(), Failure> {
    let (run, mut answers) = (runs::fetch(client, target.run()).await?, Vec::new());
    for (id, _) in target.jobs(&run)?.into_iter().filter(|(_, job)| job.outcome.is_none()) {
        answers.push(fetch(client, id).await?);
    }
    if json {
        return table::pretty(&json!({ "items": answers, "next": null }));
    }
    match client.take::<Vec<WhyView>>(answers.into())?.as_slice() {
        [] => table::print(&format!(
            "no job of this run waits; to see how they ended: troupe run show {}",
            run.id
        )),
        [only] => print_job(only),
        several => {
            table::table(&["id", "key", "state", "position", "reason"], several.iter().map(row))?;
            if let Some(queued) = several.iter().find(|why| why.queue.is_some()) {
                table::say(&format!("for the details of one job: troupe why {}", queued.job.id));
            }
            Ok(())
        }
    }
}

fn row(WhyView { job, reason, queue, .. }: &WhyView) -> Vec<String> {
    let position = queue.as_ref().map(|queue| queue.position.to_string());
    vec![
        job.id.clone(),
        job.key.clone(),
        jobs::state(job),
        table::or_dash(position.as_deref()),
        reason.clone(),
    ]
}

fn print_job(why: &WhyView) -> Result<(), Failure> {
    let job = &why.job;
    let mut fields = vec![
        ("job", format!("{} ({})", job.id, table::plain(&job.name))),
        ("state", jobs::state(job)),
        ("reason", why.reason.clone()),
    ];
    fields.extend(why.last_attempt.clone().map(|reason| ("last attempt", reason)));
    fields.extend(job.retry_at.map(|at| ("next attempt", table::when(Some(at)))));
    fields.extend(why.queue.as_ref().map(|_| ("waited", table::age(job.queued_at))));
    if job.form == "job" {
        fields.extend(job.placement_facts());
    }
    match &why.queue {
        Some(queue) => print_with_queue(fields, queue),
        None => table::fields(&fields),
    }
}

fn print_with_queue(mut fields: Vec<(&str, String)>, queue: &ExplanationView) -> Result<(), Failure> {
    fields.extend([
        ("share", queue.share_in_words()),
        ("position", format!("{} in its share", queue.position)),
        ("due", format!("{}\n{}", queue.due_in_words(table::now()), ExplanationView::ABOUT_DUE)),
    ]);
    table::fields(&fields)?;
    table::print("")?;
    let rows = queue
        .verdicts()
        .map(|(nodes, verdict)| vec![nodes.count.to_string(), verdict.to_owned(), nodes.to_string()]);
    table::table(&["nodes", "result", "names"], rows)
}

/// Returns the exit code: 1 if the job would wait or be refused.
pub async fn plan(client: &Client, args: PlanArgs, json: bool) -> Result<u8, Failure> {
    let query = args.repo.map(|repo| format!("?repo={}", escaped(repo.as_str()))).unwrap_or_default();
    let body = args.job.body(args.script.unwrap_or_else(|| "true".to_owned()))?;
    let answer = client.call(Method::POST, &format!("/v1/queue/plan{query}"), &body).await?;
    let plan: PlanView = client.take(answer.clone())?;
    let (result, reason, code) = match plan.refusal {
        Some(refusal) => ("the job would be refused", refusal, 1),
        None if plan.code == "ready" => ("the job could start now", plan.reason, 0),
        None => ("the job would wait", plan.reason, 1),
    };
    if json {
        table::pretty(&answer)?;
    } else {
        print_with_queue(vec![("plan", result.to_owned()), ("reason", reason)], &plan.queue)?;
    }
    Ok(code)
}
