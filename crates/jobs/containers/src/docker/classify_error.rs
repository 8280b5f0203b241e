//! Classifies an engine error as the job's fault, this machine's fault, or temporary.
//!
//! The HTTP status is not enough: one engine version answers 400 where another answers 500, and a registry
//! outage is also a 500. So known error texts decide. An unknown error counts as temporary and is retried,
//! eventually on another node. Pure, apart from using bollard's error type.

use bollard::errors::Error as Bollard;

use super::super::Error;

/// Podman's error text for an invalid image name.
pub(super) const INVALID_NAME: &str = "normalizing image";

/// Errors that only the job's image or its resources can cause.
const JOB_ERRORS: [&str; 11] = [
    INVALID_NAME,
    "but is not a directory",
    "unable to set memory limit",
    "unable to find user",
    "unable to find group",
    "at \"/workspace\": ",
    "executable file not found",
    "exec format error",
    "invalid argument",
    "init was OOM-killed",
    "memory limit too low",
];

/// Errors caused by something that this machine lacks. The job may succeed on another node.
const MACHINE_ERRORS: [&str; 9] = [
    "address pools",
    "no available IPv4 addresses",
    "non-overlapping IPv4 address pool",
    "no space left on device",
    "too many open files",
    "resource temporarily unavailable",
    // The first process of every container is the node's own init.
    "exec: \"/troupe-init\"",
    "mount source path",
    // The machine cannot grant a capability that is configured for a job's own engine.
    "unable to apply caps",
];

/// Errors about a device that the node offers but the engine cannot provide. They fail the job, because
/// blaming the machine would also keep jobs without devices off this node.
const DEVICE_ERRORS: [&str; 5] = [
    "stat /dev/",
    "could not select device driver",
    "error gathering device information",
    "CDI device injection failed",
    "nvidia-container-cli",
];

/// Errors from an engine that is shutting down, whatever it was doing.
const SHUTDOWN_ERRORS: [&str; 3] = ["context canceled", "unexpected EOF", "transport is closing"];

/// Temporary errors of a registry: a rate limit, a timeout, an internal error.
const TEMPORARY_ERRORS: [&str; 12] = [
    "toomanyrequests",
    "too many requests",
    "429 Too Many Requests",
    "unexpected HTTP status: 5",
    "unexpected status code 5",
    "invalid status code from registry 5",
    "500 Internal Server Error",
    "502 Bad Gateway",
    "503 Service Unavailable",
    "504 Gateway Time",
    "timeout",
    "connection reset by peer",
];

/// Whether a pull that failed with this text may succeed a little later.
pub(super) fn is_temporary(error_text: &str) -> bool {
    contains_any(&TEMPORARY_ERRORS, error_text)
}

/// How the engines report that a registry refuses a client or lacks an image, in lower case.
const REFUSALS: [&str; 19] = [
    "unauthorized",
    "not authorized",
    "denied",
    "authentication required",
    "authorization failed",
    "no basic auth credentials",
    "invalid username/password",
    "403 forbidden",
    "403 (forbidden)",
    "not found",
    "manifest unknown",
    "name unknown",
    "was deleted",
    "no matching manifest",
    "no image found in",
    // The body of a status from 400 to 409 may have any form.
    "error parsing http 40",
    "statuscode: 40",
    "unexpected http status: 40",
    "invalid status code from registry 40",
];

/// Errors on the way to a registry, in lower case. A firewall, a proxy or the image's name can add the words of a refusal.
const CONNECTION_ERRORS: [&str; 3] = ["dial tcp", "proxyconnect", "proxy authentication required"];

/// Whether this pull error is anything but a registry's refusal. Outages have too many texts to list.
pub(super) fn is_outage(error_text: &str) -> bool {
    let text = error_text.to_lowercase();
    contains_any(&CONNECTION_ERRORS, &text) || !contains_any(&REFUSALS, &text)
}

