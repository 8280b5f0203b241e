//! Declares the operations for shells.

use crate::declaration::{Media, Raw, operation, schema};
use crate::dto::{NewShell, ReleaseReply, ShellEventView, ShellInput, ShellInputReply};

operation! {
    /// Open a shell in a running job
    ///
    /// Runs a program in the job's container, with the directory and variables of the step that runs, or of the one
    /// that failed if the job is kept. Closing the connection hangs the program up. A job for an environment, or with
    /// a secret that only some runs get, needs the right `admin` for its repository. The shell is written to the
    /// audit log first. From then on the job saves no caches or snapshots.
    OpenShell: POST "/v1/jobs/{job}/shells" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    body: NewShell,
    answer: Raw as [Media::Events(schema::<ShellEventView>)] { 200 => "The program has started. Its events follow." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Send input to a shell
    ///
    /// Any node takes it, but only with the token that opened the shell. Send one request at a time.
    WriteToShell: POST "/v1/jobs/{job}/shells/{shell}/input" { job: String, shell: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    body: ShellInput,
    answer: ShellInputReply { 200 => "The job's node has answered." },
    errors: [NotFound],
}

operation! {
    /// Release a kept job
    ///
    /// Its shells end, and it finishes with the outcome of its steps.
    ReleaseJob: POST "/v1/jobs/{job}/release" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    answer: ReleaseReply { 202 => "The request was committed by a quorum." },
    errors: [NotFound, Conflict],
}
