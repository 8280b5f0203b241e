//! Parses GitHub-format events other than ref changes and pull requests. Gitea, Forgejo and Gogs send some of
//! these events too.
//!
//! Workflows get the original payload, so this module reads only the fields that decide whether to start runs
//! and which revision they build.

use std::collections::BTreeMap;

use domain::EventKind;
use serde::Deserialize;
use serde_json::json;

use crate::activity::{Activity, BuildTarget};
use crate::body::{no_run, unsupported_event};
use crate::event::RefKind;
use crate::json::{self, Flag, Object, Text};
use crate::refs::{self, CommitId};
use crate::{ParsedEvent, WebhookError, github};

/// The supported events, each with the payload field that holds its main object.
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

/// The main object of an event, such as an issue or a release. Has the fields of all event types.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Subject {
    title: Text,
    name: Text,
    #[serde(rename = "ref")]
    git_ref: Text,
    sha: Text,
    state: Text,
    environment: Text,
    description: Text,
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
    description: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct TopLevelFields {
    action: Text,
    context: Text,
}

type Body = BTreeMap<String, Object<Subject>>;

/// Parses an event. `event` is its name on GitHub, such as `release`.
pub(crate) fn parse_event(event: &str, json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let Some((kind, field)) = EVENTS.iter().find(|(kind, _)| kind.as_str() == event) else {
        return Ok(unsupported_event(event));
    };
    let texts: TopLevelFields = json::read(json)?;
    let body: Body = json::read(json)?;
    let action = normalize_action(*kind, &texts.action);
    let get = |name: &str| body.get(name).and_then(|one| one.0.as_ref());
    let Some(about) = get(field) else {
        return Ok(no_run(format!("event {event:?} does not contain its {field}")));
    };
    if let Some(why) = reason_to_ignore(*kind, action, &texts, about) {
        return Ok(no_run(format!("event {event:?}: {why}")));
    }
    let titled = get("issue").or_else(|| get("discussion")).unwrap_or(about);
    let title = [&titled.title, &titled.name, &titled.tag_name].into_iter().find(|text| !text.is_empty());
    let title = if *field == "repository" { &texts.context } else { title.unwrap_or(&titled.title) };
    let activity = Activity::new(*kind, action, title);
    match kind {
        EventKind::Release => target_release_tag(activity, &about.tag_name),
        EventKind::MergeGroup => target_merge_group(activity, about),
        EventKind::Deployment | EventKind::DeploymentStatus => {
            let deployment = get("deployment").unwrap_or(about);
            if deployment.description.starts_with(github::OWN_NAME_PREFIX) {
                return Ok(no_run(format!("event {event:?}: the deployment is Troupe's own")));
            }
            Ok(target_deployment(Activity::new(*kind, action, &deployment.environment), deployment))
        }
        _ => Ok(activity.into_parsed()),
    }
}

/// Translates the action names of Gitea, Forgejo and Gogs to GitHub's.
fn normalize_action(kind: EventKind, name: &str) -> &str {
    match (kind, name) {
        (EventKind::Issues, "label_updated") => "labeled",
        (EventKind::Issues, "label_cleared") => "unlabeled",
        (EventKind::Release, "updated") => "edited",
        (_, other) => other,
    }
}

/// Returns the reason why an event must not start workflows, if there is one. Follows GitHub's rules, and
/// prevents runs from triggering each other in a loop.
fn reason_to_ignore(
    kind: EventKind,
    action: &str,
    texts: &TopLevelFields,
    about: &Subject,
) -> Option<&'static str> {
    let is_of_actions = about.app.0.as_ref().is_some_and(|app| &*app.slug == "github-actions");
    let is_own_check = about.name.starts_with(github::OWN_NAME_PREFIX)
        || about.app.0.as_ref().is_some_and(|app| app.description.starts_with(github::APP_DESCRIPTION));
    match kind {
        EventKind::CheckRun | EventKind::CheckSuite if is_own_check => Some("the check is Troupe's own"),
        EventKind::Status if texts.context.starts_with(github::OWN_NAME_PREFIX) => {
            Some("the status is Troupe's own")
        }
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

/// Sets a release's tag as the activity's build target. A release without a tag starts no run.
pub(crate) fn target_release_tag(activity: Activity, tag: &str) -> Result<ParsedEvent, WebhookError> {
    if tag.is_empty() {
        return Ok(no_run("the release has no tag"));
    }
    let git_ref = refs::full_ref(RefKind::Tag, tag)?;
    Ok(activity.with_target(BuildTarget::Ref { git_ref, commit: String::new() }).into_parsed())
}

fn target_merge_group(activity: Activity, group: &Subject) -> Result<ParsedEvent, WebhookError> {
    let push = match refs::parse_ref_update(&group.head_ref, "", &group.head_sha)? {
        Ok(push) => push,
        Err(other) => return Ok(other),
    };
    // Branch filters need `base_ref`, so copy it in case the full payload is too large to keep.
    let details = json!({ "merge_group": { "head_ref": push.git_ref, "head_sha": push.commit, "base_ref": &*group.base_ref } });
    Ok(activity
        .with_details(details)
        .with_target(BuildTarget::Ref { git_ref: push.git_ref, commit: push.commit })
        .into_parsed())
}

fn target_deployment(activity: Activity, deployment: &Subject) -> ParsedEvent {
    let CommitId::Id(commit) = CommitId::parse(&deployment.sha) else {
        return no_run("the deployment has no commit");
    };
    // When a bare commit is deployed, `ref` holds the commit id or a prefix of it, not a ref name.
    let name = &deployment.git_ref;
    let is_commit = name.len() >= 7 && commit.starts_with(&**name);
    let is_name = !is_commit && !name.starts_with("refs/") && refs::check_branch_name(name).is_ok();
    let git_ref = if is_name { name.to_string() } else { String::new() };
    activity.with_target(BuildTarget::Ref { git_ref, commit }).into_parsed()
}
