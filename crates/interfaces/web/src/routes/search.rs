//! The routes that list and search runs.

use super::Handler::{self, Get, Post};
use super::{Access, RouteGroup};
use crate::runs::{self, log_search};

pub(super) const ROUTES: &[RouteGroup] = &[(Access::Repo, REPO_ROUTES), (Access::Session, SESSION_ROUTES)];

const REPO_ROUTES: &[(&str, Handler)] = &[("runs", Get(|visit, _| Box::pin(runs::page(visit))))];

const SESSION_ROUTES: &[(&str, Handler)] = &[
    ("log-search", page!(|visit, _| log_search::page(visit).await?)),
    ("log-search", Post(|visit, form, _| Box::pin(log_search::submit(visit, form)))),
];
