//! Tests events that are neither pushes nor pull requests: what each forge sends becomes GitHub's event, with the
//! ref and commit that GitHub documents for it.

use domain::EventKind;
use forge::{Deliveries, Forge, WebhookError};
use serde_json::{Value, json};

use crate::support::SHA;
use crate::support::payloads::{OTHER, ZERO, hub, pull_request, push, sent};

/// What becomes of a webhook: the kind, the action, the ref and the commit of its only event.
fn told(forge: Forge, event: &str, body: &Value) -> Result<(String, String, String, String), WebhookError> {
    let told = sent(forge, event, body)?.deliveries();
    let [one] = &told.all[..] else { panic!("{forge:?} {event}: {told:?}") };
    let action = payload(&one.event)["action"].as_str().unwrap_or_default().to_owned();
    assert_eq!((told.no_run_summary(), one.event.from_fork), (None, false), "{forge:?} {event}");
    Ok((one.event.kind.as_str().to_owned(), action, one.event.git_ref.clone(), one.event.commit.clone()))
}

fn payload(event: &domain::Event) -> Value {
    serde_json::from_str(&event.payload).unwrap_or_default()
}

#[test]
fn events_of_github_name_what_their_runs_build() -> Result<(), WebhookError> {
    let group = json!({ "head_ref": "refs/heads/gh-readonly-queue/main/pr-1", "head_sha": SHA, "base_ref": "refs/heads/main" });
    let deployment = |git_ref: &str| json!({ "deployment": { "ref": git_ref, "sha": SHA }, "deployment_status": { "state": "success" } });
    for (event, body, action, git_ref, commit) in [
        ("issues", json!({ "action": "opened", "issue": {} }), "opened", "", ""),
        ("issue_comment", json!({ "action": "created", "issue": {}, "comment": {} }), "created", "", ""),
        ("watch", json!({ "action": "started" }), "started", "", ""),
        ("public", json!({}), "", "", ""),
        ("delete", json!({ "ref": "x", "ref_type": "branch" }), "", "", ""),
        ("create", json!({ "ref": "x", "ref_type": "branch" }), "", "refs/heads/x", ""),
        ("create", json!({ "ref": "v1", "ref_type": "tag" }), "", "refs/tags/v1", ""),
        (
            "release",
            json!({ "action": "published", "release": { "tag_name": "v1" } }),
            "published",
            "refs/tags/v1",
            "",
        ),
        (
            "merge_group",
            json!({ "action": "checks_requested", "merge_group": group }),
            "checks_requested",
            "refs/heads/gh-readonly-queue/main/pr-1",
            SHA,
        ),
        ("deployment", deployment("main"), "", "main", SHA),
        ("deployment_status", deployment(&SHA[..10]), "", "", SHA),
        ("deployment", deployment("refs/pull/7/head"), "", "", SHA),
    ] {
        let found = told(Forge::GitHub, event, &hub(body))?;
        let wanted = (event.to_owned(), action.to_owned(), git_ref.to_owned(), commit.to_owned());
        assert_eq!(found, wanted);
    }
    Ok(())
}

#[test]
fn events_that_github_does_not_run_workflows_for_are_answered_with_the_reason() -> Result<(), WebhookError> {
    for (event, body, reason) in [
        ("status", json!({ "context": "troupe / ci (status)", "state": "pending" }), "Troupe's own"),
        (
            "check_run",
            json!({ "action": "created", "check_run": { "app": { "slug": "github-actions" } } }),
            "Actions",
        ),
        ("check_suite", json!({ "action": "requested", "check_suite": {} }), "not completed"),
        ("merge_group", json!({ "action": "destroyed", "merge_group": {} }), "no checks"),
        (
            "deployment_status",
            json!({ "deployment_status": { "state": "inactive" }, "deployment": {} }),
            "inactive",
        ),
        ("release", json!({ "action": "edited", "release": { "draft": true, "tag_name": "v1" } }), "draft"),
        ("commit_comment", json!({ "action": "created", "comment": {} }), "commit_comment"),
        ("workflow_run", json!({ "action": "completed", "workflow_run": {} }), "workflow_run"),
        ("schedule", json!({}), "schedule"),
    ] {
        let told = sent(Forge::GitHub, event, &hub(body))?.deliveries();
        assert!(told.all.is_empty() && told.implied.is_empty(), "{event}: {told:?}");
        assert!(told.no_run_summary().is_some_and(|why| why.contains(reason)), "{event}: {told:?}");
    }
    Ok(())
}

