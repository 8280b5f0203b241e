//! Turns stored records into the values that the catalog describes, and compares those.

use std::collections::BTreeSet;

use cluster_state::{Field, options};
use domain::settings::StoredValue;
use domain::{
    CloneCredential, ConnectionSettings, ListTarget, ListedJobs, NamedScope, NotificationRule,
    NotificationTarget, Policy, RepoSettings, SettingChange, Shadow, StoredSetting,
};
use serde_json::{Value, json};

use super::{Entries, Key, Kind, Shape, Topic, Values, catalog, migration};
use crate::dto::network_lists::NetworkListView;
use crate::dto::stored_settings::{FieldChange, SettingAction, SettingChangeView};
use crate::dto::{ConnectionKindName, PoolSettingsView, QueuePolicy, SecretLimitsView, WorkflowPolicyView};

/// The queue's policy has an entry for each of its tables. Every other record has one.
pub(crate) fn entries_of(setting: &StoredSetting) -> Entries {
    let (key, view) = match setting {
        StoredSetting::QueuePolicy(policy) => return queue_entries(policy),
        StoredSetting::OldDefaults(_) => return Entries::new(),
        StoredSetting::Connection { name, settings } => {
            (Key::new(&catalog::CONNECTION, &[name]), connection_view(settings))
        }
        StoredSetting::Config { name, value } => {
            (Key::new(&catalog::CONFIG, &Vec::from_iter(name.splitn(2, '.'))), config_view(value))
        }
        StoredSetting::Pool(pool) => {
            (Key::new(&catalog::POOL, &[pool.name()]), json!(PoolSettingsView::new(pool)))
        }
        StoredSetting::WorkflowPolicy { repos, policy } => (
            Key::new(&catalog::WORKFLOW_POLICY, &[repos]),
            json!(WorkflowPolicyView::new(repos.to_string(), policy)),
        ),
        StoredSetting::NetworkList { target, list } => {
            (network_key(target), json!(NetworkListView::new(target, list)))
        }
        StoredSetting::Repo(settings) => {
            (Key::new(&catalog::REPO, &[settings.repo.name.as_str()]), repo_view(settings))
        }
        StoredSetting::Environment { repo, rules, reviewers } => {
            let mut view = json!(domain::Environment { reviewers: Vec::new().into(), ..rules.clone() });
            view["reviewers"] = json!(reviewers);
            (Key::new(&catalog::ENVIRONMENT, &[repo.as_str(), &rules.name]), view)
        }
        StoredSetting::Variable { scope, name, value } => {
            let kinds = [&catalog::SHARED_VARIABLE, &catalog::REPO_VARIABLE, &catalog::ENVIRONMENT_VARIABLE];
            (key_in_scope(kinds, scope, name), json!({ "value": value }))
        }
        StoredSetting::Secret { scope, name, limits, .. } => {
            let kinds = [&catalog::SHARED_SECRET, &catalog::REPO_SECRET, &catalog::ENVIRONMENT_SECRET];
            let SecretLimitsView { refs, events, workflows } = SecretLimitsView::from_limits(limits);
            (
                key_in_scope(kinds, scope, name),
                json!({ "refs": refs, "events": events, "workflows": workflows }),
            )
        }
        StoredSetting::NotificationRule { repo: None, name, rule } => {
            (Key::new(&catalog::NOTIFICATION, &[name]), rule_view(rule))
        }
        StoredSetting::NotificationRule { repo: Some(repo), name, rule } => {
            (Key::new(&catalog::REPO_NOTIFICATION, &[repo.as_str(), name]), rule_view(rule))
        }
        StoredSetting::Role { who, role, grant } => {
            (Key::new(&catalog::ROLE, &[who, role.as_str()]), json!(grant))
        }
    };
    let values = described_values(key.kind(), &view);
    Entries::from([(key, values)])
}

/// Takes from a view only what the catalog describes as no secret.
fn described_values(kind: &Kind, view: &Value) -> Values {
    let shown = kind.fields().filter(|field| field.shape != Shape::Secret && !view[field.name].is_null());
    shown.map(|field| (field.name.to_owned(), view[field.name].clone())).collect()
}

fn network_key(target: &ListTarget) -> Key {
    match &target.jobs {
        ListedJobs::All => Key::new(&catalog::NETWORK_LIST, &[&target.repos]),
        ListedJobs::Environment(name) => Key::new(&catalog::NETWORK_ENVIRONMENT, &[name, &target.repos]),
        ListedJobs::Outsiders => Key::new(&catalog::NETWORK_OUTSIDERS, &[&target.repos]),
    }
}

