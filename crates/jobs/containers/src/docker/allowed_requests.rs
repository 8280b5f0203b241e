//! Decides which requests of a job's Docker clients may reach the node's own engine. Pure.
//!
//! No request passes as it came. Its path, query and body are written anew from the parts that are allowed.

use job_protocol::docker_wire::copy::{AS_SERVICE_USER, KEEP_KINDS};
use job_protocol::docker_wire::{SERVICE_EXEC_PREFIX, START_PATH};
use serde_json::{Map, Value};

use super::body::{INIT, PERMIT};
use super::service_view::{ListQuery, is_on};
use crate::job_client::JobService;

/// What a job may do with a service: the method, the last part of the path, and the parameters of the query.
///
/// `archive` is left out, because the node's engine would work as root among files that the job controls.
const SERVICE_REQUESTS: [(&str, &str, &[&str]); 13] = [
    ("GET", "json", &[]),
    ("GET", "logs", &["follow", "stdout", "stderr", "since", "until", "timestamps", "tail"]),
    // Without `ps_args`, which the engine passes to a program on the node.
    ("GET", "top", &[]),
    ("GET", "stats", &["stream", "one-shot"]),
    ("POST", "exec", &[]),
    ("POST", "start", &[]),
    ("POST", "stop", &["t", "signal"]),
    ("POST", "restart", &["t", "signal"]),
    ("POST", "kill", &["signal"]),
    ("POST", "pause", &[]),
    ("POST", "unpause", &[]),
    ("POST", "wait", &["condition"]),
    ("DELETE", "", &["force"]),
];
const EXEC_REQUESTS: [(&str, &str, &[&str]); 3] =
    [("GET", "json", &[]), ("POST", "start", &[]), ("POST", "resize", &["h", "w"])];
/// The fields for creating and starting an `exec`. `Privileged` is not among them.
const EXEC_FIELDS: [&str; 11] = [
    "AttachStderr",
    "AttachStdin",
    "AttachStdout",
    "Cmd",
    "ConsoleSize",
    "Detach",
    "DetachKeys",
    "Env",
    "Tty",
    "User",
    "WorkingDir",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Allowed {
    StartEngine,
    List(ListQuery),
    Inspect {
        target: String,
    },
    /// The init in the service does this, not the engine. The path is absolute.
    Copy {
        id: String,
        path: String,
        flags: Vec<&'static str>,
    },
    /// The caller must pass the description of the service with this id to [`check_start`].
    Start {
        id: String,
        target: String,
    },
    /// The body has fields for [`exec_body`].
    CreateExec {
        target: String,
    },
    Service {
        target: String,
    },
    /// The caller must check that the `exec` with this id is one of a service.
    Exec {
        id: String,
        target: String,
        has_body: bool,
    },
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("this job has no such service")]
    NoService,
    #[error(
        "services run on the node's engine, which allows only inspect, port, logs, exec, cp, top, stats, start, \
         stop, restart, pause, unpause, kill, wait and rm"
    )]
    Operation,
    #[error("cannot copy files of a service that is stopped or paused; copy them while it runs")]
    NotRunning,
    #[error("the request names no path")]
    NoPath,
    #[error(
        "cannot start a service again that mounts a folder of the workspace, because a step may have replaced \
         that folder; start it with `docker run` instead"
    )]
    WorkspaceFolder,
    #[error("services run on the node's engine, which allows no `exec --privileged`")]
    Privileged,
    #[error("the request's body is not a JSON object")]
    Body,
}

pub(super) fn check(
    method: &str,
    path: &str,
    query: &str,
    services: &[JobService],
) -> Result<Allowed, Refusal> {
    // The version is dropped: it is that of the job's engine, which may be newer than the node's.
    let is_version = |part: &&str| part.strip_prefix('v').is_some_and(|rest| rest.parse::<f32>().is_ok());
    let parts = Vec::from_iter(path.split('/').filter(|part| !part.is_empty()).skip_while(is_version));
    let query_for = |allowed: &[(&str, &str, &[&str])], action: &str| {
        let found = allowed.iter().find(|(verb, last, _)| *verb == method && *last == action);
        found.map(|(_, _, names)| keep_parameters(query, names)).ok_or(Refusal::Operation)
    };
    let id_of = |name| {
        let found = services.iter().find(|one| one.container.is_called(name));
        found.map(|one| one.container.id.clone()).ok_or(Refusal::NoService)
    };
    match parts[..] {
        _ if method == "POST" && path == START_PATH => Ok(Allowed::StartEngine),
        ["containers", "json"] if method == "GET" => Ok(Allowed::List(ListQuery::parse(query))),
        ["containers", name, "archive"] if matches!(method, "GET" | "HEAD" | "PUT") => {
            check_copy(id_of(name)?, query)
        }
        ["containers", name] | ["containers", name, _] => {
            let id = id_of(name)?;
            let action = parts.get(2).copied().unwrap_or_default();
            let path = format!("/containers/{id}/{action}");
            let target = format!("{}?{}", path.trim_end_matches('/'), query_for(&SERVICE_REQUESTS, action)?);
            Ok(match action {
                "start" | "restart" => Allowed::Start { id, target },
                "json" => Allowed::Inspect { target },
                "exec" => Allowed::CreateExec { target },
                _ => Allowed::Service { target },
            })
        }
        ["exec", name, action] => {
            let is_id = |id: &&str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            let id = name.strip_prefix(SERVICE_EXEC_PREFIX).filter(is_id).ok_or(Refusal::NoService)?;
            let target = format!("/exec/{id}/{action}?{}", query_for(&EXEC_REQUESTS, action)?);
            Ok(Allowed::Exec { id: id.to_owned(), target, has_body: action == "start" })
        }
        _ => Err(Refusal::Operation),
    }
}