#[test]
fn other_forges_events_have_githubs_names_and_keys() -> Result<(), WebhookError> {
    let hook = |kind: &str, mut body: Value| {
        body["object_kind"] = kind.into();
        body["project"] = json!({ "path_with_namespace": "o/r" });
        body
    };
    let of = |action: &str, more: Value| {
        let mut attributes = json!({ "action": action, "iid": 3, "title": "T" });
        attributes.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
        json!({ "object_attributes": attributes, "issue": { "iid": 3, "title": "T" } })
    };
    let mut unlabeled = of("update", json!({}));
    unlabeled["changes"] = json!({ "labels": { "previous": [{ "title": "bug" }], "current": [] } });
    let release =
        json!({ "action": "create", "name": "One", "tag": "v1", "description": "Notes", "url": "https://h" });
    for (forge, event, body, kind, action, git_ref, place, value) in [
        (
            Forge::Gitea,
            "issues",
            hub(json!({ "action": "label_updated", "issue": {} })),
            "issues",
            "labeled",
            "",
            "/sender/login",
            "ada",
        ),
        (
            Forge::Forgejo,
            "release",
            hub(json!({ "action": "updated", "release": { "tag_name": "v1" } })),
            "release",
            "edited",
            "refs/tags/v1",
            "/repository/full_name",
            "o/r",
        ),
        (
            Forge::Gitea,
            "wiki",
            hub(json!({ "action": "edited", "page": "Home" })),
            "gollum",
            "",
            "",
            "/pages/0/page_name",
            "Home",
        ),
        (
            Forge::Gitea,
            "package",
            hub(json!({ "action": "created", "package": { "name": "p", "version": "1", "type": "npm" } })),
            "registry_package",
            "published",
            "",
            "/registry_package/package_version/version",
            "1",
        ),
        (
            Forge::Gogs,
            "issue_comment",
            hub(json!({ "action": "created", "issue": {}, "comment": {} })),
            "issue_comment",
            "created",
            "",
            "/sender/login",
            "ada",
        ),
        (
            Forge::GitLab,
            "Issue Hook",
            hook("issue", of("open", json!({}))),
            "issues",
            "opened",
            "",
            "/issue/title",
            "T",
        ),
        (
            Forge::GitLab,
            "Issue Hook",
            hook("issue", unlabeled),
            "issues",
            "unlabeled",
            "",
            "/label/name",
            "bug",
        ),
        (
            Forge::GitLab,
            "Note Hook",
            hook("note", of("create", json!({ "noteable_type": "Issue", "note": "Hi" }))),
            "issue_comment",
            "created",
            "",
            "/comment/body",
            "Hi",
        ),
        (
            Forge::GitLab,
            "Release Hook",
            hook("release", release),
            "release",
            "published",
            "refs/tags/v1",
            "/release/body",
            "Notes",
        ),
        (
            Forge::GitLab,
            "Wiki Page Hook",
            hook("wiki_page", of("update", json!({ "slug": "home" }))),
            "gollum",
            "",
            "",
            "/pages/0/action",
            "edited",
        ),
        (
            Forge::GitLab,
            "Milestone Hook",
            hook("milestone", json!({ "action": "reopen", "object_attributes": { "title": "M" } })),
            "milestone",
            "opened",
            "",
            "/milestone/title",
            "M",
        ),
    ] {
        let wanted = (kind.to_owned(), action.to_owned(), git_ref.to_owned(), String::new());
        assert_eq!(told(forge, event, &body)?, wanted, "{forge:?} {event}");
        let told = sent(forge, event, &body)?.deliveries();
        assert_eq!(payload(&told.all[0].event).pointer(place), Some(&json!(value)), "{forge:?} {event}");
    }
    Ok(())
}

#[test]
fn reviews_and_line_comments_build_the_pull_request_and_stay_those_of_a_fork() -> Result<(), WebhookError> {
    let review = EventKind::PullRequestReview;
    let comment = EventKind::PullRequestReviewComment;
    for (forge, event, more, kind, action) in [
        (Forge::GitHub, "pull_request_review", json!({ "action": "submitted" }), review, "submitted"),
        (Forge::GitHub, "pull_request_review_comment", json!({ "action": "edited" }), comment, "edited"),
        (Forge::Gitea, "pull_request_approved", json!({ "action": "reviewed" }), review, "submitted"),
        (Forge::Forgejo, "pull_request_comment", json!({ "action": "reviewed" }), comment, "created"),
        (Forge::Bitbucket, "pullrequest:unapproved", json!({}), review, "dismissed"),
        (
            Forge::Bitbucket,
            "pullrequest:comment_created",
            json!({ "comment": { "inline": {} } }),
            comment,
            "created",
        ),
        (Forge::BitbucketDataCenter, "pr:reviewer:needs_work", json!({}), review, "submitted"),
    ] {
        let (_, mut body) = pull_request(forge).expect("it has pull requests");
        body.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
        let told = sent(forge, event, &body)?.deliveries();
        assert!(told.implied.is_empty(), "{forge:?} {event}: {told:?}");
        let [one] = &told.all[..] else { panic!("{forge:?} {event}: {told:?}") };
        assert_eq!((one.event.kind, one.event.from_fork), (kind, true), "{forge:?} {event}");
        assert_eq!(one.event.base_ref, "refs/heads/main", "{forge:?} {event}");
        assert!(SHA.starts_with(&one.event.commit) && one.event.git_ref.starts_with("refs/pull"));
        let payload = payload(&one.event);
        assert_eq!((&payload["action"], &payload["pull_request"]["number"]), (&json!(action), &json!(7)));
    }
    let (event, mut body) = pull_request(Forge::GitLab).expect("it has merge requests");
    body["object_attributes"]["action"] = "approved".into();
    let told = sent(Forge::GitLab, event, &body)?.deliveries();
    assert_eq!((told.all[0].event.kind, told.all[0].event.from_fork), (review, true));
    assert_eq!(payload(&told.all[0].event)["review"]["state"], "approved");
    Ok(())
}

