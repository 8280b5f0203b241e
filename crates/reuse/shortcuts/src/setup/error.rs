//! Why a snapshot does not fit a job, and why a set-up gives none. Steps are numbered from 0.

use std::path::PathBuf;

use workflow::setup::LockFile;

/// How a job's set-up differs from that of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Difference {
    /// Holds a path, or the name of a fact such as "the script".
    #[error("{0} has changed")]
    Changed(String),
    #[error("{0} is new")]
    NewPath(String),
    #[error("{0} is gone")]
    MissingPath(String),
    #[error("files were added or removed in {0}")]
    Names(String),
    #[error("other files match {}", .0.join(", "))]
    Matches(Vec<String>),
    #[error("the steps have changed at step {}", .0 + 1)]
    Steps(u16),
    #[error("step {}: {difference}", step + 1)]
    InStep { step: u16, difference: Box<Self> },
    #[error("it would restore another cache")]
    Cache,
    #[error("a cache that an action has restored into the snapshot is gone")]
    CacheGone,
    #[error("the set-up has further steps")]
    FurtherSteps,
}

/// What a set-up has done that a snapshot cannot repeat. Completes the sentence "no snapshot: ...".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it removes a problem matcher")]
    RemovesMatcher,
    #[error("an install adds a problem matcher for the rest of its script")]
    MatcherInHead,
    #[error("it masks a value as secret")]
    MasksValue,
    #[error("step {} did not succeed", .0 + 1)]
    StepFailed(u16),
    #[error("none of its steps has run")]
    NoSteps,
    #[error("hashFiles reads .git")]
    HashesGit,
    /// Holds the message that the replay log has.
    #[error("hashFiles failed: {0}")]
    HashFailed(String),
    #[error("it reads {}", .0.display())]
    ReadsGit(PathBuf),
    #[error("it reads {}, which names {variable}, and a snapshot is built without that variable", file.display())]
    NamesRun { file: PathBuf, variable: String },
    #[error(
        "it runs {program} with code that names {variable}, and a snapshot is built without that variable"
    )]
    ArgumentNamesRun { program: String, variable: String },
    #[error(
        "{0} uses the network, and what it gets can change. To reuse the install, move that to a later step"
    )]
    UsesNetwork(String),
    #[error("what {program} fetches can change. To reuse it, {advice}")]
    Floats { program: String, advice: &'static str },
    #[error("{program} follows no tracked lock file. To reuse it, commit {file}")]
    LacksLockFile { program: String, file: LockFile },
    #[error("it changes {}. To reuse it, commit a lock file that is up to date", .0.display())]
    ChangesLockFile(PathBuf),
    #[error("{} asks for the newest release. To reuse it, name a version there", .0.display())]
    MovingVersion(PathBuf),
    #[error("Corepack takes the newest package manager. To reuse it, set `packageManager` in package.json")]
    NewestPackageManager,
    #[error(
        "{0} builds a package with tools that no lock file lists. To reuse the install, lock a release that has a \
         wheel, or build the package in a later step"
    )]
    UnlockedBuild(String),
    #[error("npm has failed to install the optional package {0}")]
    LostOptionalPackage(String),
    #[error("it builds with {0}, and a job may run on another processor")]
    BuildsForProcessor(&'static str),
    #[error("its trace lacks a step, or an earlier release of Troupe has started it")]
    IncompleteTrace,
    #[error("it reads the event")]
    ReadsEvent,
    #[error("it leaves a process running")]
    LeavesProcess,
    #[error("it runs a program that forbids tracing or is built for another architecture")]
    Untraceable,
    #[error("it uses too many paths")]
    TooManyPaths,
    #[error("it uses too many tracked files, or its steps write too much output")]
    ManifestTooLarge,
    #[error("it passes the job's token on to later steps")]
    PassesToken,
}
