//! `troupe health`: prints the cluster's health summary and findings. Exits with 1 if it is unhealthy.

use super::{Client, Failure, output, table, times};
use api_model::dto::{FindingView, TaskView};
use api_model::operations::nodes::GetHealth;

pub async fn run(client: &Client, with_tasks: bool, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&GetHealth {}).await?;
    let health = answer.parse()?;
    if json {
        output::print_json(&answer)?;
    } else {
        output::print(&format!("{}.", health.summary))?;
        print_findings(health.findings.iter())?;
        if with_tasks {
            output::print("")?;
            let columns = ["node", "task", "state", "last success", "last failure", "error"];
            table::print(&columns, health.tasks.into_iter().map(task_row))?;
        }
    }
    Ok(u8::from(!health.well))
}

/// Prints the health findings, except notices.
pub async fn print_problems(client: &Client) -> Result<(), Failure> {
    let health = client.get(&GetHealth {}).await?;
    print_findings(health.findings.iter().filter(|finding| finding.severity != "notice"))
}

fn print_findings<'a>(findings: impl Iterator<Item = &'a FindingView>) -> Result<(), Failure> {
    for FindingView { check, severity, problem, advice, .. } in findings {
        output::print("")?;
        // The problem may quote multi-line output from a program such as git, so join its lines.
        output::print(&format!("{severity} ({check}): {}", table::one_line(problem)))?;
        output::print(&format!("  to do: {advice}"))?;
    }
    Ok(())
}

fn task_row(task: TaskView) -> Vec<String> {
    let state = if task.failing_since.is_some() { "failing" } else { "ok" };
    vec![
        task.node,
        task.name,
        state.to_owned(),
        times::relative(task.last_success_at),
        times::relative(task.last_error_at),
        table::or_dash(task.last_error.as_deref()),
    ]
}
