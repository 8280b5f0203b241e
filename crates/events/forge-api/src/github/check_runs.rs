//! Reports to GitHub's Checks API.

use std::collections::HashMap;

use common::text::shorten;
use forge::status::{State, encode_segment, shorten_unique};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::request::Call;
use crate::{FailedCall, ForgeApi};

const ANNOTATIONS_PER_REQUEST: usize = 50;
const MAX_TITLE_CHARS: usize = 255;
/// Stays below GitHub's limits for a summary (65,535 characters) and an annotation's message (64 KB).
const MAX_TEXT_BYTES: usize = 64_000;

#[derive(Debug, Clone, Copy)]
pub struct CheckRun<'a> {
    /// Another cluster's App may have a check of the same name, which only that App can change.
    pub app_id: u64,
    /// `owner/name`.
    pub repository: &'a str,
    pub commit: &'a str,
    pub name: &'a str,
    /// Comes back when somebody asks for a rerun.
    pub external_id: &'a str,
    pub state: State,
    /// Plain text.
    pub title: &'a str,
    /// Markdown.
    pub summary: &'a str,
    pub details_url: &'a str,
    /// When a check is sent again, the earlier annotations must come first, in the same order.
    pub annotations: &'a [CheckAnnotation],
    /// Whether only the holder of the [`CommitChecks`] can have sent it before. GitHub is then not asked for it.
    pub is_own: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckAnnotation {
    /// Relative to the repository's root. May be empty.
    pub path: String,
    pub start_line: u32,
    pub end_line: u32,
    pub level: AnnotationLevel,
    pub title: String,
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnnotationLevel {
    Notice,
    Warning,
    Failure,
}

/// What the sender knows of a commit's check runs. It saves a request for each update.
#[derive(Debug, Default)]
pub struct CommitChecks {
    /// The newest check run of each name and external id.
    known: HashMap<(String, String), SentCheck>,
    /// Whether `known` has all that GitHub has.
    is_listed: bool,
    /// Set after a failure, when nobody knows what GitHub has stored.
    is_uncertain: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SentCheck {
    id: u64,
    conclusion: Option<String>,
    annotations: usize,
    /// Its body without annotations. Null if another node has sent it.
    body: Value,
}

#[derive(Deserialize)]
struct StoredCheck {
    id: u64,
    name: String,
    external_id: Option<String>,
    conclusion: Option<String>,
    output: StoredOutput,
}

#[derive(Deserialize)]
struct StoredOutput {
    annotations_count: usize,
}

impl ForgeApi<'_> {
    /// Updates the commit's check run with this name and external id, or creates it. Needs an installation
    /// token. Can be repeated, also after a failure halfway.
    pub async fn put_check_run(
        &self,
        check: &CheckRun<'_>,
        checks: &mut CommitChecks,
    ) -> Result<(), FailedCall> {
        let purpose = format!("report a check on {}", check.repository);
        let repo = self.repo_path(check.repository)?;
        let name = shorten_unique(check.name, MAX_TITLE_CHARS);
        let plain_body = check.body(&[]);
        let key = (name.clone(), check.external_id.to_owned());

        if checks.is_uncertain || !(checks.is_listed || check.is_own || checks.known.contains_key(&key)) {
            self.list_check_runs(&purpose, &repo, check, checks).await?;
        }
        let stored = checks.known.get(&key).cloned();
        if stored
            .as_ref()
            .is_some_and(|sent| sent.body == plain_body && sent.annotations >= check.annotations.len())
        {
            return Ok(());
        }

        checks.is_uncertain = true;
        // A finished check run keeps its conclusion and annotations, so a rerun gets a new one.
        let stored = stored.filter(|stored| {
            stored.conclusion.is_none() || stored.conclusion.as_deref() == conclusion(check.state)
        });

        // GitHub appends annotations, so leave out those that it has.
        let sent = stored.as_ref().map_or(0, |stored| stored.annotations);
        let mut batches = check.annotations.get(sent..).unwrap_or_default().chunks(ANNOTATIONS_PER_REQUEST);
        let mut body = check.body(batches.next().unwrap_or_default());
        let id = if let Some(stored) = stored {
            self.update_check_run(&purpose, &repo, stored.id, &body).await?;
            stored.id
        } else {
            body["name"] = name.into();
            body["head_sha"] = check.commit.into();
            let path = format!("{repo}/check-runs");
            let reply = self.send_keeping_response(Call::post(&purpose, &path, &body)).await?;
            self.parse::<StoredCheck>(&purpose, &reply)?.id
        };
        for batch in batches {
            self.update_check_run(&purpose, &repo, id, &check.body(batch)).await?;
        }
        let conclusion = conclusion(check.state).map(str::to_owned);
        let annotations = sent.max(check.annotations.len());
        checks.known.insert(key, SentCheck { id, conclusion, annotations, body: plain_body });
        checks.is_uncertain = false;
        Ok(())
    }

    /// Removes the text of the failed check runs with this name, except the newest. They may quote a deleted run.
    pub(crate) async fn clear_older_check_runs(&self, check: &CheckRun<'_>) -> Result<(), FailedCall> {
        let purpose = format!("clear the checks of a deleted run on {}", check.repository);
        let repo = self.repo_path(check.repository)?;
        let name = shorten_unique(check.name, MAX_TITLE_CHARS);
        let mut all = self.stored_check_runs(&purpose, &repo, check).await?;
        all.retain(|one| one.name == name);
        all.pop();

        let body =
            json!({ "output": { "title": "failed", "summary": "A later run has replaced this one." } });
        for older in all.iter().filter(|one| one.conclusion.as_deref() == Some("failure")) {
            self.update_check_run(&purpose, &repo, older.id, &body).await?;
        }
        Ok(())
    }

    /// Returns the oldest first.
    async fn stored_check_runs(
        &self,
        purpose: &str,
        repo_path: &str,
        check: &CheckRun<'_>,
    ) -> Result<Vec<StoredCheck>, FailedCall> {
        let list = format!(
            "{repo_path}/commits/{}/check-runs?filter=all&app_id={}",
            encode_segment(check.commit),
            check.app_id
        );
        let mut all: Vec<StoredCheck> =
            self.pages(purpose, &list).in_field("check_runs").all_keeping_response().await?;
        all.sort_by_key(|one| one.id);
        Ok(all)
    }

    async fn list_check_runs(
        &self,
        purpose: &str,
        repo_path: &str,
        check: &CheckRun<'_>,
        checks: &mut CommitChecks,
    ) -> Result<(), FailedCall> {
        let all = self.stored_check_runs(purpose, repo_path, check).await?;

        let mut listed = HashMap::new();
        for StoredCheck { id, name, external_id, conclusion, output } in all {
            let stored =
                SentCheck { id, conclusion, annotations: output.annotations_count, body: Value::Null };
            listed.insert((name, external_id.unwrap_or_default()), stored);
        }

        // The list may lag behind what was just sent, and it has no bodies.
        if !checks.is_uncertain {
            listed.extend(checks.known.drain());
        }
        *checks = CommitChecks { known: listed, is_listed: true, is_uncertain: false };
        Ok(())
    }

    async fn update_check_run(
        &self,
        purpose: &str,
        repo_path: &str,
        id: u64,
        body: &Value,
    ) -> Result<(), FailedCall> {
        let path = format!("{repo_path}/check-runs/{id}");
        self.send_keeping_response(Call { method: "PATCH", ..Call::post(purpose, &path, body) })
            .await
            .map(drop)
    }
}

impl CheckRun<'_> {
    fn body(&self, annotations: &[CheckAnnotation]) -> Value {
        let summary = first_with_text(&[self.summary, self.name]);
        let title = shorten(
            first_with_text(&[self.title, self.name]).lines().next().unwrap_or_default(),
            MAX_TITLE_CHARS,
        );
        let annotations: Vec<Value> = annotations.iter().map(CheckAnnotation::body).collect();
        let status = match self.state {
            State::Pending => "queued",
            State::Running => "in_progress",
            _ => "completed",
        };
        let mut body = json!({
            "external_id": self.external_id,
            "details_url": self.details_url,
            "status": status,
            "output": { "title": title, "summary": limit_text(summary), "annotations": annotations },
        });
        if let Some(conclusion) = conclusion(self.state) {
            body["conclusion"] = conclusion.into();
        }
        body
    }
}

impl CheckAnnotation {
    /// GitHub refuses the whole request for one annotation without a path, a line or a message.
    fn body(&self) -> Value {
        let level = match self.level {
            AnnotationLevel::Notice => "notice",
            AnnotationLevel::Warning => "warning",
            AnnotationLevel::Failure => "failure",
        };
        let start_line = self.start_line.clamp(1, i32::MAX as u32);
        json!({
            "path": first_with_text(&[&self.path, ".github"]),
            "start_line": start_line,
            "end_line": self.end_line.clamp(start_line, i32::MAX as u32),
            "annotation_level": level,
            "title": shorten(&self.title, MAX_TITLE_CHARS),
            "message": limit_text(first_with_text(&[&self.message, &self.title, level])),
        })
    }
}

fn conclusion(state: State) -> Option<&'static str> {
    match state {
        State::Pending | State::Running => None,
        State::Success => Some("success"),
        State::PartialSuccess => Some("neutral"),
        State::Failure | State::Error => Some("failure"),
        State::Cancelled => Some("cancelled"),
    }
}

fn first_with_text<'a>(texts: &[&'a str]) -> &'a str {
    texts.iter().map(|text| text.trim()).find(|text| !text.is_empty()).unwrap_or_default()
}

fn limit_text(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}
