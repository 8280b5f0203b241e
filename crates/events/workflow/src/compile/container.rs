//! Converts `container` and `services` to their `domain` types.

use super::text::{checked_source_text, env, optional_source_text, variables};
use crate::diagnostic_list::Diagnostics;
use crate::model::{self, Service};

/// The volume with which a job's container asks for Docker. It gets the job's own engine, never the node's.
pub const DOCKER_SOCKET_VOLUME: &str = "/var/run/docker.sock:/var/run/docker.sock";

pub(crate) fn compile_container(
    found: &model::Container,
    key_path: &str,
    diags: &mut Diagnostics,
) -> domain::Container {
    for volume in &found.volumes {
        if let model::Dynamic::Literal(text) = &volume.value
            && text.starts_with(['/', '.', '~'])
            && text.contains(':')
            && !(key_path == "container" && text == DOCKER_SOCKET_VOLUME)
        {
            let shown = crate::diagnostic::excerpt(text);
            diags.fails_job(
                volume.at,
                format!("volumes are by name, as name:/path; {shown:?} is a folder of the machine"),
            );
        }
    }
    let list =
        |items: &[model::Located<model::Dynamic<String>>]| items.iter().map(super::source_text).collect();
    let credentials = variables(found.credentials.as_ref());
    let credential = |name: &str| {
        let found = credentials.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.clone()).unwrap_or_default()
    };
    domain::Container {
        image: found
            .image
            .as_ref()
            .map(|image| checked_source_text(image, "image", diags))
            .unwrap_or_default(),
        env: env(found.env.as_ref(), &format!("{key_path}.env"), diags),
        ports: list(&found.ports),
        volumes: list(&found.volumes),
        options: optional_source_text(found.options.as_ref()),
        credentials: (credential("username"), credential("password")),
        entrypoint: optional_source_text(found.entrypoint.as_ref()),
        command: optional_source_text(found.command.as_ref()),
    }
}

pub(crate) fn compile_services(found: &[Service], diags: &mut Diagnostics) -> Vec<domain::Service> {
    let service = |one: &Service| {
        let name = one.name.value.clone();
        let fine = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        if name.is_empty() || name.len() > 63 || !name.bytes().all(fine) {
            let shown = crate::diagnostic::excerpt(&name);
            diags.unsupported(
                one.name.at,
                format!("invalid service name {shown:?}, expected 1 to 63 letters, digits, -, _ or ."),
            );
        }
        domain::Service {
            container: compile_container(&one.container, &format!("services.{name}"), diags),
            name,
        }
    };
    found.iter().map(service).collect()
}
