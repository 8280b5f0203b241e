//! `troupe repo check`: tries a repository's credentials, on request or after `repo add` has stored them.

use domain::RepoName;

use super::{Client, Failure, output, table};
use api_model::dto::CredentialCheck;
use api_model::operations::credential_checks::CheckCredentials;

/// Returns the exit code: 1 if a server refused.
pub async fn run(client: &Client, name: &RepoName, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&CheckCredentials { repo: name.to_string() }).await?;
    let failures = describe_failures(name, answer.parse()?);
    if json || failures.is_empty() {
        output::print_result(&answer, &format!("the credentials of {name} work"), json)?;
    } else {
        failures.iter().try_for_each(|failure| output::print(failure))?;
    }
    Ok(u8::from(!failures.is_empty()))
}

/// Prints failures as warnings, because the change itself has succeeded.
pub async fn warn_of_failures(client: &Client, name: &RepoName) {
    match client.get(&CheckCredentials { repo: name.to_string() }).await {
        Ok(check) => output::warn(describe_failures(name, check)),
        Err(failure) => output::warn([format!("cannot try the credentials of {name}: {failure}")]),
    }
}

fn describe_failures(name: &RepoName, check: CredentialCheck) -> Vec<String> {
    let errors = [
        ("fetch", check.fetch_error),
        ("set commit statuses for", check.status_error),
        ("comment in", check.comment_error),
    ];
    let describe = |(action, error): (&str, Option<String>)| {
        Some(format!("cannot {action} {name}: {}", table::one_line(&error?)))
    };
    errors.into_iter().filter_map(describe).collect()
}
