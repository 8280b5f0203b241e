//! `troupe health`.

use super::{Client, Failure, output, table};
use api::Code;
use api::dto::FindingView;
use api::operations::nodes::GetHealth;

pub async fn run(client: &Client, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&GetHealth {}).await?;
    let health = answer.parse()?;
    if json {
        output::print_json(&answer)?;
    } else {
        output::print(&format!("{}.", health.summary))?;
        print_findings(health.findings.iter())?;
    }
    Ok(u8::from(!health.well))
}

/// Prints what makes the cluster unwell, if the node's release can tell.
pub async fn print_problems(client: &Client) -> Result<(), Failure> {
    match client.get(&GetHealth {}).await {
        Err(Failure::Problem(problem)) if problem.code == Code::NoRoute => Ok(()),
        health => print_findings(health?.findings.iter().filter(|finding| finding.severity != "notice")),
    }
}

fn print_findings<'a>(findings: impl Iterator<Item = &'a FindingView>) -> Result<(), Failure> {
    for FindingView { check, severity, problem, advice, .. } in findings {
        output::print("")?;
        // It may quote a program, such as git.
        output::print(&format!("{severity} ({check}): {}", table::one_line(problem)))?;
        output::print(&format!("  to do: {advice}"))?;
    }
    Ok(())
}
