//! Reads the events in GitHub's format that are about neither refs nor pull requests. Gitea, Forgejo and Gogs
//! send some of them, too.
//!
//! The payload itself is kept, so this reads only what decides whether runs follow and what they build.

use std::collections::BTreeMap;

use domain::EventKind;
use serde::Deserialize;
use serde_json::json;

use crate::activity::{Activity, Place};
use crate::body::{no_run, not_asked_for};
use crate::event::RefKind;
use crate::json::{self, Flag, Object, Text};
use crate::refs::{self, CommitId};
use crate::{Rejected, What};

/// The events, and the field of the payload that each is about.
const EVENTS: [(EventKind, &str); 23] = [
    (EventKind::Issues, "issue"),
    (EventKind::IssueComment, "comment"),
    (EventKind::Release, "release"),
    (EventKind::MergeGroup, "merge_group"),
    (EventKind::Label, "label"),
    (EventKind::Milestone, "milestone"),
    (EventKind::Watch, "repository"),
    (EventKind::Fork, "forkee"),
    (EventKind::Gollum, "repository"),
    (EventKind::Public, "repository"),
    (EventKind::PageBuild, "build"),
    (EventKind::Status, "repository"),
    (EventKind::CheckRun, "check_run"),
    (EventKind::CheckSuite, "check_suite"),
    (EventKind::Deployment, "deployment"),
    (EventKind::DeploymentStatus, "deployment_status"),
    (EventKind::Discussion, "discussion"),
    (EventKind::DiscussionComment, "comment"),
    (EventKind::BranchProtectionRule, "rule"),
    (EventKind::RegistryPackage, "registry_package"),
    (EventKind::Project, "project"),
    (EventKind::ProjectCard, "project_card"),
    (EventKind::ProjectColumn, "project_column"),
];

/// How the names of Troupe's own commit statuses begin.
const OWN_STATUS: &str = "troupe / ";

/// The fields of all objects that an event may be about.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct About {
    title: Text,
    name: Text,
    #[serde(rename = "ref")]
    git_ref: Text,
    sha: Text,
    state: Text,
    tag_name: Text,
    draft: Flag,
    head_ref: Text,
    head_sha: Text,
    base_ref: Text,
    app: Object<App>,
}

/// The GitHub App that reports a check.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct App {
    slug: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Texts {
    action: Text,
    context: Text,
}

type Body = BTreeMap<String, Object<About>>;

/// Reads an event by GitHub's name.
pub(crate) fn read(event: &str, json: &[u8]) -> Result<What, Rejected> {
    let Some((kind, field)) = EVENTS.iter().find(|(kind, _)| kind.as_str() == event) else {
        return Ok(not_asked_for(event));
    };
    let (texts, body): (Texts, Body) = (json::read(json)?, json::read(json)?);
    let action = action(*kind, &texts.action);
    let get = |name: &str| body.get(name).and_then(|one| one.0.as_ref());
    let Some(about) = get(field) else {
        return Ok(no_run(format!("event {event:?} does not contain its {field}")));
    };
    if let Some(why) = starts_nothing(*kind, action, (&texts, about)) {
        return Ok(no_run(format!("event {event:?}: {why}")));
    }
    let titled = get("issue").or_else(|| get("discussion")).unwrap_or(about);
    let title = [&titled.title, &titled.name, &titled.tag_name].into_iter().find(|text| !text.is_empty());
    let title = if *field == "repository" { &texts.context } else { title.unwrap_or(&titled.title) };
    let activity = Activity::new(*kind, action, title);
    match kind {
        EventKind::Release => released(activity, &about.tag_name),
        EventKind::MergeGroup => merged(activity, about),
        EventKind::Deployment | EventKind::DeploymentStatus => {
            Ok(deployed(activity, get("deployment").unwrap_or(about)))
        }
        _ => Ok(activity.into_what()),
    }
}

/// GitHub's name of an action. Gitea, Forgejo and Gogs have others for some.
fn action(kind: EventKind, name: &str) -> &str {
    match (kind, name) {
        (EventKind::Issues, "label_updated") => "labeled",
        (EventKind::Issues, "label_cleared") => "unlabeled",
        (EventKind::Release, "updated") => "edited",
        (_, other) => other,
    }
}

/// Why no workflow runs for an event, by GitHub's rules and to prevent that runs cause each other for ever.
fn starts_nothing(kind: EventKind, action: &str, (texts, about): (&Texts, &About)) -> Option<&'static str> {
    let is_of_actions = about.app.0.as_ref().is_some_and(|app| &*app.slug == "github-actions");
    match kind {
        EventKind::Status if texts.context.starts_with(OWN_STATUS) => Some("the status is Troupe's own"),
        EventKind::CheckRun | EventKind::CheckSuite if is_of_actions => {
            Some("the check belongs to GitHub Actions")
        }
        EventKind::CheckSuite if action != "completed" => Some("the checks are not completed"),
        EventKind::MergeGroup if action != "checks_requested" => Some("the merge group needs no checks"),
        EventKind::DeploymentStatus if &*about.state == "inactive" => Some("the deployment is inactive"),
        EventKind::Release
            if about.draft.0 == Some(true) && ["created", "edited", "deleted"].contains(&action) =>
        {
            Some("the release is a draft")
        }
        _ => None,
    }
}

/// Places a release at its tag.
pub(crate) fn released(activity: Activity, tag: &str) -> Result<What, Rejected> {
    if tag.is_empty() {
        return Ok(no_run("the release has no tag"));
    }
    let git_ref = refs::full(RefKind::Tag, tag)?;
    Ok(activity.at(Place::Ref { git_ref, commit: String::new() }).into_what())
}

fn merged(activity: Activity, group: &About) -> Result<What, Rejected> {
    let push = match refs::moved(&group.head_ref, "", &group.head_sha)? {
        Ok(push) => push,
        Err(other) => return Ok(other),
    };
    // Filters need the target branch, even if the payload is too large to be kept.
    let details = json!({ "merge_group": { "head_ref": push.git_ref, "head_sha": push.commit, "base_ref": &*group.base_ref } });
    Ok(activity.with(details).at(Place::Ref { git_ref: push.git_ref, commit: push.commit }).into_what())
}

fn deployed(activity: Activity, deployment: &About) -> What {
    let CommitId::Id(commit) = CommitId::read(&deployment.sha) else {
        return no_run("the deployment has no commit");
    };
    // A deployment of a commit has the commit, or its beginning, as its ref.
    let name = &deployment.git_ref;
    let is_commit = name.len() >= 7 && commit.starts_with(&**name);
    let is_name = !is_commit && !name.starts_with("refs/") && refs::branch(name).is_ok();
    let git_ref = if is_name { name.to_string() } else { String::new() };
    activity.at(Place::Ref { git_ref, commit }).into_what()
}
