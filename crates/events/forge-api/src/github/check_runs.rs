//! Reports to GitHub's Checks API.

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
    /// `owner/name`.
    pub repository: &'a str,
    pub commit: &'a str,
    pub name: &'a str,
    /// Comes back when somebody asks for a rerun.
    pub external_id: &'a str,
    pub state: State,
    /// Markdown. Its first line is also the title.
    pub summary: &'a str,
    pub details_url: &'a str,
    /// When a check is sent again, the earlier annotations must come first, in the same order.
    pub annotations: &'a [CheckAnnotation],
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

/// What the sender knows of the check run with one name and external id. It saves a request for each update.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KnownCheck {
    #[default]
    Unknown,
    /// It was never sent.
    Absent,
    Sent(SentCheck),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentCheck {
    id: u64,
    conclusion: Option<String>,
    annotations: usize,
    /// Its body without annotations. Null if another node has sent it.
    body: Value,
}

#[derive(Deserialize)]
struct StoredCheck {
    id: u64,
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
        known: &mut KnownCheck,
    ) -> Result<(), FailedCall> {
        let purpose = format!("report a check on {}", check.repository);
        let repo = self.repo_path(check.repository)?;
        let name = shorten_unique(check.name, MAX_TITLE_CHARS);
        let plain_body = check.body(&[]);
        if matches!(known, KnownCheck::Sent(sent) if sent.body == plain_body && sent.annotations >= check.annotations.len())
        {
            return Ok(());
        }
        // After a failure, nobody knows what GitHub has stored.
        let stored = match std::mem::take(known) {
            KnownCheck::Unknown => self.find_check_run(&purpose, &repo, &name, check).await?,
            KnownCheck::Absent => None,
            KnownCheck::Sent(sent) => Some(sent),
        };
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
        *known = KnownCheck::Sent(SentCheck { id, conclusion, annotations, body: plain_body });
        Ok(())
    }

    async fn find_check_run(
        &self,
        purpose: &str,
        repo_path: &str,
        name: &str,
        check: &CheckRun<'_>,
    ) -> Result<Option<SentCheck>, FailedCall> {
        let commit = encode_segment(check.commit);
        let name = encode_segment(name);
        let list = format!("{repo_path}/commits/{commit}/check-runs?check_name={name}&filter=all");
        let all: Vec<StoredCheck> =
            self.pages(purpose, &list).in_field("check_runs").all_keeping_response().await?;
        let own =
            all.into_iter().filter(|one| one.external_id.as_deref().unwrap_or_default() == check.external_id);
        Ok(own.max_by_key(|one| one.id).map(|one| SentCheck {
            id: one.id,
            conclusion: one.conclusion,
            annotations: one.output.annotations_count,
            body: Value::Null,
        }))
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
        let title = shorten(summary.lines().next().unwrap_or_default(), MAX_TITLE_CHARS);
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