fn key_in_scope(
    [shared, of_repo, of_environment]: [&'static Kind; 3],
    scope: &NamedScope,
    name: &str,
) -> Key {
    match scope {
        NamedScope::Prefix(prefix) => Key::new(shared, &[&format!("{prefix}*"), name]),
        NamedScope::Repo(repo) => Key::new(of_repo, &[repo.as_str(), name]),
        NamedScope::Environment(repo, environment) => {
            Key::new(of_environment, &[repo.as_str(), environment, name])
        }
    }
}

fn queue_entries(policy: &Policy) -> Entries {
    let document = json!({ "queue": QueuePolicy::from_policy(policy) });
    let mut entries = Entries::new();
    for kind in catalog::KINDS.iter().filter(|kind| kind.topic == Topic::Queue) {
        let table =
            kind.pattern.trim_end_matches(".*").split('.').fold(&document, |table, part| &table[part]);
        if kind.is_named() {
            let named = table.as_object().into_iter().flatten();
            entries.extend(named.map(|(name, view)| (Key::new(kind, &[name]), described_values(kind, view))));
        } else {
            entries.insert(Key::new(kind, &[]), described_values(kind, table));
        }
    }
    entries
}

fn config_view(stored: &StoredValue) -> Value {
    use domain::settings::Value::{Flag, List, Number, Text};
    let value = match stored {
        StoredValue::Plain(Number(number)) => json!(number),
        StoredValue::Plain(Flag(flag)) => json!(flag),
        StoredValue::Plain(Text(text)) => json!(text),
        StoredValue::Plain(List(list)) => json!(list),
        StoredValue::Secret(_) => Value::Null,
    };
    json!({ "value": value })
}

fn connection_view(settings: &ConnectionSettings) -> Value {
    json!({
        "kind": ConnectionKindName::from(settings.kind),
        "url": settings.url,
        "api_url": Some(&settings.api_url).filter(|url| !url.is_empty()),
        "groups": settings.groups,
        "enable_all": settings.enable_all,
        "groups_claim": settings.groups_claim,
        "scopes": settings.scopes,
        "forge_names": settings.has_forge_names,
    })
}

fn repo_view(settings: &RepoSettings) -> Value {
    let repo = &settings.repo;
    let shadow = match settings.shadow {
        None => "off",
        Some(Shadow { has_secrets: false }) => "on",
        Some(Shadow { has_secrets: true }) => "with_secrets",
    };
    let mut view = json!({
        "connection": settings.connection,
        "enabled": settings.is_enabled,
        "public": settings.is_public,
        "shadow": shadow,
        "disabled_workflows": settings.disabled_workflows,
    });
    for row in options::all() {
        view[row.key()] = row.choice(repo);
    }

    if settings.connection.is_none() {
        let status = repo.access.status.as_ref();
        view["clone_url"] = json!(repo.clone_url);
        view["cloned_with"] = Value::from(match repo.access.clone {
            CloneCredential::Nobody => "nothing",
            CloneCredential::Token(_) => "token",
            CloneCredential::Key(_) => "ssh_key",
        });
        view["poll_seconds"] = json!(repo.poll_seconds);
        view["status_forge"] = json!(status.map(|status| &status.forge));
        view["status_api_url"] = json!(status.map(|status| &status.api_url));
        view["forge_id"] = json!(repo.trust.forge_id);
        view["forge_owner_id"] = json!(repo.trust.forge_owner_id);
    }
    view
}

fn rule_view(rule: &NotificationRule) -> Value {
    let occasions =
        [(rule.on_failure, "failure"), (rule.on_recovery, "recovery"), (*rule.on_approval, "approval")];
    let (server, mail) = match &rule.target {
        NotificationTarget::Webhook { server, .. } => (Some(server), &[][..]),
        NotificationTarget::Mail { to } => (None, &to[..]),
    };
    json!({
        "repos": Vec::from_iter(rule.repos.iter().map(|name| name.as_str())),
        "on": Vec::from_iter(occasions.into_iter().filter_map(|(is_on, name)| is_on.then_some(name))),
        "branches": rule.branches,
        "pull_requests": rule.pull_requests,
        "mail": mail,
        "server": server,
        "format": rule.target.format().map(|format| format.as_str()),
    })
}

/// Describes the changes of an audit record, in which the values of variables are blank.
pub fn describe_audited_changes(changes: &[SettingChange]) -> Vec<SettingChangeView> {
    let describe = |change: &SettingChange| {
        let (action, setting) = match (&change.old, &change.new) {
            (None, new) => (SettingAction::Added, new),
            (old, None) => (SettingAction::Removed, old),
            (_, new) => (SettingAction::Changed, new),
        };
        let Some(variable @ StoredSetting::Variable { .. }) = setting else {
            let mut views = describe_changes(std::slice::from_ref(change));
            migration::describe_switch(change, &mut views);
            return views;
        };
        let keys = entries_of(variable).into_keys().map(|key| key.to_string());
        keys.map(|key| SettingChangeView { key, action, fields: Vec::new(), secrets: Vec::new() }).collect()
    };
    changes.iter().flat_map(describe).collect()
}

/// Says which values differ.
pub(crate) fn describe_changes(changes: &[SettingChange]) -> Vec<SettingChangeView> {
    let mut views = Vec::new();
    for change in changes {
        let before = change.old.as_ref().map(entries_of).unwrap_or_default();
        let after = change.new.as_ref().map(entries_of).unwrap_or_default();
        for key in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let action = match (before.get(key), after.get(key)) {
                (None, _) => SettingAction::Added,
                (_, None) => SettingAction::Removed,
                (old, new) if old == new && change.new_secrets.is_empty() => continue,
                _ => SettingAction::Changed,
            };
            let value = |entries: &Entries, name: &str| {
                entries.get(key).and_then(|values| values.get(name)).cloned().unwrap_or_default()
            };
            let is_listed =
                |field: &&Field| action == SettingAction::Changed || !is_unset_option(change, field);
            let fields = key.kind().fields().filter(is_listed).map(|field| FieldChange {
                name: field.name.to_owned(),
                old: value(&before, field.name),
                new: value(&after, field.name),
            });
            let fields = fields.filter(|field| field.old != field.new).collect();
            views.push(SettingChangeView {
                key: key.to_string(),
                action,
                fields,
                secrets: change.new_secrets.clone(),
            });
        }
    }
    views
}

/// A repository that is added or removed lists only what it stores. So a new option changes no old audit record.
fn is_unset_option(change: &SettingChange, field: &Field) -> bool {
    let Some(StoredSetting::Repo(settings)) = change.new.as_ref().or(change.old.as_ref()) else {
        return false;
    };
    options::find(field.name).is_some_and(|row| !row.is_stored(&settings.repo))
}
