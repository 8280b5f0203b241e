//! Finds the engine's address, also in the contexts of the `docker` command.

use std::path::{Path, PathBuf};
use std::{env, fs};

use job_protocol::docker_wire::DEFAULT_SOCKET;
use rustix::fs::{Access, access};
use serde_json::Value;
use sha2::{Digest, Sha256};

/// Returns a URL such as `unix:///run/docker.sock`.
///
/// The default socket comes before a context, unlike in the `docker` command. Otherwise `docker context use` would
/// move a restarted node away from its containers.
pub(super) fn find() -> String {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let from_context = || {
        access(DEFAULT_SOCKET, Access::WRITE_OK).err()?;
        let in_home = || Some(env::home_dir()?.join(".docker"));
        read_context(
            &variable("DOCKER_CONFIG").map(PathBuf::from).or_else(in_home)?,
            variable("DOCKER_CONTEXT"),
        )
    };
    variable("DOCKER_HOST").or_else(from_context).unwrap_or_else(|| format!("unix://{DEFAULT_SOCKET}"))
}

/// Returns the socket of the named context, or else of the current one. Engines on other machines cannot run jobs.
fn read_context(directory: &Path, name: Option<String>) -> Option<String> {
    let read = |file: &str, pointer| {
        let content: Value = serde_json::from_slice(&fs::read(directory.join(file)).ok()?).ok()?;
        content.pointer(pointer)?.as_str().map(str::to_owned)
    };
    let name = name.or_else(|| read("config.json", "/currentContext"))?;
    let file = format!("contexts/meta/{}/meta.json", hex::encode(Sha256::digest(name)));
    read(&file, "/Endpoints/docker/Host").filter(|host| host.starts_with("unix://"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_is_read_as_the_docker_command_writes_it() {
        let directory = tempfile::tempdir().unwrap();
        let find = |name: Option<&str>| read_context(directory.path(), name.map(str::to_owned));
        assert_eq!(find(None), None);
        for words in [
            "create one --docker host=unix:///nowhere/one",
            "create two --docker host=unix:///nowhere/two",
            "create far --docker host=tcp://127.0.0.1:1",
            "use one",
        ] {
            let mut docker = std::process::Command::new("docker");
            docker.env("DOCKER_CONFIG", directory.path()).arg("context").args(words.split(' '));
            assert!(docker.output().unwrap().status.success(), "{words}");
        }
        assert_eq!(find(None).as_deref(), Some("unix:///nowhere/one"));
        assert_eq!(find(Some("two")).as_deref(), Some("unix:///nowhere/two"));
        assert_eq!([find(Some("far")), find(Some("default"))], [None, None]);
    }
}
