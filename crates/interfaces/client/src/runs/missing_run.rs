//! Finds out why the commit that is checked out has no run, from its repository's deliveries and contacts.
//!
//! Errors are ignored throughout, because the wait for the run must go on.

use std::collections::BTreeSet;

use crate::{Client, contacts, output, table, times};
use api_model::dto::{DeliveryView, RepoView};
use api_model::operations::deliveries::ListDeliveries;
use api_model::operations::repos::GetRepo;

const RECENT_DELIVERIES: usize = 20;
const DEFAULT_ADVICE: &str = "; check that it is pushed and that the forge sent its webhook";

struct Finding {
    line: String,
    /// The server's own words, if something went wrong. Unlike `line`, they do not change as time passes.
    error: Option<String>,
    /// True if this can keep a run from being created.
    is_cause: bool,
}

pub struct MissingRun<'a> {
    client: &'a Client,
    branch: Option<&'a str>,
    /// May be abbreviated.
    commit: &'a str,
    /// The registered repositories among the checkout's remotes.
    repos: Vec<String>,
    shown_errors: BTreeSet<String>,
}

impl<'a> MissingRun<'a> {
    pub fn new(client: &'a Client, repos: Vec<String>, branch: Option<&'a str>, commit: &'a str) -> Self {
        Self { client, branch, commit, repos, shown_errors: BTreeSet::new() }
    }

    /// Prints each error once.
    pub async fn print_new_errors(&mut self) {
        for Finding { line, error, .. } in self.findings().await {
            if error.is_some_and(|error| self.shown_errors.insert(error)) {
                output::notice(&line);
            }
        }
    }

    /// Returns the text that follows "no run for commit".
    pub async fn explain(&self) -> String {
        let findings = self.findings().await;
        let lines: String = findings.iter().flat_map(|finding| ["\n", &finding.line]).collect();
        if findings.iter().any(|finding| finding.is_cause) {
            return format!("{lines}\nto see what became of each push: troupe delivery list");
        }
        format!("{DEFAULT_ADVICE}{lines}\nto see which events start workflows: troupe workflow list REPO")
    }

    async fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for name in &self.repos {
            let request = ListDeliveries {
                repo: Some(name.clone()),
                limit: Some(RECENT_DELIVERIES),
                ..ListDeliveries::default()
            };
            if let Ok(deliveries) = self.client.get(&request).await {
                findings.extend(delivery_finding(name, &deliveries.items, self.branch, self.commit));
            }
            if let Ok(repo) = self.client.get(&GetRepo { repo: name.clone() }).await {
                findings.extend(contact_findings(&repo));
            }
        }
        findings
    }
}

/// Reports the commit's last push to the branch if it waits or has started no run. Otherwise reports any delivery that waits.
fn delivery_finding(
    repo: &str,
    newest_first: &[DeliveryView],
    branch: Option<&str>,
    commit: &str,
) -> Option<Finding> {
    let waits = |one: &DeliveryView| one.state != "expanded";
    let is_stuck = |one: &&DeliveryView| one.runs.is_empty() && !one.reason.is_empty();
    let mut pushes =
        newest_first.iter().filter(|one| one.event == "push" && Some(one.git_ref.as_str()) == branch);
    let last_push = pushes.find(|one| one.commit.starts_with(commit));
    let delivery =
        last_push.filter(is_stuck).or_else(|| newest_first.iter().filter(is_stuck).find(|one| waits(one)))?;
    let arrived = times::relative(Some(delivery.accepted_at));
    let reason = table::one_line(&delivery.reason);
    let result = if waits(delivery) { "waits" } else { "started no run" };
    let line = format!("the {} event of {repo} arrived {arrived}, but {result}: {reason}", delivery.event);
    Some(Finding { line, error: Some(delivery.reason.clone()), is_cause: true })
}

fn contact_findings(repo: &RepoView) -> Vec<Finding> {
    let [webhook, fetch, status] = repo.contacts.all();
    let mut findings = Vec::new();
    for ((kind, contact), is_needed_for_run) in [(webhook, true), (fetch, true), (status, false)] {
        findings.extend(contact.map(|contact| Finding {
            line: contacts::describe(&repo.name, kind, contact),
            error: contact.error.clone(),
            is_cause: is_needed_for_run && contact.error.is_some(),
        }));
    }
    findings.extend(repo.inactive.iter().map(|why| {
        let line = format!("{} starts no runs, because it is {why}", repo.name);
        Finding { error: Some(line.clone()), line, is_cause: true }
    }));
    findings.extend(repo.contacts.unsigned_request.iter().map(|request| Finding {
        line: contacts::describe(&repo.name, "unsigned request", request),
        error: request.error.clone(),
        is_cause: false,
    }));
    if let Some(connection) = &repo.connection {
        let name = &repo.name;
        if repo.contacts.webhook.is_none() {
            let line = format!(
                "no webhook of {name} has arrived yet; the forge must reach http.public_url, and Gitea and Forgejo must allow it in ALLOWED_HOST_LIST"
            );
            findings.push(Finding { line, error: None, is_cause: false });
        }
        if repo.contacts.fetch.as_ref().is_some_and(|fetch| fetch.error.is_some()) {
            let line = format!(
                "{name} is fetched with the credentials of the connection {connection}, which an administrator can replace"
            );
            findings.push(Finding { error: Some(line.clone()), line, is_cause: false });
        }
    }
    findings
}
