//! Keeps one comment of a pull request up to date. The comment's first line marks it, and names its commit.

use domain::FAILURE_COMMENT_MARK;
use forge::Forge;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::request::Call;
use crate::{Error, FailedCall, ForgeApi, ForgeResponse};

/// What a pull request is to be told about one of its commits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureComment {
    pub pull_request: u64,
    pub commit: String,
    /// Markdown.
    pub text: String,
    /// Whether it is worth a new comment. Otherwise it only replaces the text of an earlier one.
    pub is_news: bool,
}

#[derive(Deserialize)]
struct StoredComment {
    id: u64,
    body: Option<String>,
}

/// Where a forge has a pull request and its comments.
struct Paths {
    pull_request: String,
    /// A JSON pointer to the id of its newest commit.
    head: &'static str,
    comments: String,
    /// A comment's id follows this path.
    comment: String,
    edit_method: &'static str,
}

impl ForgeApi<'_> {
    /// Does not retry. The response says whether the caller should.
    pub async fn send_comment(&self, repository: &str, comment: &FailureComment) -> ForgeResponse {
        ForgeResponse::from_result(self.put_comment(repository, comment).await)
    }

    /// Checks that the token may comment. The forge checks its rights before it misses the pull request 0.
    pub async fn check_comment_token(&self, repository: &str) -> Result<(), Error> {
        let purpose = format!("comment on the pull requests of {repository}");
        let paths = self.comment_paths(&self.repo_path(repository)?, 0);
        let reply = self.exchange(Call::post(&purpose, &paths.comments, &json!({}))).await?;
        if matches!(reply.head.code, 400 | 404 | 422) { Ok(()) } else { Err(self.refusal(&purpose, &reply)) }
    }

    async fn put_comment(&self, repository: &str, comment: &FailureComment) -> Result<(), FailedCall> {
        let FailureComment { pull_request, commit, text, is_news } = comment;
        let purpose = format!("comment on pull request {pull_request} of {repository} (--failure-comment)");
        let paths = self.comment_paths(&self.repo_path(repository)?, *pull_request);
        let mark = format!("{FAILURE_COMMENT_MARK}{commit} -->");
        let text = format!("{mark}\n{text}");

        let all: Vec<StoredComment> = self.pages(&purpose, &paths.comments).all_keeping_response().await?;
        let bodies = all.into_iter().filter_map(|stored| Some((stored.id, stored.body?)));
        let own = bodies.filter(|(_, body)| body.starts_with(FAILURE_COMMENT_MARK)).min();
        match &own {
            None if !is_news => return Ok(()),
            Some((_, body)) if body.trim_end() == text => return Ok(()),
            _ => {}
        }

        // An older commit may change only what was said about it, such as a line of a log that is now deleted.
        if own.as_ref().is_none_or(|(_, body)| !body.starts_with(&mark)) {
            let reply = self.send_keeping_response(Call::get(&purpose, &paths.pull_request)).await?;
            let described: Value = self.parse(&purpose, &reply)?;
            if described.pointer(paths.head).and_then(Value::as_str) != Some(commit) {
                return Ok(());
            }
        }

        let body = json!({ "body": text });
        let (method, path) = match own {
            Some((id, _)) => (paths.edit_method, format!("{}/{id}", paths.comment)),
            None => ("POST", paths.comments),
        };
        self.send_keeping_response(Call { method, ..Call::post(&purpose, &path, &body) }).await.map(drop)
    }

    fn comment_paths(&self, repo: &str, number: u64) -> Paths {
        if self.forge == Forge::GitLab {
            let notes = format!("{repo}/merge_requests/{number}/notes");
            return Paths {
                pull_request: format!("{repo}/merge_requests/{number}"),
                head: "/sha",
                comments: notes.clone(),
                comment: notes,
                edit_method: "PUT",
            };
        }
        Paths {
            pull_request: format!("{repo}/pulls/{number}"),
            head: "/head/sha",
            comments: format!("{repo}/issues/{number}/comments"),
            comment: format!("{repo}/issues/comments"),
            edit_method: "PATCH",
        }
    }
}
