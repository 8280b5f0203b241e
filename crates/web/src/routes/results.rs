//! The routes of a run and its results: logs, tests and artifacts.

use super::Handler::{self, Get};
use super::{Access, RouteGroup};
use crate::visit::parse;
use crate::{log, run};

pub(super) const ROUTES: &[RouteGroup] = &[(Access::Repo, REPO_ROUTES)];

const REPO_ROUTES: &[(&str, Handler)] = &[
    ("runs/*", page!(|visit, key| run::page(visit, parse("run", key)?).await?)),
    ("jobs/*", page!(|visit, id| log::page(visit, parse("job", id)?).await?)),
    ("attempts/**", Get(|visit, _| Box::pin(visit.download()))),
    ("latest/**", Get(|visit, _| Box::pin(visit.download()))),
];
