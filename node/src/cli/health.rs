//! `troupe health`.

use serde_json::Value;

use super::{Client, Failure, table};
use crate::api::Code;
use crate::api::dto::{FindingView, HealthView};

const PATH: &str = "/v1/health";

/// Returns the exit code.
pub async fn run(client: &Client, json: bool) -> Result<u8, Failure> {
    let answer: Value = client.get(PATH).await?;
    let health: HealthView = client.take(answer.clone())?;
    if json {
        table::pretty(&answer)?;
    } else {
        table::print(&format!("{}.", health.summary))?;
        print_findings(health.findings.iter())?;
    }
    Ok(u8::from(!health.well))
}

/// Prints what makes the cluster unwell, if the node's release can tell.
pub async fn print_problems(client: &Client) -> Result<(), Failure> {
    match client.get::<HealthView>(PATH).await {
        Err(Failure::Problem(problem)) if problem.code == Code::NoRoute => Ok(()),
        health => print_findings(health?.findings.iter().filter(|finding| finding.severity != "notice")),
    }
}

fn print_findings<'a>(findings: impl Iterator<Item = &'a FindingView>) -> Result<(), Failure> {
    for FindingView { check, severity, problem, advice, .. } in findings {
        table::print("")?;
        // It may quote a program, such as git.
        table::print(&format!("{severity} ({check}): {}", table::one_line(problem)))?;
        table::print(&format!("  to do: {advice}"))?;
    }
    Ok(())
}
