//! The routes for operators and administrators.

use domain::{Right, Subject};

use super::Handler::{self, Get, Post};
use super::{Access, RouteGroup};
use crate::admin::{
    audit, backups, configuration, connection_form, connections, github_app, machines, people, policies,
    roles, stored, tokens, trust,
};
use crate::forms::Fields;
use crate::visit::parse;
use crate::{actions, cluster};

pub(super) const ROUTES: &[RouteGroup] = &[
    (Access::Right(Right::Read, Subject::Cluster), CLUSTER_ROUTES),
    (Access::Right(Right::Admin, Subject::Operations), OPERATOR_ROUTES),
    (Access::Right(Right::Admin, Subject::Cluster), ADMIN_ROUTES),
];

const CLUSTER_ROUTES: &[(&str, Handler)] = &[("cluster", page!(|visit, _| cluster::page(visit).await?))];

const OPERATOR_ROUTES: &[(&str, Handler)] = &[
    ("nodes/**", page!(|visit, _| actions::confirmation(visit).await?)),
    ("nodes/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
];

const ADMIN_ROUTES: &[(&str, Handler)] = &[
    ("connections", page!(|visit, _| connections::page(visit).await?)),
    ("connections/new", page!(|visit, _| connection_form::new_dialog(visit)?)),
    ("connections/new", Post(|visit, form, _| Box::pin(connection_form::add(visit, form)))),
    ("connections/github-app", Get(|visit, _| Box::pin(github_app::finish(visit)))),
    ("connections/*/edit", page!(|visit, name| connection_form::edit_dialog(visit, name).await?)),
    ("connections/*/edit", Post(|visit, form, name| Box::pin(connection_form::edit(visit, name, form)))),
    ("connections/*/check", Post(|visit, form, name| Box::pin(connections::check(visit, name, form)))),
    ("connections/*/remove", page!(|visit, name| connections::remove_dialog(visit, name).await?)),
    ("connections/*/remove", Post(|visit, form, name| Box::pin(connections::remove(visit, name, form)))),
    ("people", page!(|visit, _| people::page(visit).await?)),
    ("people/roles/give", page!(|visit, _| roles::give_dialog(visit, Fields::STORED).await?)),
    ("people/roles/give", Post(|visit, form, _| Box::pin(roles::give(visit, form)))),
    ("people/roles/take", page!(|visit, _| roles::take_dialog(visit).await?)),
    ("people/roles/take", Post(|visit, form, _| Box::pin(roles::take(visit, form)))),
    ("people/*/remove", page!(|visit, id| people::remove_dialog(visit, parse("person", id)?)?)),
    ("people/*/remove", Post(|visit, form, id| Box::pin(people::remove(visit, id, form)))),
    ("audit", page!(|visit, _| audit::page(visit).await?)),
    ("trust", page!(|visit, _| trust::page(visit).await?)),
    ("trust/*/rotate", page!(|visit, key| trust::rotate_dialog(visit, key)?)),
    ("trust/*/rotate", Post(|visit, form, key| Box::pin(trust::rotate(visit, key, form)))),
    ("tokens", page!(|visit, _| tokens::page(visit).await?)),
    ("tokens/new", page!(|visit, _| tokens::dialog(visit, Fields::STORED))),
    ("tokens/new", Post(|visit, form, _| Box::pin(tokens::create(visit, form)))),
    ("tokens/*/revoke", page!(|visit, id| tokens::revoke_dialog(visit, id).await?)),
    ("tokens/*/revoke", Post(|visit, form, id| Box::pin(tokens::revoke(visit, id, form)))),
    ("machines", page!(|visit, _| machines::page(visit).await?)),
    ("machines/new", page!(|visit, _| machines::dialog(visit, Fields::STORED))),
    ("machines/new", Post(|visit, form, _| Box::pin(machines::add(visit, form)))),
    ("policies", page!(|visit, _| policies::page(visit).await?)),
    ("backups", page!(|visit, _| backups::page(visit).await?)),
    ("cluster/backup", Post(|visit, _, _| Box::pin(backups::download(visit)))),
    ("configuration", page!(|visit, _| configuration::page(visit).await?)),
    ("configuration/change", page!(|visit, _| configuration::change_dialog(visit, Fields::STORED).await?)),
    ("configuration/change", Post(|visit, form, _| Box::pin(configuration::change(visit, form)))),
    ("setting", page!(|visit, _| stored::dialog(visit, Fields::STORED).await?)),
    ("setting", Post(|visit, form, _| Box::pin(stored::save(visit, form)))),
    ("setting/remove", page!(|visit, _| stored::remove_dialog(visit, Fields::STORED).await?)),
    ("setting/remove", Post(|visit, form, _| Box::pin(stored::remove(visit, form)))),
];
