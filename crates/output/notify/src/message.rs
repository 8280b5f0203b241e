//! Builds the content of a notification, as readable text and as a JSON payload.

use chrono::{DateTime, SecondsFormat, Utc};
use common::text::one_line;
use domain::{JobId, Notification, NotificationId, Outcome, WaitingJob};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::RunDetails;

pub(crate) struct Message {
    /// The message id. It stays the same across retries and nodes, so that receivers can drop duplicates.
    pub(crate) id: String,
    pub(crate) rule: String,
    pub(crate) at: DateTime<Utc>,
    /// A one-line summary, used as the mail subject and as the first line of the text.
    pub(crate) subject: String,
    /// The page that the message is about.
    pub(crate) url: String,
    pub(crate) tone: Tone,
    /// The last line of a mail, which says why it was sent.
    pub(crate) footer: String,
    pub(crate) facts: Vec<Fact>,
    kind: &'static str,
    data: Value,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Bad,
    Waiting,
}

fn rule_footer(rule: &str) -> String {
    format!("Sent by Troupe for the notification rule {}.", domain::split_rule_name(rule).1)
}

/// Hashes the id, because a rule's name may contain dots, and the webhook signature uses dots as separators.
fn message_id(id: &NotificationId) -> String {
    let suffix = if *id.is_early { " early" } else { "" };
    let digest = Sha256::digest(format!("{} {} {}{suffix}", id.run, id.index, id.rule));
    format!("msg_{}", hex::encode(&digest[..16]))
}

/// Beside a pull request, people would take `REPO#NUMBER` for another one, so the run's number is left out there.
fn subject(run: &Notification, details: &RunDetails, verb: &str) -> String {
    let Notification { repo, number, workflow, git_ref, .. } = run;
    let in_ref = domain::pull_request_in_ref(git_ref).map(|number| number.to_string());
    let known = details.pull_request.as_ref().map(|pull| format!("{} ({})", pull.number, pull.branch));
    match known.or(in_ref) {
        Some(pull_request) => format!("{repo}: {workflow} {verb} on pull request #{pull_request}"),
        None => {
            let prefixes = ["refs/heads/", "refs/tags/", "refs/"];
            let branch = prefixes.iter().find_map(|prefix| git_ref.strip_prefix(prefix)).unwrap_or(git_ref);
            format!("{repo}#{number}: {workflow} {verb} on {branch}")
        }
    }
}

/// A line of a message.
pub(crate) struct Fact {
    pub(crate) name: &'static str,
    /// Users wrote it. It has no line break.
    pub(crate) text: String,
    pub(crate) url: Option<String>,
}

impl Fact {
    fn new(name: &'static str, text: &str, url: Option<String>) -> Self {
        Self { name, text: one_line(text), url }
    }

    fn line(&self) -> String {
        let parts = [Some(&self.text).filter(|text| !text.is_empty()), self.url.as_ref()];
        format!(
            "{}: {}",
            self.name,
            Vec::from_iter(parts.into_iter().flatten().map(String::as_str)).join(" ")
        )
    }
}