/// A comment on a whole pull request is one on its issue. Its runs build the default branch.
#[test]
fn comments_on_pull_requests_use_nothing_of_them() -> Result<(), WebhookError> {
    let (_, mut gitlab) = pull_request(Forge::GitLab).expect("it has merge requests");
    gitlab["object_kind"] = "note".into();
    gitlab["merge_request"] = gitlab["object_attributes"].take();
    gitlab["object_attributes"] = json!({ "noteable_type": "MergeRequest", "note": "lgtm" });
    let (_, mut cloud) = pull_request(Forge::Bitbucket).expect("it has pull requests");
    cloud["comment"] = json!({ "content": { "raw": "lgtm" } });
    let (_, mut stash) = pull_request(Forge::BitbucketDataCenter).expect("it has pull requests");
    stash["comment"] = json!({ "text": "lgtm" });
    for (forge, event, body) in [
        (Forge::GitLab, "Note Hook", gitlab),
        (Forge::Bitbucket, "pullrequest:comment_created", cloud),
        (Forge::BitbucketDataCenter, "pr:comment:added", stash),
    ] {
        let wanted = ("issue_comment".to_owned(), "created".to_owned(), String::new(), String::new());
        assert_eq!(told(forge, event, &body)?, wanted, "{forge:?}");
        let payload = payload(&sent(forge, event, &body)?.deliveries().all[0].event);
        assert_eq!((&payload["comment"]["body"], &payload["issue"]["number"]), (&json!("lgtm"), &json!(7)));
        assert!(payload["issue"]["pull_request"].is_object(), "{forge:?}: {payload}");
    }
    Ok(())
}

/// The only events with a fork's payload and secrets. Nothing in them may lead to the fork's commits.
#[test]
fn pull_request_also_implies_a_pull_request_target_event() -> Result<(), WebhookError> {
    for forge in Forge::ALL {
        let Some((event, body)) = pull_request(forge) else { continue };
        let told = sent(forge, event, &body)?.deliveries();
        let ([request], [target]) = (&told.all[..], &told.implied[..]) else { panic!("{forge:?}: {told:?}") };
        assert_eq!((request.event.kind, request.event.from_fork), (EventKind::PullRequest, true));
        let wanted = domain::Event {
            sender: "eve".to_owned(),
            title: "Please".to_owned(),
            payload: request.event.payload.clone(),
            whole: request.event.whole.clone(),
            base_ref: "refs/heads/main".to_owned(),
            ..domain::Event::new(EventKind::PullRequestTarget)
        };
        assert_eq!(target.event, wanted, "{forge:?}");
        assert!(target.key != request.key && target.digest != request.digest, "{forge:?}");
    }
    Ok(())
}

#[test]
fn forges_without_events_for_new_and_deleted_refs_imply_them_by_pushes() -> Result<(), WebhookError> {
    let implied = |told: &Deliveries| -> Vec<(EventKind, String)> {
        told.implied.iter().map(|one| (one.event.kind, one.event.git_ref.clone())).collect()
    };
    for forge in Forge::ALL {
        let (event, mut body) = push(forge);
        assert_eq!(implied(&sent(forge, event, &body)?.deliveries()), [], "{forge:?}");
        match forge {
            Forge::Bitbucket => body["push"]["changes"][0]["old"] = Value::Null,
            Forge::BitbucketDataCenter => body["changes"][0]["fromHash"] = ZERO.into(),
            _ => body["before"] = ZERO.into(),
        }
        let told = sent(forge, event, &body)?.deliveries();
        let is_alone = matches!(forge, Forge::GitLab | Forge::Bitbucket | Forge::BitbucketDataCenter);
        let wanted = is_alone.then(|| (EventKind::Create, "refs/heads/main".to_owned()));
        assert_eq!(implied(&told), Vec::from_iter(wanted), "{forge:?}");
        assert_eq!(told.all.len(), 1, "{forge:?}");
    }
    let gone = json!({ "object_kind": "push", "ref": "refs/heads/x", "before": OTHER, "after": ZERO });
    let told = sent(Forge::GitLab, "Push Hook", &gone)?.deliveries();
    assert_eq!(implied(&told), [(EventKind::Delete, String::new())]);
    assert_eq!(payload(&told.implied[0].event)["ref"], "x");
    let tag = hub(json!({ "ref": "v1", "ref_type": "tag", "sha": SHA }));
    let told = sent(Forge::Gogs, "create", &tag)?.deliveries();
    assert_eq!(implied(&told), [(EventKind::Create, "refs/tags/v1".to_owned())]);
    assert_eq!(told.all[0].event.kind, EventKind::Push);
    Ok(())
}
