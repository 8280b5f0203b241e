//! Reads `environment` of a job.

use super::fields::{Dynamic, Located, boolean, get, required_text, text, whole};
use crate::template::{Content, Template};

/// The environment that a job deploys to.
#[derive(Debug, Clone, PartialEq)]
pub struct Deployment {
    pub name: Located<Dynamic<String>>,
    /// The deployment's URL, which is shown to users.
    pub url: Option<Located<Dynamic<String>>>,
    /// The `deployment` key. False keeps the job out of the history of deployments.
    pub deployment: Option<Located<Dynamic<bool>>>,
    /// The complete value, if expressions may compute its keys. The other fields then have only what the file
    /// writes out. A `url` that it writes out is left out here, because that is evaluated after the steps.
    pub whole: Option<Template>,
}

pub(crate) fn deployment(template: &Template) -> Option<Deployment> {
    if let Some(name) = text(template) {
        return Some(Deployment { name, url: None, deployment: None, whole: whole(template) });
    }
    let mut whole = whole(template);
    if let Some(Template { content: Content::Map(entries), .. }) = &mut whole {
        entries.retain(|(key, _)| key.text().as_deref() != Some("url"));
    }
    Some(Deployment {
        whole,
        name: required_text(template, "name")?,
        url: get(template, "url").and_then(text),
        deployment: get(template, "deployment").and_then(boolean),
    })
}