impl Message {
    pub(crate) fn for_run(
        id: &NotificationId,
        run: &Notification,
        details: &RunDetails,
        base_url: &str,
    ) -> Self {
        let (kind, verb) = match run.outcome {
            _ if !run.waiting_jobs.is_empty() => ("run.waiting", "waits for approval"),
            Outcome::Succeeded => ("run.recovered", "recovered"),
            Outcome::TimedOut => ("run.failed", "timed out"),
            _ => ("run.failed", "failed"),
        };
        let Notification { repo, number, workflow, git_ref, commit, .. } = run;
        let url = format!("{base_url}/runs/{}", id.run);
        let cause = details.cause.as_deref();
        let facts = [
            ("Title", run.title.as_str()),
            ("Event", run.event.as_str()),
            ("Commit", commit.get(..12).unwrap_or(commit)),
            ("Started by", &run.sender),
            ("Error", run.error.as_deref().unwrap_or_default()),
            ("Failed test", run.failed_test.as_deref().unwrap_or_default()),
            ("Cause", cause.unwrap_or_default()),
            ("Note", if *id.is_early { "other jobs are still running" } else { "" }),
            ("Note", if run.outdated { "a later run has already finished" } else { "" }),
        ];
        let known = facts.iter().filter(|(_, value)| !value.is_empty());
        let mut facts = vec![Fact::new("Run", "", Some(url.clone()))];
        facts.extend(known.map(|(name, value)| Fact::new(name, value, None)));
        let mut jobs = Vec::new();
        for (index, name) in &run.failed_jobs {
            let job = JobId { run: id.run, index: *index };
            let url = format!("{base_url}/jobs/{job}");
            facts.push(Fact::new("Failed job", name, Some(url.clone())));
            jobs.push(json!({ "id": job.to_string(), "name": name, "url": url }));
        }
        let mut waiting = Vec::new();
        for WaitingJob { index, name, environment } in run.waiting_jobs.iter() {
            let job = JobId { run: id.run, index: *index };
            let text =
                if environment.is_empty() { name.clone() } else { format!("{name}, for {environment}") };
            facts.push(Fact::new("Waiting job", &text, Some(url.clone())));
            waiting.push(json!({ "id": job.to_string(), "name": name, "environment": environment }));
        }
        let mut data = json!({
            "rule": domain::split_rule_name(&id.rule).1,
            "run": id.run.to_string(),
            "url": url,
            "repo": repo.as_str(),
            "number": number,
            "workflow": workflow,
            "path": run.path,
            "title": run.title,
            "event": run.event.as_str(),
            "ref": git_ref,
            "commit": commit,
            "sender": run.sender,
            "outcome": run.outcome.as_str(),
            "finished": !*id.is_early && waiting.is_empty(),
            "outdated": run.outdated,
            "error": run.error,
            "failed_jobs": jobs,
            "failed_test": *run.failed_test,
            "cause": cause,
            "pull_request": details.pull_request,
        });
        let tone = match run.outcome {
            _ if !waiting.is_empty() => Tone::Waiting,
            Outcome::Succeeded => Tone::Good,
            _ => Tone::Bad,
        };
        if tone == Tone::Waiting {
            data["outcome"] = Value::Null;
            data["waiting_jobs"] = waiting.into();
        }
        let footer = match domain::person_of_rule(&id.rule) {
            Some(_) => format!("Choose which mail you get from Troupe: {base_url}/account"),
            None => rule_footer(&id.rule),
        };
        Self {
            id: message_id(id),
            rule: id.rule.to_string(),
            at: DateTime::from_timestamp_millis(run.at.0 as i64).unwrap_or_default(),
            subject: one_line(&subject(run, details, verb)),
            url,
            tone,
            footer,
            facts,
            kind,
            data,
        }
    }

    pub(crate) fn test(rule: &str, at: DateTime<Utc>, random: u128, base_url: &str) -> Self {
        let url = format!("{base_url}/runs");
        let name = domain::split_rule_name(rule).1;
        Self {
            id: format!("msg_{random:032x}"),
            rule: rule.to_owned(),
            at,
            subject: format!("Test of the notification rule {name}"),
            kind: "rule.test",
            facts: vec![Fact::new("Runs", "", Some(url.clone()))],
            data: json!({ "rule": name, "url": url }),
            url,
            tone: Tone::Good,
            footer: rule_footer(rule),
        }
    }

    pub(crate) fn text(&self) -> String {
        format!("{}\n\n{}", self.subject, Vec::from_iter(self.facts.iter().map(Fact::line)).join("\n"))
    }

    /// Builds the JSON body for a standard webhook.
    pub(crate) fn payload(&self) -> String {
        let timestamp = self.at.to_rfc3339_opts(SecondsFormat::Millis, true);
        let text = escape_for_chat(&self.text());
        json!({ "type": self.kind, "timestamp": timestamp, "text": text, "data": self.data }).to_string()
    }
}

/// Escapes text for chat services, so that a commit title cannot mention everyone or disguise a link. Inserts
/// a zero-width space (U+200B) to break up `@name` and Markdown links.
pub(crate) fn escape_for_chat(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    escaped.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
}
