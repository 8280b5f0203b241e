//! Why a command fails, and the exit code for it (docs/cli.md).
//!
//! Must not depend on which command failed.

use std::path::PathBuf;

use domain::{AttemptId, JobId, RunId};
use raft_store::JoinError as Asked;
use raft_store::recovery::RecoverError;

use super::join::Error as JoinError;
use super::reference::RunName;
use super::run::machine::Error as Local;
use crate::api::Code;
use crate::server::Error as ServerError;

/// The exit code of failures that may pass: trying again can help.
pub(super) const UNAVAILABLE: u8 = 5;
/// The exit code of what is not allowed, or what the user declined.
pub(super) const REFUSED: u8 = 4;
/// The exit code of a node that was removed: starting it again does not help.
const REMOVED: u8 = 7;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Problem(#[from] crate::api::Problem),
    #[error("cannot reach {tried}; is a node running there? (--addr, TROUPE_ADDR)")]
    Unreachable { tried: String },
    #[error("invalid address {addr:?}: {why}; use http://HOST:PORT (--addr, TROUPE_ADDR)")]
    Address { addr: String, why: String },
    #[error("{name} is running, but not with this data directory; check --config, or stop that node first")]
    StillRuns { name: String },
    #[error("invalid name {found:?}")]
    Name { found: String },
    #[error("invalid token: only visible ASCII characters are allowed (--token, TROUPE_TOKEN)")]
    TokenText,
    #[error("no token: set TROUPE_TOKEN, or give --token")]
    NoToken,
    #[error("no answer from {addr}: {why}; the change may or may not have been made")]
    Unanswered { addr: String, why: String },
    #[error("{addr} did not answer as Troupe's API does: {why}")]
    BadAnswer { addr: String, why: String },
    #[error("the connection to {addr} broke: {why}")]
    Broken { addr: String, why: String },
    #[error("cannot create an HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    #[error("cannot read {}: {source}", path.display())]
    Input { path: PathBuf, source: std::io::Error },
    #[error("cannot write in {}: {source}", path.display())]
    Folder { path: PathBuf, source: std::io::Error },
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
        "{addr} cannot search for runs: {why}\nupgrade the node, or use a full id from `troupe runs --json`"
    )]
    NoSearch { addr: String, why: String },
    #[error(
        "cannot find the commit that is checked out: {0}\nuse a git checkout, or name a run from `troupe runs`"
    )]
    Head(#[from] super::git::Error),
    #[error("commit {commit} is not pushed: no remote branch has it; run `git push` first")]
    NotPushed { commit: String },
    #[error(
        "no run for commit {commit} after {seconds} s; check that it is pushed and that the forge sent its webhook\n\
         to see which events start workflows: troupe workflow list REPO"
    )]
    NotBuilt { commit: String, seconds: u64 },
    #[error(
        "`troupe top` needs a terminal and prints no JSON; use `troupe nodes`, `troupe runs` or `troupe events`"
    )]
    NoTerminal,
    #[error("the id follows the command, as in `troupe delivery cancel ID`")]
    IdAndCommand,
    #[error("cannot use {} as certificate authority: {why} (--ca-cert, TROUPE_CA_CERT)", path.display())]
    CaCert { path: PathBuf, why: String },
    #[error("attempt {attempt} has no artifact {path:?}")]
    NoArtifact { attempt: AttemptId, path: String },
    #[error("refused to write the artifact {path:?}: {why}")]
    UnsafePath { path: String, why: &'static str },
    #[error("{} already exists; use --force to overwrite it", path.display())]
    Exists { path: PathBuf },
    #[error("the artifact {path:?} differs from what the job kept: {what}; nothing was written")]
    Corrupt { path: String, what: String },
    #[error("cannot measure the disk of {}: {source} (see --disk)", dir.display())]
    Disk { dir: PathBuf, source: std::io::Error },
    #[error(
        "this needs {wanted} open files, but the limit is {allowed}; raise `ulimit -Hn` or use fewer clients"
    )]
    OpenFiles {
        wanted: u64,
        /// The hard limit, which only the system's administrator can raise.
        allowed: u64,
    },
    #[error("the first {kind} failed, so there is nothing to measure: {why}")]
    FirstJob { kind: &'static str, why: String },
    #[error(transparent)]
    Config(#[from] crate::config::Error),
    #[error(transparent)]
    Telemetry(#[from] crate::telemetry::Error),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    Join(#[from] super::join::Error),
    #[error(transparent)]
    Recover(#[from] RecoverError),
    #[error("cannot restore {}: {source}; nothing was written", path.display())]
    Backup { path: PathBuf, source: raft_store::backup::BackupError },
    #[error("cannot verify {}: {source}", path.display())]
    Unverified { path: PathBuf, source: raft_store::backup::BackupError },
    #[error(
        "refusing to shorten queue.retention_hours from {hours} to {own}, which would delete runs at the first start; \
         set it to {hours} in the configuration, and shorten it afterwards if you want to. Nothing was changed"
    )]
    ShorterRetention { own: u64, hours: u64 },
    #[error("{addr} sent an incomplete or invalid backup: {why}; nothing was kept")]
    NoBackup { addr: String, why: String },
    #[error(transparent)]
    Links(#[from] links::Error),
    #[error("timed out waiting for {what}; see the nodes' logs for the reason")]
    Failover { what: &'static str },
    #[error("{command:?} ended with {status}")]
    Hook { command: String, status: String },
    #[error(transparent)]
    Sources(#[from] super::run::checkout::Error),
    #[error(transparent)]
    Machine(#[from] super::run::machine::Error),
    #[error("{file}: no run, because {why}; use --event for another event, or --input to run it by hand")]
    NoRun { file: String, why: String },
    #[error("cannot create the run: {why}")]
    NotMade { why: String },
    /// The same, because of an option or the file.
    #[error("cannot create the run: {why}")]
    WrongInput { why: String },
    #[error("{file} has no job {job:?}; it has: {jobs}")]
    NoSuchJob { file: String, job: String, jobs: String },
    #[error(
        "the secret {name} has no value: set the environment variable {name}, or use --secret {name}=VALUE"
    )]
    NoSecret { name: String },
    #[error("interrupted before the run ended")]
    Interrupted,
    #[error("cannot write: {0}")]
    Output(#[from] std::io::Error),
}

impl Failure {
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Problem(problem) => problem.code.exit_code(),
            Self::Unreachable { .. }
            | Self::Unanswered { .. }
            | Self::BadAnswer { .. }
            | Self::Broken { .. }
            | Self::NoBackup { .. } => UNAVAILABLE,
            Self::Config(_)
            | Self::Address { .. }
            | Self::TokenText
            | Self::Name { .. }
            | Self::Input { .. }
            | Self::Folder { .. }
            | Self::Backup { .. }
            | Self::Unverified { .. }
            | Self::SeveralJobs { .. }
            | Self::Ambiguous { .. }
            | Self::NoSearch { .. }
            | Self::Head(_)
            | Self::NoTerminal
            | Self::IdAndCommand
            | Self::CaCert { .. }
            | Self::Disk { .. }
            | Self::OpenFiles { .. }
            | Self::Sources(_)
            | Self::NoSuchJob { .. }
            | Self::WrongInput { .. }
            | Self::NoSecret { .. }
            | Self::Server(
                ServerError::Secrets(_)
                | ServerError::Certificates(_)
                | ServerError::Https(_)
                | ServerError::HttpsIncomplete
                | ServerError::Mail(_)
                | ServerError::WrongCertificate { .. }
                | ServerError::CaKey(_),
            )
            | Self::Join(JoinError::Address { .. } | JoinError::Name(_)) => 2,
            Self::StillRuns { .. } => REFUSED,
            Self::Server(ServerError::Removed { .. }) => REMOVED,
            Self::Join(JoinError::Asked(Asked::Unavailable(_))) => UNAVAILABLE,
            Self::Join(
                JoinError::Asked(Asked::Refused(_))
                | JoinError::AlreadyNode { .. }
                | JoinError::OtherCa { .. },
            ) => REFUSED,
            Self::Machine(Local::Engine { .. }) => UNAVAILABLE,
            Self::FirstJob { .. } | Self::Failover { .. } | Self::Hook { .. } | Self::Interrupted => 1,
            Self::NoRun { .. }
            | Self::UnknownRun { .. }
            | Self::UnknownJob { .. }
            | Self::NotPushed { .. }
            | Self::NotBuilt { .. }
            | Self::NoJob { .. }
            | Self::NoAttempt { .. }
            | Self::NoArtifact { .. } => 3,
            Self::Exists { .. }
            | Self::ShorterRetention { .. }
            | Self::NoToken
            | Self::Links(links::Error::Exists { .. })
            | Self::Recover(RecoverError::NotEmpty { .. }) => REFUSED,
            Self::Telemetry(_)
            | Self::Server(_)
            | Self::Links(_)
            | Self::Join(_)
            | Self::Recover(_)
            | Self::Machine(_)
            | Self::NotMade { .. }
            | Self::Output(_)
            | Self::Http(_)
            | Self::UnsafePath { .. }
            | Self::Corrupt { .. } => 6,
        }
    }

    /// True when the same request may succeed later or at another node.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.exit_code() == UNAVAILABLE
    }

    /// True when the output's node cannot be reached, or the connection broke.
    #[must_use]
    pub fn is_away(&self) -> bool {
        match self {
            Self::Problem(problem) => problem.code == Code::OutputUnavailable,
            other => matches!(other, Self::Broken { .. }),
        }
    }

    /// True when the thing does not exist, or not yet.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Problem(problem) if problem.code == Code::NotFound)
    }

    /// True when the reader of our output has closed the pipe.
    #[must_use]
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == std::io::ErrorKind::BrokenPipe)
    }
}
