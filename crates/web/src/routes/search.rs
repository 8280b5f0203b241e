//! The routes that list and search runs.

use super::Handler::{self, Get};
use super::{Access, RouteGroup};
use crate::runs;

pub(super) const ROUTES: &[RouteGroup] = &[(Access::Repo, REPO_ROUTES)];

const REPO_ROUTES: &[(&str, Handler)] = &[("runs", page!(|visit, _| runs::page(visit).await?))];
