//! The routes of a run and its results: logs, tests and artifacts.

use warp::http::Method;

use super::Handler::{self, Get, Public};
use super::{Access, RouteGroup};
use crate::visit::parse;
use crate::{artifact, log, run, test_history};

pub(super) const ROUTES: &[RouteGroup] = &[(Access::Repo, REPO_ROUTES)];

const REPO_ROUTES: &[(&str, Handler)] = &[
    ("runs/*", page!(|visit, key| run::page(visit, parse("run", key)?).await?)),
    ("jobs/*", page!(|visit, id| log::page(visit, parse("job", id)?).await?)),
    ("test/**", page!(|visit, name| test_history::page(visit, &parse("repository", name)?).await?)),
    ("artifacts/**", Get(|visit, rest| Box::pin(artifact::open(visit, rest)))),
    (
        "view/**",
        Public(Method::GET, |api, request, rest| Box::pin(artifact::sandbox::serve(api, request, rest))),
    ),
    ("attempts/**", Get(|visit, _| Box::pin(visit.download()))),
    ("latest/**", Get(|visit, _| Box::pin(visit.download()))),
];
