//! Lists, stores, removes and tests notification rules.

use std::sync::Arc;

use domain::{
    NotificationRule, NotificationTarget, RepoId, Right, Subject, WebhookFormat, repo_rule_name,
    split_rule_name,
};
use secrets::{NOTIFICATION_RULES_SCOPE, Purpose};
use state_machine::RemoveRule;

use crate::call::Call;
use crate::context::Context;
use crate::declaration::QueryParam;
use crate::dto::{NotifyOn, PutRule, PutRuleReply, RuleRemoved, RuleTestResult, RuleView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::notifications::{
    ListNotificationRules, PutNotificationRule, RemoveNotificationRule, TestNotificationRule,
};

endpoint!(ListNotificationRules => list_notification_rules);

async fn list_notification_rules(call: &Call<'_, ListNotificationRules>) -> Result<Page<RuleView>, Problem> {
    Ok(Page::complete(call.queries().rule_views(owner(call, &call.params().repo)?)))
}

/// Returns the repository whose own rules the request is about, or None for the cluster's rules. Checks the
/// caller's right.
fn owner(call: &Context<'_>, repo: &QueryParam<'_, String>) -> Result<Option<RepoId>, Problem> {
    match repo.parse()? {
        Some(name) => call.repo(&name).map(Some),
        None => call.api.require(call.caller, Right::Admin, Subject::Cluster).map(|()| None),
    }
}

/// Returns the stored name of the rule in the path.
fn stored_name(call: &Context<'_>, repo: &QueryParam<'_, String>) -> Result<Arc<str>, Problem> {
    let name = call.request.path_values.get("name");
    if split_rule_name(name).0.is_some() {
        return Err(Problem::invalid("name", "expected characters of A-Z a-z 0-9 . _ -"));
    }
    Ok(owner(call, repo)?.map_or_else(|| name.into(), |id| repo_rule_name(id, name)))
}

/// Returns the rule name from the path, and the rule's target if the rule exists. Catches up with the leader
/// first, because another node may just have stored the rule.
async fn find_rule(
    call: &Context<'_>,
    repo: &QueryParam<'_, String>,
) -> Result<(Arc<str>, Option<NotificationTarget>), Problem> {
    let name = stored_name(call, repo)?;
    call.api.store.linearizable().await.or_problem()?;
    let target = call.queries().rule(&name).map(|rule| rule.target.clone());
    Ok((name, target))
}

endpoint!(PutNotificationRule => put_notification_rule);

async fn put_notification_rule(call: &mut Call<'_, PutNotificationRule>) -> Result<PutRuleReply, Problem> {
    let (name, before) = find_rule(call, &call.params().repo).await?;
    let mut input: PutRule = call.body().await?;
    if input.repos.is_empty() {
        input.repos.extend(call.params().repo.text());
    }
    let existed = before.is_some();
    if input.url.is_some() {
        call.api.check_can_seal()?;
    }
    let (target, secret) = build_target(&call.api.notify, &name, &input, before)?;
    let rule = build_rule(input, target)?;
    call.commit(state_machine::PutRule { name: Arc::clone(&name), rule }.into()).await?;
    Ok(PutRuleReply { name: split_rule_name(&name).1.to_owned(), existed, secret })
}

pub(crate) fn build_rule(input: PutRule, target: NotificationTarget) -> Result<NotificationRule, Problem> {
    let repos = input.repos.iter().map(|name| name.parse().map_err(|error| Problem::invalid("repos", error)));
    let is_on = |when| input.on.as_ref().is_none_or(|on| on.contains(&when));
    Ok(NotificationRule {
        repos: repos.collect::<Result<_, _>>()?,
        branches: input.branches,
        pull_requests: input.pull_requests,
        on_failure: is_on(NotifyOn::Failure),
        on_recovery: is_on(NotifyOn::Recovery),
        on_approval: input.on.as_ref().is_some_and(|on| on.contains(&NotifyOn::Approval)).into(),
        target,
    })
}

/// Builds the rule's target. Also returns the signing secret if this call generated it.
pub(crate) fn build_target(
    settings: &notify::Settings,
    name: &str,
    input: &PutRule,
    before: Option<NotificationTarget>,
) -> Result<(NotificationTarget, Option<String>), Problem> {
    let format = match input.format.as_deref() {
        None => WebhookFormat::Standard,
        Some(_) if input.url.is_none() => {
            return Err(Problem::invalid("format", "needs a URL; leave it out for mail"));
        }
        Some(name) => WebhookFormat::ALL.into_iter().find(|one| one.as_str() == name).ok_or_else(|| {
            Problem::invalid("format", format!("expected one of {}", WebhookFormat::NAMES.join(", ")))
        })?,
    };
    match (&input.url, &input.secret, &input.mail[..]) {
        (None, _, []) => Err(Problem::invalid("url", "give a URL for webhooks, or addresses in `mail`")),
        (Some(_), _, [_, ..]) => {
            Err(Problem::invalid("mail", "cannot be combined with url; add a rule for each"))
        }
        (None, Some(_), _) => {
            Err(Problem::invalid("secret", "only webhooks are signed; leave it out for mail"))
        }
        (None, None, to) => Ok((settings.mail_target(to).or_problem()?, None)),
        (Some(url), Some(secret), []) => {
            Ok((settings.webhook_target(name, url, secret, format).or_problem()?, None))
        }
        (Some(url), None, []) => {
            let created = notify::new_secret();
            Ok(match (settings.webhook_target(name, url, &created, format).or_problem()?, before) {
                // Keep the old secret if the server is unchanged. Otherwise the receiver would refuse all
                // messages after any edit of the rule. Replace the secret only if it can no longer be
                // decrypted.
                (
                    NotificationTarget::Webhook { server, url, .. },
                    Some(NotificationTarget::Webhook { server: old, secret, format: old_format, .. }),
                ) if server == old
                    && *old_format == format
                    && settings
                        .vault
                        .open(NOTIFICATION_RULES_SCOPE, Purpose::RuleSecret(name), &secret.0)
                        .is_ok() =>
                {
                    (NotificationTarget::Webhook { server, url, secret, format: old_format }, None)
                }
                // Chat services check no signature.
                (target, _) => (target, (format == WebhookFormat::Standard).then_some(created)),
            })
        }
    }
}

endpoint!(RemoveNotificationRule => remove_notification_rule);

async fn remove_notification_rule(call: &Call<'_, RemoveNotificationRule>) -> Result<RuleRemoved, Problem> {
    call.commit(RemoveRule { name: stored_name(call, &call.params().repo)? }.into()).await?;
    Ok(RuleRemoved { removed: call.request.path_values.get("name").to_owned() })
}

endpoint!(TestNotificationRule => test_notification_rule);

async fn test_notification_rule(call: &Call<'_, TestNotificationRule>) -> Result<RuleTestResult, Problem> {
    let (name, target) = find_rule(call, &call.params().repo).await?;
    let target = target.ok_or_else(|| Problem::not_found("notification rule", &split_rule_name(&name).1))?;
    let notify = call.queries().notify_settings(&call.api.notify);
    let error = notify.send_test(&name, &target).await.err().map(|failure| failure.to_string());
    Ok(RuleTestResult { sent: error.is_none(), error })
}
