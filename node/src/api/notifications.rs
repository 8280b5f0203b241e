//! Lists, stores, removes and tests notification rules.
//!
//! Must not depend on how messages look or are sent.

use std::sync::Arc;

use domain::{RemoveRule, Reply, Rule, Target};
use vault::{Purpose, RULES};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{NotifyOn, PutRule, RulePut, RuleRemoved, RuleTested, RuleView};
use super::page::Page;
use super::problem::{Code, Problem};
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, unexpected};

pub(super) fn list(api: &Api) -> Answer {
    let state = api.store.state();
    let items = state.rules.iter().map(|(name, record)| RuleView::of(&state, name, record)).collect();
    json(StatusCode::OK, &Page { items, next: None })
}

/// The name in the path, and the target of the rule if it exists, even if another node has just stored it.
async fn find(api: &Api, request: &Request) -> Result<(Arc<str>, Option<Target>), Problem> {
    let name = request.captured.get("name").into();
    api.store.linearizable().await?;
    let target = api.store.state().rules.get(&name).map(|record| record.rule.target.clone());
    Ok((name, target))
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let wanted: PutRule = request::json(&body)?;
    let (name, before) = find(api, request).await?;
    let existed = before.is_some();
    if wanted.url.is_some() {
        api.may_seal()?;
    }
    let (target, secret) = target(&api.notify, &name, &wanted, before)?;
    let repos =
        wanted.repos.iter().map(|name| name.parse().map_err(|error| Problem::invalid("repos", error)));
    let is_on = |when| wanted.on.as_ref().is_none_or(|on| on.contains(&when));
    let rule = Rule {
        repos: repos.collect::<Result<_, _>>()?,
        branches: wanted.branches,
        pull_requests: wanted.pull_requests,
        on_failure: is_on(NotifyOn::Failure),
        on_recovery: is_on(NotifyOn::Recovery),
        target,
    };
    match api.change(caller, domain::PutRule { name: Arc::clone(&name), rule }.into()).await? {
        Reply::Done => {
            let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
            json(status, &RulePut { name: name.to_string(), existed, secret })
        }
        other => Err(unexpected(other)),
    }
}

/// Where the messages go, and the secret if it was created here.
fn target(
    settings: &notify::Settings,
    name: &str,
    wanted: &PutRule,
    before: Option<Target>,
) -> Result<(Target, Option<String>), Problem> {
    match (&wanted.url, &wanted.secret, &wanted.mail[..]) {
        (None, _, []) => Err(Problem::invalid("url", "give a URL for webhooks, or addresses in `mail`")),
        (Some(_), _, [_, ..]) => {
            Err(Problem::invalid("mail", "cannot be combined with url; add a rule for each"))
        }
        (None, Some(_), _) => {
            Err(Problem::invalid("secret", "only webhooks are signed; leave it out for mail"))
        }
        (None, None, to) => Ok((settings.mail_target(to)?, None)),
        (Some(url), Some(secret), []) => Ok((settings.webhook_target(name, url, secret)?, None)),
        (Some(url), None, []) => {
            let created = notify::new_secret();
            Ok(match (settings.webhook_target(name, url, &created)?, before) {
                // With a new secret, the receiver would refuse all messages after a mere change of branches.
                // Only a secret whose key is lost is replaced.
                (Target::Webhook { server, url, .. }, Some(Target::Webhook { server: old, secret, .. }))
                    if server == old
                        && settings.vault.open(RULES, Purpose::RuleSecret(name), &secret.0).is_ok() =>
                {
                    (Target::Webhook { server, url, secret }, None)
                }
                (target, _) => (target, Some(created)),
            })
        }
    }
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let name = request.captured.get("name");
    match api.change(caller, RemoveRule { name: name.into() }.into()).await? {
        Reply::Done => json(StatusCode::OK, &RuleRemoved { removed: name.to_owned() }),
        other => Err(unexpected(other)),
    }
}

pub(super) async fn test(api: &Api, request: &Request) -> Answer {
    let (name, target) = find(api, request).await?;
    let target = target.ok_or_else(|| Problem::not_found("notification rule", &name))?;
    let notify = api.notify.in_force(&api.store.state());
    let error = notify.send_test(&name, &target).await.err().map(|failure| failure.to_string());
    json(StatusCode::OK, &RuleTested { sent: error.is_none(), error })
}

impl From<notify::Error> for Problem {
    fn from(error: notify::Error) -> Self {
        match error {
            notify::Error::Invalid { field, why } => Self::invalid(field, why),
            notify::Error::NoKey(error) => Self::new(Code::Conflict, error.to_string()),
        }
    }
}
