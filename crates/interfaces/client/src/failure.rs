//! The errors of all commands, and the exit code for each error.

use std::path::PathBuf;

use common::error::Cause;
use domain::{AttemptId, JobId, RunId};

use super::reference::RunName;
use api_model::Code;

/// The exit code of temporary failures, where a retry can help.
pub const EXIT_UNAVAILABLE: u8 = 5;
/// The exit code when an action is not allowed, or the user declined it.
pub const EXIT_REFUSED: u8 = 4;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Problem(#[from] api_model::Problem),
    #[error("cannot reach {tried}; is a node running there? (--addr, TROUPE_ADDR)")]
    Unreachable { tried: String, tls_errors: Vec<rustls::Error> },
    #[error("invalid address {addr:?}: {source}; use HOST:PORT or a URL (--addr, TROUPE_ADDR)")]
    InvalidAddress { addr: String, source: Cause },
    #[error("{name} is running, but not with this data directory; check --config, or stop that node first")]
    NodeStillRunning { name: String },
    #[error("invalid name {found:?}")]
    InvalidName { found: String },
    #[error("invalid token: only visible ASCII characters are allowed (--token, TROUPE_TOKEN)")]
    InvalidToken,
    #[error("no token: set TROUPE_TOKEN, or give --token")]
    NoToken,
    #[error("cannot find a saved login for this cluster")]
    NoLogin,
    #[error("timed out waiting for the code to be confirmed")]
    LoginTimeout,
    #[error("cannot find a folder to remember the login in; set {}", crate::system::CONFIG_VARIABLES)]
    NoConfigFolder,
    #[error("cannot read {}: it is damaged; remove it, and run `troupe login` again", path.display())]
    DamagedLogins { path: PathBuf },
    /// A person was refused access to the cluster's service tokens.
    #[error("{0}")]
    NotOwnTokens(api_model::Problem),
    /// The cluster's notification rules were refused.
    #[error("{0}")]
    NotOwnRules(api_model::Problem),
    #[error("found no forge through which you can enable repositories")]
    NoForge,
    #[error("choose one of the connected forges with --connection: {names}")]
    SeveralForges { names: String },
    #[error("no answer from {addr}: {source}; the change may or may not have been made")]
    Unanswered { addr: String, source: Cause },
    #[error("{addr} did not answer as Troupe's API does: {source}")]
    BadAnswer { addr: String, source: Cause },
    #[error("the connection to {addr} broke: {source}")]
    ConnectionBroken { addr: String, source: Cause },
    #[error("lost the shell: {why}")]
    ShellCutOff { why: String },
    #[error("cannot create an HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    #[error("cannot read {}: {source}", path.display())]
    ReadInput { path: PathBuf, source: std::io::Error },
    #[error("cannot write in {}: {source}", path.display())]
    WriteFolder { path: PathBuf, source: std::io::Error },
    #[error("run {} has no job {}", job.run, job.index)]
    NoJob { job: JobId },
    #[error(
        "job {job} has no attempt: it is {state}{}",
        if *finished { "" } else { "; `troupe logs --follow` waits for one" }
    )]
    NoAttempt {
        job: JobId,
        state: String,
        /// True when the job has ended, so that no attempt will follow.
        finished: bool,
    },
    #[error("this needs one job; choose it with --job NAME, or as {run}.INDEX:{candidates}")]
    SeveralJobs { run: RunId, candidates: String },
    #[error("no run matches {name}")]
    UnknownRun { name: RunName },
    #[error("run {run} has no job {name:?}{candidates}")]
    UnknownJob { run: String, name: String, candidates: String },
    #[error("{name:?} matches several {kind}; use one of these:{candidates}")]
    Ambiguous { name: String, kind: &'static str, candidates: String },
    #[error(
        "cannot find the commit that is checked out: {0}\nuse a git checkout, or name a run from `troupe runs`"
    )]
    NoHeadCommit(#[from] super::git::Error),
    #[error("commit {commit} is not pushed: no remote branch has it; run `git push` first")]
    NotPushed { commit: String },
    #[error("no run for commit {commit} after {seconds} s{explanation}")]
    NotBuilt { commit: String, seconds: u64, explanation: String },
    #[error(
        "`troupe top` needs a terminal and prints no JSON; use `troupe nodes`, `troupe runs` or `troupe events`"
    )]
    NoTerminal,
    #[error("the id follows the command, as in `troupe delivery cancel ID`")]
    IdAndCommand,
    #[error("cannot use {} as certificate authority: {source} (--ca-cert, TROUPE_CA_CERT)", path.display())]
    CaCert { path: PathBuf, source: Cause },
    #[error("attempt {attempt} has no artifact {path:?}")]
    NoArtifact { attempt: AttemptId, path: String },
    #[error("refused to write the artifact {path:?}: {why}")]
    UnsafePath { path: String, why: &'static str },
    #[error("{} already exists; use --force to overwrite it", path.display())]
    FileExists { path: PathBuf },
    #[error("the artifact {path:?} differs from what the job kept: {what}; nothing was written")]
    CorruptArtifact { path: String, what: String },
    #[error(
        "refusing to shorten {name} from {old} to {own}, which would delete runs or logs at the first start; \
         set it to {old} in the configuration, and shorten it afterwards if you want to. Nothing was changed"
    )]
    ShorterRetention { name: &'static str, own: u64, old: u64 },
    #[error("{addr} sent an incomplete or invalid backup: {source}; nothing was kept")]
    BadBackup { addr: String, source: Cause },
    #[error(transparent)]
    Checkout(#[from] super::workflow_run::checkout::Error),
    #[error("{file}: no run, because {why}; use --event for another event, or --input to run it by hand")]
    NoRun { file: String, why: String },
    #[error("cannot create the run: {source}")]
    RunNotCreated { source: Cause },
    /// The run cannot be created because of a mistake in the options or the workflow file.
    #[error("cannot create the run: {why}")]
    WrongInput { why: String },
    #[error("name {what}, because {why}")]
    NoDefault { what: &'static str, why: String },
    #[error("{file} has no job {job:?}; it has: {jobs}")]
    NoSuchJob { file: String, job: String, jobs: String },
    #[error(
        "the secret {name} has no value: set the environment variable {name}, or use --secret {name}=VALUE"
    )]
    SecretWithoutValue { name: String },
    #[error("{what} needs Linux: this program is only the command line, and has no node in it")]
    NeedsLinux { what: &'static str },
    /// The code of a node has failed. This crate does not know its errors.
    #[error("{error}")]
    Node {
        #[source]
        error: Cause,
        exit_code: u8,
    },
    #[error(transparent)]
    Jq(#[from] super::jq::Error),
    #[error("interrupted before the run ended")]
    Interrupted,
    #[error("cannot write: {0}")]
    Output(#[from] std::io::Error),
}

impl Failure {
    /// Returns whether this machine has refused the certificate of a node.
    #[must_use]
    pub fn is_invalid_certificate(&self) -> bool {
        let Self::Unreachable { tls_errors, .. } = self else { return false };
        tls_errors.iter().any(|error| matches!(error, rustls::Error::InvalidCertificate(_)))
    }

    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Problem(problem) | Self::NotOwnTokens(problem) | Self::NotOwnRules(problem) => {
                problem.code.exit_code()
            }
            Self::Unreachable { .. }
            | Self::Unanswered { .. }
            | Self::BadAnswer { .. }
            | Self::ConnectionBroken { .. }
            | Self::ShellCutOff { .. }
            | Self::BadBackup { .. } => EXIT_UNAVAILABLE,
            Self::NeedsLinux { .. }
            | Self::InvalidAddress { .. }
            | Self::InvalidToken
            | Self::NoConfigFolder
            | Self::DamagedLogins { .. }
            | Self::SeveralForges { .. }
            | Self::InvalidName { .. }
            | Self::ReadInput { .. }
            | Self::WriteFolder { .. }
            | Self::SeveralJobs { .. }
            | Self::Ambiguous { .. }
            | Self::NoHeadCommit(_)
            | Self::NoTerminal
            | Self::Jq(_)
            | Self::IdAndCommand
            | Self::CaCert { .. }
            | Self::Checkout(_)
            | Self::NoSuchJob { .. }
            | Self::WrongInput { .. }
            | Self::NoDefault { .. }
            | Self::SecretWithoutValue { .. } => 2,
            Self::NodeStillRunning { .. } => EXIT_REFUSED,
            Self::Node { exit_code, .. } => *exit_code,
            Self::Interrupted => 1,
            Self::NoRun { .. }
            | Self::UnknownRun { .. }
            | Self::UnknownJob { .. }
            | Self::NotPushed { .. }
            | Self::NotBuilt { .. }
            | Self::NoLogin
            | Self::NoForge
            | Self::NoJob { .. }
            | Self::NoAttempt { .. }
            | Self::NoArtifact { .. } => 3,
            Self::FileExists { .. } | Self::ShorterRetention { .. } | Self::NoToken | Self::LoginTimeout => {
                EXIT_REFUSED
            }
            Self::RunNotCreated { .. }
            | Self::Output(_)
            | Self::Http(_)
            | Self::UnsafePath { .. }
            | Self::CorruptArtifact { .. } => 6,
        }
    }

    /// True when the same request may succeed later or at another node.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.exit_code() == EXIT_UNAVAILABLE
    }

    /// Returns true if the node that holds a job's output is unreachable, or the connection broke.
    #[must_use]
    pub fn is_output_unreachable(&self) -> bool {
        match self {
            Self::Problem(problem) => problem.code == Code::OutputUnavailable,
            other => matches!(other, Self::ConnectionBroken { .. }),
        }
    }

    /// Returns true if the API responded with "not found".
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.has_code(Code::NotFound)
    }

    /// Returns true if the API responded with this error.
    #[must_use]
    pub fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Problem(problem) if problem.code == code)
    }

    /// Turns a closed pipe into success. That suits a stream, unless its end decides the exit code.
    pub fn ignore_closed_pipe<T: Default>(self) -> Result<T, Self> {
        if self.is_closed_pipe() { Ok(T::default()) } else { Err(self) }
    }

    /// Returns true if the process reading our output, such as `head`, has closed the pipe.
    #[must_use]
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == std::io::ErrorKind::BrokenPipe)
    }
}
