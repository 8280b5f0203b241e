//! Runs git in the user's checkout, with the user's configuration but without hooks.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::Command;

/// Variables that git sets for child processes such as hooks. They are removed, because they would point our
/// git commands at the wrong repository or index.
const INHERITED_VARIABLES: [&str; 8] = [
    "GIT_DIR",
    "GIT_WORK_TREE",
    "GIT_INDEX_FILE",
    "GIT_OBJECT_DIRECTORY",
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_COMMON_DIR",
    "GIT_NAMESPACE",
    "GIT_PREFIX",
];

/// Overrides for the user's git configuration. Split index and fsmonitor are off because local runs work on a
/// copy of the index, which must be self-contained.
const CONFIG_OVERRIDES: [&str; 4] = [
    "core.hooksPath=/dev/null",
    "advice.addEmbeddedRepo=false",
    "core.splitIndex=false",
    "core.fsmonitor=false",
];

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot start git: {source}; is it installed?")]
    Start { source: std::io::Error },
    #[error("git {action} failed in {}: {message}", dir.display())]
    Failed { action: String, dir: PathBuf, message: String },
    #[error("git {action} printed something that is not UTF-8")]
    Text { action: String },
}

#[derive(Debug, Clone)]
pub struct Git {
    dir: PathBuf,
    env: Vec<(&'static str, OsString)>,
}

impl Git {
    #[must_use]
    pub fn in_dir(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), env: Vec::new() }
    }

    #[must_use]
    pub fn with_env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.env.push((name, value.into()));
        self
    }

    /// Runs `git ARGS` and returns its stdout without trailing newlines.
    pub async fn run(&self, args: &[&str]) -> Result<String, Error> {
        let action = args.first().copied().unwrap_or_default().to_owned();
        let text =
            String::from_utf8(self.pipe(args, Stdio::null()).await?).map_err(|_| Error::Text { action })?;
        Ok(text.trim_end_matches('\n').to_owned())
    }

    /// Runs `git ARGS` with this standard input, and returns its stdout.
    pub async fn pipe(&self, args: &[&str], input: Stdio) -> Result<Vec<u8>, Error> {
        let action = args.first().copied().unwrap_or_default().to_owned();
        let mut command = Command::new("git");
        for name in INHERITED_VARIABLES {
            command.env_remove(name);
        }
        command
            .args(CONFIG_OVERRIDES.into_iter().flat_map(|pair| ["-c", pair]))
            .args(args)
            .current_dir(&self.dir)
            .env("LC_ALL", "C")
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .stdin(input)
            .kill_on_drop(true);
        let output = command.output().await.map_err(|source| Error::Start { source })?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            let message = if message.is_empty() { output.status.to_string() } else { message };
            return Err(Error::Failed { action, dir: self.dir.clone(), message });
        }
        Ok(output.stdout)
    }

    /// Like [`Git::run`], but returns `None` if git fails or prints nothing, for example for a missing ref.
    pub async fn try_run(&self, args: &[&str]) -> Result<Option<String>, Error> {
        match self.run(args).await {
            Ok(text) => Ok(Some(text).filter(|text| !text.is_empty())),
            Err(Error::Failed { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
