//! Recovers pushes from the activity feed of Gitea and Forgejo, which have no API to resend webhooks.

use chrono::DateTime;
use forge::Person;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::request::Call;
use crate::{Error, ForgeApi, MissedPush};

/// How much further back the feed is read, for the entry that marks a pushed branch as new.
const LOOK_BACK_SECONDS: u64 = 10;

#[derive(Deserialize)]
struct Entry {
    id: u64,
    op_type: String,
    user_id: i64,
    act_user_id: i64,
    act_user: Value,
    ref_name: String,
    /// For a push, [`PushContent`] as JSON.
    content: String,
    created: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PushContent {
    commits: Option<Vec<Commit>>,
    head_commit: Commit,
    /// Ends in `/BEFORE...AFTER`. Empty for the first push to a repository.
    #[serde(rename = "CompareURL", default)]
    compare_url: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Commit {
    sha1: String,
    message: String,
    author_name: String,
    author_email: String,
    committer_name: String,
    committer_email: String,
    timestamp: String,
}

pub(super) async fn recent_pushes(
    api: &ForgeApi<'_>,
    repo_id: u64,
    since_seconds: u64,
) -> Result<Vec<MissedPush>, Error> {
    let purpose = format!("read the activity of the repository with the id {repo_id}");
    let repository: Value = api.json(Call::get(&purpose, &format!("/repositories/{repo_id}"))).await?;
    let full_name = repository["full_name"].as_str().unwrap_or_default();
    let entries = ref_entries(
        api,
        &purpose,
        &api.repo_path(full_name)?,
        since_seconds.saturating_sub(LOOK_BACK_SECONDS),
    )
    .await?;
    let mut pushes = Vec::new();
    for (index, entry) in entries.iter().enumerate().filter(|(_, entry)| entry.seconds() > since_seconds) {
        // A new branch has two entries, and the first has no content.
        let previous = entries[..index].iter().rfind(|other| other.ref_name == entry.ref_name);
        let is_new = previous.is_some_and(|previous| previous.content.is_empty());
        let Some(payload) = entry.push_payload(&repository, is_new) else { continue };
        let id = format!("{}{repo_id}-{}", domain::RECOVERED_PUSH, entry.id);
        // A ref that Troupe refuses would not have started a run by webhook either.
        let Ok(webhook) = forge::recover(api.forge, &id, "push", payload.to_string().as_bytes()) else {
            continue;
        };
        let deliveries = webhook.deliveries().all.into_iter();
        pushes.extend(deliveries.map(|delivery| MissedPush { at_seconds: entry.seconds(), delivery }));
    }
    Ok(pushes)
}

/// Looks only at the feed's first page.
pub(super) async fn pusher(
    api: &ForgeApi<'_>,
    repo_path: &str,
    git_ref: &str,
    commit: &str,
) -> Result<Option<Person>, Error> {
    let entries = ref_entries(api, "find out who has pushed", repo_path, u64::MAX).await?;
    let has_commit = |entry: &Entry| {
        serde_json::from_str::<PushContent>(&entry.content).is_ok_and(|push| push.head_commit.sha1 == commit)
    };
    let push = entries.iter().rfind(|entry| entry.ref_name == git_ref && has_commit(entry));
    Ok(push.and_then(|push| push.act_user["login"].as_str()).map(|login| Person::new(login, "")))
}

/// Reads the feed at least back to a Unix time. Returns the entries about pushed refs, oldest first.
async fn ref_entries(
    api: &ForgeApi<'_>,
    purpose: &str,
    repo_path: &str,
    back_to: u64,
) -> Result<Vec<Entry>, Error> {
    let path = format!("{repo_path}/activities/feeds");
    let mut pages = api.pages(purpose, &path);
    let mut entries = Vec::<Entry>::new();
    while let Some(page) = pages.next().await? {
        entries.extend(page);
        if entries.last().is_some_and(|oldest| oldest.seconds() < back_to) {
            break;
        }
    }
    // Some versions also list each watcher's copy of an entry.
    entries.retain(|entry| {
        entry.user_id == entry.act_user_id
            && ["commit_repo", "push_tag", "mirror_sync_push"].contains(&entry.op_type.as_str())
    });
    entries.sort_by_key(|entry| entry.id);
    // A push during the reading shifts the pages.
    entries.dedup_by_key(|entry| entry.id);
    Ok(entries)
}

impl Entry {
    fn seconds(&self) -> u64 {
        let time = DateTime::parse_from_rfc3339(&self.created).ok();
        time.and_then(|time| time.timestamp().try_into().ok()).unwrap_or_default()
    }

    /// Builds the body of the push's webhook. It has no `total_commits`, so the changed paths count as unknown.
    fn push_payload(&self, repository: &Value, is_new: bool) -> Option<Value> {
        let content: PushContent = serde_json::from_str(&self.content).ok()?;
        let head = &content.head_commit;
        let is_id =
            |text: &&str| text.len() == head.sha1.len() && text.bytes().all(|b| b.is_ascii_hexdigit());
        let range = content.compare_url.rsplit('/').next().unwrap_or_default();
        let (before, after) = range.split_once("...").unwrap_or_default();
        // For a new branch, the range starts at some older commit or at the default branch.
        let zeros = "0".repeat(head.sha1.len());
        let before = Some(before).filter(is_id).filter(|_| !is_new).unwrap_or(&zeros);
        // For an annotated tag, only the range has the id of the tag object.
        let after = Some(after).filter(is_id).unwrap_or(&head.sha1);
        let commits: Vec<Value> = content.commits.iter().flatten().map(Commit::payload).collect();
        Some(json!({
            "ref": self.ref_name,
            "before": before,
            "after": after,
            "commits": commits,
            "head_commit": head.payload(),
            "repository": repository,
            "pusher": self.act_user,
            "sender": self.act_user,
        }))
    }
}

impl Commit {
    fn payload(&self) -> Value {
        json!({
            "id": self.sha1,
            "message": self.message,
            "author": { "name": self.author_name, "email": self.author_email },
            "committer": { "name": self.committer_name, "email": self.committer_email },
            "timestamp": self.timestamp,
        })
    }
}
