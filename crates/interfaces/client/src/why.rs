//! `troupe why` and `troupe plan`: explain what a job waits for, or would wait for.

use domain::{JobId, RepoName};
use serde_json::json;

use super::api_client::Reply;
use super::resolve::TargetArgs;
use super::submit::JobArgs;
use super::target::Target;
use super::{Client, Failure, jobs, output, run_view, table, times};
use api_model::dto::{ExplanationView, OrderView, WhyView};
use api_model::operations::queue::{ExplainJob, PlanJob};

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

pub async fn run(client: &Client, target: &TargetArgs, json: bool) -> Result<u8, Failure> {
    // Programs that read the JSON expect the newest run.
    match target.resolve_preferring(client, |run| json || run.outcome.is_none()).await?.0 {
        Target::Job(id) if json => output::print_json(&fetch(client, id).await?)?,
        Target::Job(id) => print_job(&fetch(client, id).await?.parse()?)?,
        run => explain_run(client, run, json).await?,
    }
    Ok(0)
}

async fn fetch(client: &Client, job: JobId) -> Result<Reply<WhyView>, Failure> {
    client.call(&ExplainJob { job: job.to_string() }).await
}

async fn explain_run(client: &Client, target: Target, json: bool) -> Result<(), Failure> {
    let run = run_view::fetch(client, target.run()).await?;
    let mut answers = Vec::new();
    for (id, _) in target.jobs(&run)?.into_iter().filter(|(_, job)| job.outcome.is_none()) {
        answers.push(fetch(client, id).await?);
    }
    if json {
        return output::print_json(&json!({ "items": answers, "next": null }));
    }
    match answers.iter().map(Reply::parse).collect::<Result<Vec<_>, _>>()?.as_slice() {
        [] => output::print(&format!(
            "no job of this run waits; to see how they ended: troupe run show {}",
            run.id
        )),
        [only] => print_job(only),
        several => {
            table::print(&["id", "key", "state", "position", "reason"], several.iter().map(row))?;
            if let Some(queued) = several.iter().find(|why| why.queue.is_some()) {
                output::notice(&format!("for the details of one job: troupe why {}", queued.job.id));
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
        jobs::format_state(job),
        table::or_dash(position.as_deref()),
        OrderView::annotate(reason, queue.as_ref().map_or(&[][..], |queue| &queue.order[..])),
    ]
}

fn print_job(why: &WhyView) -> Result<(), Failure> {
    let job = &why.job;
    let mut fields = vec![
        ("job", format!("{} ({})", job.id, table::sanitize(&job.name))),
        ("state", jobs::format_state(job)),
        ("reason", why.reason.clone()),
    ];
    fields.extend(why.last_attempt.clone().map(|reason| ("last attempt", reason)));
    fields.extend(job.retry_at.map(|at| ("next attempt", times::relative(Some(at)))));
    fields.extend(why.queue.as_ref().map(|_| ("waited", times::age(job.queued_at))));
    if job.form == "job" {
        fields.extend(job.placement_facts());
    }
    match &why.queue {
        Some(queue) => print_with_queue(fields, queue),
        None => table::print_fields(&fields),
    }
}

fn print_with_queue(mut fields: Vec<(&str, String)>, queue: &ExplanationView) -> Result<(), Failure> {
    fields.extend([
        ("share", queue.describe_share()),
        ("position", format!("{} in its share", queue.position)),
        ("due", format!("{}\n{}", queue.describe_due_time(times::now()), ExplanationView::DUE_TIME_NOTE)),
    ]);
    let order = Vec::from_iter(queue.order.iter().map(|one| format!("{}: {}", one.name(), one.reason)));
    fields.extend((!order.is_empty()).then(|| ("order", order.join("\n"))));
    table::print_fields(&fields)?;
    output::print("")?;
    let rows = queue
        .verdicts()
        .map(|(nodes, verdict)| vec![nodes.count.to_string(), verdict.to_owned(), nodes.to_string()]);
    table::print(&["nodes", "result", "names"], rows)
}

/// Explains what would happen to a job. Returns exit code 1 if the job would wait or be refused.
pub async fn plan(client: &Client, args: PlanArgs, json: bool) -> Result<u8, Failure> {
    let operation = PlanJob { repo: args.repo.map(|repo| repo.to_string()) };
    let body = args.job.body(args.script.unwrap_or_else(|| "true".to_owned()))?;
    let answer = client.call_with(&operation, &body).await?;
    let plan = answer.parse()?;
    let (result, reason, code) = match plan.refusal {
        Some(refusal) => ("the job would be refused", refusal, 1),
        None if plan.code == "ready" => ("the job could start now", plan.reason, 0),
        None => ("the job would wait", plan.reason, 1),
    };
    if json {
        output::print_json(&answer)?;
    } else {
        print_with_queue(vec![("plan", result.to_owned()), ("reason", reason)], &plan.queue)?;
    }
    Ok(code)
}