fn check_copy(id: String, query: &str) -> Result<Allowed, Refusal> {
    let parameter = |wanted: &str| {
        form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted).map(|(_, value)| value)
    };
    let path = parameter("path").filter(|path| !path.is_empty()).ok_or(Refusal::NoPath)?;
    let mut flags = vec![AS_SERVICE_USER, KEEP_KINDS];
    flags.retain(|flag| parameter(flag).is_some_and(|value| is_on(&value)));
    Ok(Allowed::Copy { id, path: format!("/{}", path.trim_start_matches('/')), flags })
}

/// Refuses to start a service that binds more of the node than every service does. At each start, the engine follows
/// the links in a mount's source, and a step can put one in place of a folder of the workspace.
pub(super) fn check_start(description: &Value) -> Result<(), Refusal> {
    let is_fixed = |mount: &Value| {
        matches!(mount["Type"].as_str(), Some("volume" | "tmpfs"))
            || matches!(mount["Destination"].as_str(), Some(INIT | PERMIT))
    };
    let is_safe = description["Mounts"].as_array().is_some_and(|mounts| mounts.iter().all(is_fixed));
    if is_safe { Ok(()) } else { Err(Refusal::WorkspaceFolder) }
}

fn keep_parameters(query: &str, names: &[&str]) -> String {
    let kept = form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| names.contains(&&**name));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish()
}

/// Returns the allowed fields of a request that creates or starts an `exec`.
pub(super) fn exec_body(body: &[u8]) -> Result<String, Refusal> {
    let mut fields: Map<String, Value> = serde_json::from_slice(body).map_err(|_| Refusal::Body)?;
    if fields.get("Privileged") == Some(&Value::Bool(true)) {
        return Err(Refusal::Privileged);
    }
    fields.retain(|name, _| EXEC_FIELDS.contains(&name.as_str()));
    Ok(Value::Object(fields).to_string())
}

#[cfg(test)]
mod tests {
    use job_protocol::docker_wire::Service;
    use serde_json::json;

    use super::*;

    fn checked(request: &str) -> Result<Allowed, Refusal> {
        let container = Service { id: "0123456789abcdef".to_owned(), names: vec!["db".to_owned()] };
        let services = [JobService { container, ports: Vec::new() }];
        let (method, target) = request.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        check(method, path, query, &services)
    }

    #[test]
    fn request_is_written_anew_for_the_id_of_the_service() {
        for (request, target) in [
            (
                "GET /v1.45/containers/db/logs?stdout=1&details=1",
                "/containers/0123456789abcdef/logs?stdout=1",
            ),
            ("GET /containers/0123456789ab/top?ps_args=-e", "/containers/0123456789abcdef/top?"),
            ("DELETE /containers/db?force=1&link=1", "/containers/0123456789abcdef?force=1"),
        ] {
            assert_eq!(checked(request), Ok(Allowed::Service { target: target.to_owned() }));
        }
    }

    #[test]
    fn other_containers_and_operations_are_refused() {
        for request in [
            "GET /containers/other/json",
            "POST /containers/create",
            "GET /containers/other/archive?path=/",
            "GET /exec/ab/json",
            "GET /exec/service-../json",
        ] {
            assert_eq!(checked(request), Err(Refusal::NoService), "{request}");
        }
        for request in [
            "POST /containers/db/update",
            "POST /containers/db/rename?name=a",
            "GET /containers/db/../other/json",
            "GET /containers/db/%2e%2e",
            "GET /images/json",
            "POST /exec/service-ab/stop",
        ] {
            assert_eq!(checked(request), Err(Refusal::Operation), "{request}");
        }
    }

    #[test]
    fn files_are_not_copied_by_the_engine_of_the_node() {
        for method in ["GET", "HEAD", "PUT"] {
            let request = format!(
                "{method} /containers/db/archive?path=a%20b/.&copyUIDGID=1&noOverwriteDirNonDir=False"
            );
            let id = "0123456789abcdef".to_owned();
            assert_eq!(
                checked(&request),
                Ok(Allowed::Copy { id, path: "/a b/.".to_owned(), flags: vec![AS_SERVICE_USER] })
            );
        }
    }

    #[test]
    fn service_with_a_folder_of_the_workspace_does_not_start_again() {
        for action in ["start", "restart"] {
            let id = "0123456789abcdef".to_owned();
            let target = format!("/containers/{id}/{action}?");
            let request = format!("POST /v1.23/containers/db/{action}?checkpoint-dir=/");
            assert_eq!(checked(&request), Ok(Allowed::Start { id, target }));
        }
        let with_mount = |kind: &str| {
            let init = json!({ "Type": "bind", "Destination": INIT });
            check_start(&json!({ "Mounts": [init, { "Type": kind, "Destination": "/data" }] }))
        };
        assert_eq!(with_mount("volume"), Ok(()));
        assert_eq!(with_mount("bind"), Err(Refusal::WorkspaceFolder));
        assert_eq!(check_start(&json!({})), Err(Refusal::WorkspaceFolder));
    }

    #[test]
    fn exec_is_never_privileged() {
        assert_eq!(exec_body(br#"{"Cmd":["a"],"Privileged":true}"#), Err(Refusal::Privileged));
        // The engine ignores the case of names.
        assert_eq!(exec_body(br#"{"Cmd":["a"],"privileged":true}"#).as_deref(), Ok(r#"{"Cmd":["a"]}"#));
        assert_eq!(exec_body(b"[]"), Err(Refusal::Body));
    }
}