/// The HTTP status of the engine's answer. None when there was no answer.
pub(super) fn status(error: &Bollard) -> Option<u16> {
    match error {
        Bollard::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

/// Whether something cannot be removed because it is in use. Engines differ in the status they return.
pub(super) fn is_in_use(error: &Bollard) -> bool {
    matches!(status(error), Some(403 | 409)) || error_text(error).contains("is being used")
}

/// Whether a container has not started because the engine may not raise a resource limit.
pub(super) fn is_about_rlimit(error: &Error) -> bool {
    match error {
        Error::Refused { why, .. } => why.contains("rlimit"),
        Error::Machine { why, .. } | Error::Unreachable(why) => why.to_string().contains("rlimit"),
        _ => false,
    }
}

/// The engine's own error text.
pub(super) fn error_text(error: &Bollard) -> String {
    match error {
        Bollard::DockerResponseServerError { message, .. } => message.clone(),
        Bollard::DockerStreamError { error } => error.clone(),
        other => other.to_string(),
    }
}

/// Trims a container's output to a length that fits into an error message.
pub(super) fn excerpt(output: &str) -> String {
    output.trim().chars().take(1000).collect()
}

fn contains_any(known: &[&str], error_text: &str) -> bool {
    known.iter().any(|known| error_text.contains(known))
}

/// Converts the error of a request that the job cannot have caused to fail.
pub(super) fn request_error(action: &'static str, error: &Bollard) -> Error {
    match status(error) {
        Some(code) => {
            Error::Unreachable(format!("cannot {action} (status {code}): {}", error_text(error)).into())
        }
        None => Error::Unreachable(format!("cannot {action}: {}", error_text(error)).into()),
    }
}

/// Classifies an error from creating or starting a container.
pub(super) fn start_error(action: &'static str, error: &Bollard) -> Error {
    let status = status(error);
    let why = error_text(error);
    match status {
        None => request_error(action, error),
        Some(_) if contains_any(&MACHINE_ERRORS, &why) => Error::Machine { action, why: why.into() },
        Some(_) if contains_any(&DEVICE_ERRORS, &why) => Error::Refused {
            action: "give the job its devices",
            why: format!("{why}; check node.devices and the drivers on this node"),
        },
        Some(404) if why.to_lowercase().contains("no such image") => Error::ImageGone(why),
        Some(404 | 409) => request_error(action, error),
        Some(500..) if !contains_any(&JOB_ERRORS, &why) => request_error(action, error),
        Some(_) => Error::Refused { action, why },
    }
}

/// Classifies a pull error. Blames the registry unless the engine itself failed.
pub(super) fn pull_error(image: &str, error: &Bollard) -> Error {
    stream_error("pull an image", error, |why| Error::ImageMissing { image: image.to_owned(), why })
}

/// Classifies a build error. Blames the Dockerfile unless the engine itself failed.
pub(super) fn build_error(error: &Bollard) -> Error {
    let action = "build an image";
    stream_error(action, error, |why| Error::Refused { action, why })
}

/// Classifies an error from a streaming request. The engine also answers 500 when a registry or a Dockerfile
/// is at fault. `others` builds the error for those cases.
fn stream_error(action: &'static str, error: &Bollard, others: impl FnOnce(String) -> Error) -> Error {
    let why = error_text(error);
    let output =
        matches!(error, Bollard::DockerResponseServerError { .. } | Bollard::DockerStreamError { .. });
    match output {
        true if contains_any(&MACHINE_ERRORS, &why) => Error::Machine { action, why: why.into() },
        true if !contains_any(&SHUTDOWN_ERRORS, &why) => others(why),
        _ => request_error(action, error),
    }
}

/// Ignores errors that say the container is already in the wanted state or has ended.
pub(super) fn ignore_already_done(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    // Match the text, because some engine versions have no distinct status for these cases.
    let is_already_done = |e: &Bollard| {
        ["is not paused", "is already paused", "is not running"]
            .iter()
            .any(|text| error_text(e).contains(text))
    };
    match done {
        Err(e) if !matches!(status(&e), Some(404 | 409)) && !is_already_done(&e) => {
            Err(request_error(action, &e))
        }
        _ => Ok(()),
    }
}

pub(super) fn ignore_missing(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    match done {
        Err(e) if status(&e) != Some(404) => Err(request_error(action, &e)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status_code: u16, message: &str) -> Bollard {
        Bollard::DockerResponseServerError { status_code, message: message.to_owned() }
    }

    #[test]
    fn start_errors_are_classified_by_their_text() {
        let oci = "failed to create shim task: OCI runtime create failed: runc create failed: ";
        let of = |status, error_text: &str| start_error("start", &answer(status, error_text));
        for (status, error_text) in [
            (500, "unable to find user ghost: no matching entries in passwd file"),
            (400, "unable to find user ghost: no matching entries in passwd file"),
            (400, "Minimum memory limit allowed is 6MB"),
            (400, "invalid reference format: repository name must be lowercase"),
            (500, &format!("{oci}container init was OOM-killed (memory limit too low?)")),
            (400, &format!("{oci}error mounting \"/a\" to rootfs at \"/workspace\": not a directory")),
        ] {
            assert!(matches!(of(status, error_text), Error::Refused { .. }), "{error_text}");
        }
        for (status, error_text) in [
            (404, "could not find an available, non-overlapping IPv4 address pool among the defaults"),
            (400, "all predefined address pools have been fully subnetted"),
            (500, "write /var/lib/docker/tmp: no space left on device"),
            (400, &format!("{oci}exec: \"/troupe-init\": stat /troupe-init: no such file or directory")),
        ] {
            assert!(matches!(of(status, error_text), Error::Machine { .. }), "{error_text}");
        }
        assert!(matches!(of(404, "No such image: x:1"), Error::ImageGone(_)));
        for (status, error_text) in [
            (500, "dial unix:///run/containerd/containerd.sock: timeout"),
            (503, ""),
            (404, "network troupe-1-slot-0 not found"),
        ] {
            assert!(matches!(of(status, error_text), Error::Unreachable(_)), "{error_text}");
        }
        assert!(matches!(start_error("start", &Bollard::RequestTimeoutError), Error::Unreachable(_)));
    }

    #[test]
    fn only_a_refusal_of_the_registry_is_no_outage() {
        for error_text in [
            "request canceled (Client.Timeout exceeded while awaiting headers)",
            "pinging container registry r: invalid status code from registry 503 (Service Unavailable)",
            "unexpected status from HEAD request to https://r/v2/x/manifests/1: 503 Service Temporarily Unavailable",
            "Get \"https://r/v2/\": Proxy Authentication Required",
            "Get \"https://r/v2/\": Forbidden",
            "Get \"https://r/v2/\": dial tcp 192.0.2.1:443: connect: permission denied",
        ] {
            assert!(is_outage(error_text), "{error_text}");
        }
        for error_text in [
            "manifest for timeout:1 not found: manifest unknown",
            "failed to resolve reference \"r/x:1\": r/x:1: not found",
            "unexpected status from HEAD request to https://r/v2/x/manifests/1: 403 Forbidden",
            "error from registry: authentication required",
            "Head \"https://r/v2/x/manifests/1\": no basic auth credentials",
            "reading manifest 1 in r/x: requested access to the resource is denied",
            "reading manifest 1 in r/x: StatusCode: 404, \"\"",
        ] {
            assert!(!is_outage(error_text), "{error_text}");
        }
    }

    #[test]
    fn pull_errors_are_blamed_on_registry_or_engine() {
        let of = |error| pull_error("x:1", &error);
        let stream = |error: &str| Bollard::DockerStreamError { error: error.to_owned() };
        let refused = answer(500, "Get \"http://127.0.0.1:9/v2/\": dial tcp: connect: connection refused");
        assert!(matches!(of(refused), Error::ImageMissing { .. }));
        assert!(matches!(of(stream("toomanyrequests: slow down")), Error::ImageMissing { .. }));
        assert!(matches!(of(stream("write /x: no space left on device")), Error::Machine { .. }));
        for error_text in [
            "toomanyrequests: You have reached your pull rate limit",
            "received unexpected HTTP status: 503 Service Unavailable",
            "Get \"https://r/v2/\": net/http: TLS handshake timeout",
        ] {
            assert!(is_temporary(error_text), "{error_text}");
        }
        assert!(!is_temporary("manifest for x:1 not found") && !is_temporary("connect: connection refused"));
        assert!(matches!(of(stream("context canceled")), Error::Unreachable(_)));
        let cut = Bollard::IOError { err: std::io::ErrorKind::UnexpectedEof.into() };
        assert!(matches!(of(cut), Error::Unreachable(_)));
    }
}
