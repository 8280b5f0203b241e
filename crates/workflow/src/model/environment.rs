//! Reads `environment` of a job.

use super::fields::{Dynamic, Located, boolean, get, text};
use crate::template::Template;

/// The environment that a job deploys to.
#[derive(Debug, Clone, PartialEq)]
pub struct Deployment {
    pub name: Located<Dynamic<String>>,
    /// The deployment's URL, which is shown to users.
    pub url: Option<Located<Dynamic<String>>>,
    /// The `deployment` key. False asks GitHub not to record a deployment.
    pub deployment: Option<Located<Dynamic<bool>>>,
}

pub(super) fn deployment(template: &Template) -> Option<Deployment> {
    if let Some(name) = text(template) {
        return Some(Deployment { name, url: None, deployment: None });
    }
    Some(Deployment {
        name: text(get(template, "name")?)?,
        url: get(template, "url").and_then(text),
        deployment: get(template, "deployment").and_then(boolean),
    })
}
