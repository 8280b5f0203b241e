//! Reads `container` and `services`. Rules: actions/languageservices
//! `workflow-parser/src/model/converter/container.ts`.

use super::fields::{Dynamic, Located, entries, get, keys, text, text_list};
use crate::diagnostic_list::Diagnostics;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Container {
    /// None if the file gives no image.
    pub image: Option<Located<Dynamic<String>>>,
    pub env: Option<Template>,
    /// Port mappings, such as `80` or `8080:80`.
    pub ports: Vec<Located<Dynamic<String>>>,
    /// Volume mounts, such as `name:/path`.
    pub volumes: Vec<Located<Dynamic<String>>>,
    /// Options for `docker create`.
    pub options: Option<Located<Dynamic<String>>>,
    /// The registry's `username` and `password`.
    pub credentials: Option<Template>,
    /// Services only. Replaces the image's entrypoint.
    pub entrypoint: Option<Located<Dynamic<String>>>,
    /// Services only. The arguments of the entrypoint.
    pub command: Option<Located<Dynamic<String>>>,
    /// The keys that the file sets for this container, with their positions.
    pub keys: Vec<Located<String>>,
    /// The container's complete definition, as written in the file.
    pub written: Template,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Service {
    /// The host name under which the job reaches the service.
    pub name: Located<String>,
    pub container: Container,
}

pub(crate) fn container(template: &Template, diags: &mut Diagnostics) -> Container {
    let is_map = matches!(template.content, Content::Map(_));
    let field = |key: &str| get(template, key).and_then(text);
    let list = |key: &str| get(template, key).map(text_list).unwrap_or_default();
    let image = if is_map { field("image") } else { text(template) };
    if image.is_none() && !template.is_dynamic() {
        diags.invalid(template.at, "Container image cannot be empty");
    }
    Container {
        image,
        env: get(template, "env").cloned(),
        ports: list("ports"),
        volumes: list("volumes"),
        options: field("options"),
        credentials: get(template, "credentials").cloned(),
        entrypoint: field("entrypoint"),
        command: field("command"),
        keys: keys(template),
        written: template.clone(),
    }
}

pub(crate) fn services(template: &Template, diags: &mut Diagnostics) -> Vec<Service> {
    entries(template)
        .map(|entry| Service { name: entry.name(), container: container(entry.value, diags) })
        .collect()
}
