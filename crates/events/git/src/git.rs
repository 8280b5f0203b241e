//! Runs git in a restricted setup: no system or user configuration, no hooks or prompts, only allowed
//! protocols, a timeout and an output limit. Git gets its own process group, so that its children are killed
//! with it. Credentials never appear on a command line.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use common::oom_score;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};

use super::Error;
use super::relay::MAX_RELAY_TRIES;
use super::remote::Remote;
use super::upkeep::damage;

/// Limit for git's standard output. Commits and workflow files are smaller.
const MAX_OUTPUT_BYTES: usize = 16 * 1024 * 1024;
/// Only this many bytes from the end of git's stderr are kept.
const KEPT_ERROR_BYTES: usize = 16 * 1024;
/// A fetch is aborted when the server sends less than one byte per second for this long.
const STALL_SECONDS: u32 = 120;

/// Harmless fsck errors that must not fail a fetch. See `git help fsck`, section "FSCK MESSAGES".
pub(super) const IGNORED_FSCK_ERRORS: [&str; 16] = [
    "badDate",
    "badDateOverflow",
    "badEmail",
    "badFilemode",
    "badName",
    "badTagName",
    "badTimezone",
    "missingAuthor",
    "missingEmail",
    "missingNameBeforeEmail",
    "missingSpaceBeforeDate",
    "missingSpaceBeforeEmail",
    "missingTaggerEntry",
    "multipleAuthors",
    "zeroPaddedDate",
    "zeroPaddedFilemode",
];

pub(super) struct Git<'a> {
    dir: &'a Path,
    deadline: Duration,
    remote: Option<&'a Remote>,
    input: Option<&'a Path>,
}

impl<'a> Git<'a> {
    pub(super) fn new(dir: &'a Path, deadline: Duration) -> Self {
        Self { dir, deadline, remote: None, input: None }
    }

    /// Gives git a file as its standard input.
    pub(super) fn with_input(self, file: &'a Path) -> Self {
        Self { input: Some(file), ..self }
    }

    /// Allows git to contact this server with its credentials.
    pub(super) fn with_remote(mut self, remote: &'a Remote) -> Self {
        self.remote = Some(remote);
        self
    }

    /// Runs `git ARGS` and returns its standard output.
    pub(super) async fn run<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<Vec<u8>, Error> {
        let tunnel = self.remote.and_then(|remote| remote.tunnel.as_ref());
        let mut tries = 1..MAX_RELAY_TRIES;
        loop {
            let ended = self.run_unless_silent(args).await;
            let may_repeat = match (&ended, tunnel) {
                (Err(Error::Failed { .. } | Error::TimedOut { .. }), Some(tunnel)) => {
                    tries.next().is_some() && tunnel.was_interrupted().await
                }
                _ => false,
            };
            if !may_repeat {
                return Ok(ended?.1);
            }
        }
    }

    async fn run_unless_silent<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<(bool, Vec<u8>), Error> {
        let command = self.run_accepting(args, 0);
        let Some(remote @ Remote { server: Some(server), .. }) = self.remote else { return command.await };
        Box::pin(server.run(command, |patience| self.begins_answer(remote, patience))).await
    }

    /// Asks the server for its refs, and stops at git's trace of the first packets. A refusal is an answer too.
    async fn begins_answer(&self, remote: &Remote, patience: Duration) -> bool {
        let mut command = self.command(&["ls-remote", "--end-of-options", &remote.url]);
        command.env("GIT_TRACE_PACKET", "/dev/stdout");

        // Over `git://`, the trace begins with git's own request, which is shorter than this.
        let bytes = 256 + remote.url.len() as u64;
        tokio::time::timeout(patience, run_until_limit(&mut command, "ls-remote", bytes)).await.is_ok()
    }

    /// Runs a git command that uses exit code 1 to mean "no". Returns whether it exited with 0, and its
    /// standard output.
    pub(super) async fn run_predicate<S: AsRef<OsStr>>(&self, args: &[S]) -> Result<(bool, Vec<u8>), Error> {
        self.run_accepting(args, 1).await
    }

    /// Returns whether git exits with 0. Fails if a signal ends it.
    pub(super) async fn succeeds(&self, args: &[&str]) -> Result<bool, Error> {
        Ok(self.run_accepting(args, 255).await?.0)
    }

    async fn run_accepting<S: AsRef<OsStr>>(
        &self,
        args: &[S],
        max_code: i32,
    ) -> Result<(bool, Vec<u8>), Error> {
        let action = subcommand(args);
        let mut command = self.command(args);
        if let Some(input) = self.input {
            let file = std::fs::File::open(input);
            command.stdin(file.map_err(|source| Error::Io { action: action.clone(), source })?);
        }
        let ended = tokio::time::timeout(self.deadline, run_to_end(&mut command, &action)).await;
        let (status, stdout, stderr) = ended
            .map_err(|_| Error::TimedOut { action: action.clone(), seconds: self.deadline.as_secs() })??;
        damage::note_complaints(self.dir, &stderr).await;
        if status.code().is_some_and(|code| code <= max_code) {
            return Ok((status.success(), stdout));
        }
        Err(Error::Failed { action, stderr: self.redacted_stderr(&stderr) })
    }

    /// Runs `git ARGS` and returns at most the first `max_bytes` bytes of its output. Kills git once that
    /// limit is reached.
    pub(super) async fn run_truncated<S: AsRef<OsStr>>(
        &self,
        args: &[S],
        max_bytes: u64,
    ) -> Result<Vec<u8>, Error> {
        let action = subcommand(args);
        let read =
            tokio::time::timeout(self.deadline, run_until_limit(&mut self.command(args), &action, max_bytes))
                .await;
        let (status, bytes, stderr) =
            read.map_err(|_| Error::TimedOut { action: action.clone(), seconds: self.deadline.as_secs() })??;
        damage::note_complaints(self.dir, &stderr).await;
        match status {
            Some(status) if !status.success() => {
                Err(Error::Failed { action, stderr: self.redacted_stderr(&stderr) })
            }
            _ => Ok(bytes),
        }
    }

    fn command<S: AsRef<OsStr>>(&self, args: &[S]) -> Command {
        let mut command = Command::new(program());
        command
            .args(args)
            .current_dir(self.dir)
            .env_clear()
            .envs(self.environment())
            // In a damaged mirror, git would otherwise work on a repository that contains the data directory.
            .envs(self.dir.parent().map(|parent| ("GIT_CEILING_DIRECTORIES", parent)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .process_group(0);
        command
    }

    fn environment(&self) -> Vec<(String, String)> {
        let config = [
            ("core.hooksPath", "/dev/null".to_owned()),
            ("core.fsmonitor", "false".to_owned()),
            ("core.askPass", String::new()),
            ("credential.helper", String::new()),
            ("gc.auto", "0".to_owned()),
            ("maintenance.auto", "false".to_owned()),
            // A redirect could lead to an unchecked server, or put another repository's commits into this
            // mirror.
            ("http.followRedirects", "false".to_owned()),
            ("http.lowSpeedLimit", "1".to_owned()),
            ("http.lowSpeedTime", STALL_SECONDS.to_string()),
            ("submodule.recurse", "false".to_owned()),
            ("transfer.fsckObjects", "true".to_owned()),
            ("advice.detachedHead", "false".to_owned()),
            ("safe.directory", "*".to_owned()),
            ("init.defaultBranch", "main".to_owned()),
        ];
        // Old commits often have malformed dates, names or file modes. Git accepts them everywhere except in
        // a check with fsck.
        let harmless = IGNORED_FSCK_ERRORS.iter().flat_map(|id| {
            ["fetch.fsck", "fsck"].map(|section| (format!("{section}.{id}"), "ignore".to_owned()))
        });
        let (more_config, more_env) =
            self.remote.map(|remote| (remote.config.clone(), remote.env.clone())).unwrap_or_default();
        let mut env: Vec<(String, String)> = [
            (
                "PATH",
                std::env::var("PATH").unwrap_or_else(|_| "/usr/local/bin:/usr/bin:/bin".to_owned()).as_str(),
            ),
            ("HOME", "/nonexistent"),
            ("LC_ALL", "C"),
            ("GIT_CONFIG_NOSYSTEM", "1"),
            ("GIT_CONFIG_GLOBAL", "/dev/null"),
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_ALLOW_PROTOCOL", "https:http:ssh:git"),
            // Disables ssh by default. `Remote` sets a command with a checked address and a key.
            ("GIT_SSH_COMMAND", "false"),
            ("GIT_OPTIONAL_LOCKS", "0"),
            // The node writes and removes `packed-refs` itself.
            ("GIT_DEFAULT_REF_FORMAT", "files"),
        ]
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .into();
        let config: Vec<_> = config
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .chain(harmless)
            .chain(more_config)
            .collect();
        env.push(("GIT_CONFIG_COUNT".to_owned(), config.len().to_string()));
        for (n, (key, value)) in config.into_iter().enumerate() {
            env.push((format!("GIT_CONFIG_KEY_{n}"), key));
            env.push((format!("GIT_CONFIG_VALUE_{n}"), value));
        }
        env.extend(more_env);
        env
    }

    /// Returns the last 2,000 characters of git's stderr. Masks the password, in case the server echoed it.
    fn redacted_stderr(&self, stderr: &[u8]) -> String {
        let mut text = String::from_utf8_lossy(stderr).trim().to_owned();
        if let Some(remote) = self.remote {
            text = remote.credentials.redact(&text);
        }
        let skip = text.chars().count().saturating_sub(2000);
        text.chars().skip(skip).collect()
    }
}

/// Returns git's path. Given only a name and a new `PATH`, Rust would fork the whole node instead of calling `posix_spawn`.
fn program() -> PathBuf {
    let is_program = |path: &PathBuf| {
        path.is_absolute() && path.metadata().is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0)
    };
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|directory| directory.join("git"))
        .find(is_program)
        .unwrap_or_else(|| "git".into())
}

fn subcommand<S: AsRef<OsStr>>(args: &[S]) -> String {
    let after_options = args.chunks(2).find(|pair| pair[0].as_ref() != "-c").unwrap_or_default();
    after_options.first().map(|a| a.as_ref().to_string_lossy().into_owned()).unwrap_or_default()
}

/// A process that leads its own group, such as git with its helpers. Dropping this value while it runs kills them all.
struct ProcessGroup(Child);

/// Starts git with the OOM score of a job. It has no memory limit, so it must not inherit the node's protection.
async fn spawn(command: &mut Command) -> std::io::Result<ProcessGroup> {
    let group = ProcessGroup(command.spawn()?);
    if let Some(id) = group.0.id() {
        // This fails only if git has ended, or has a higher score already.
        drop(tokio::fs::write(oom_score::file_of(id), oom_score::JOB.to_string()).await);
    }
    Ok(group)
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // `id()` is None once git has been reaped. Its process id may have been reused, so kill nothing.
        let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) else { return };
        if let Err(error) = kill_process_group(group, Signal::KILL) {
            tracing::warn!(%error, "cannot kill a child process");
        }
    }
}

/// Runs the command to completion. Returns its exit status, its stdout, and the end of its stderr.
async fn run_to_end(command: &mut Command, action: &str) -> Result<(ExitStatus, Vec<u8>, Vec<u8>), Error> {
    let io = |source| Error::Io { action: action.to_owned(), source };
    let mut group = spawn(command).await.map_err(io)?;
    let stdout = group.0.stdout.take();
    let stderr = group.0.stderr.take();
    // Read both outputs to their ends before waiting for git. A child that keeps them open is in the process
    // group and is killed with it.
    let (stdout, stderr) = tokio::try_join!(read_all(stdout, action), read_tail(stderr, action))?;
    Ok((group.0.wait().await.map_err(io)?, stdout, stderr))
}

/// Runs the command until it exits or has written `max_bytes` to stdout. Returns its exit status (None if the
/// limit was reached), its stdout, and the end of its stderr.
async fn run_until_limit(
    command: &mut Command,
    action: &str,
    max_bytes: u64,
) -> Result<(Option<ExitStatus>, Vec<u8>, Vec<u8>), Error> {
    let io = |source| Error::Io { action: action.to_owned(), source };
    let mut group = spawn(command).await.map_err(io)?;
    let stdout = group.0.stdout.take();
    let stderr = group.0.stderr.take();
    let mut bytes = Vec::new();
    if let Some(stdout) = stdout {
        stdout.take(max_bytes).read_to_end(&mut bytes).await.map_err(io)?;
    }
    if bytes.len() as u64 >= max_bytes {
        return Ok((None, bytes, Vec::new()));
    }
    let stderr = read_tail(stderr, action).await?;
    Ok((Some(group.0.wait().await.map_err(io)?), bytes, stderr))
}

async fn read_all(from: Option<impl AsyncRead + Unpin>, action: &str) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    if let Some(from) = from {
        let read = from.take(MAX_OUTPUT_BYTES as u64 + 1).read_to_end(&mut bytes).await;
        read.map_err(|source| Error::Io { action: action.to_owned(), source })?;
    }
    if bytes.len() > MAX_OUTPUT_BYTES {
        return Err(Error::TooMuchOutput { action: action.to_owned(), limit: MAX_OUTPUT_BYTES });
    }
    Ok(bytes)
}

async fn read_tail(from: Option<impl AsyncRead + Unpin>, action: &str) -> Result<Vec<u8>, Error> {
    let mut kept = Vec::new();
    let mut buffer = vec![0; KEPT_ERROR_BYTES];
    let Some(mut from) = from else { return Ok(kept) };
    loop {
        let read = from.read(&mut buffer).await;
        let read = read.map_err(|source| Error::Io { action: action.to_owned(), source })?;
        if read == 0 {
            return Ok(kept);
        }
        kept.extend_from_slice(&buffer[..read]);
        kept.drain(..kept.len().saturating_sub(KEPT_ERROR_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    use tokio::net::TcpListener;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    /// Longer than anything that a test waits for.
    const PATIENCE: Duration = Duration::from_secs(30);

    /// Counts processes with this text in their command line.
    fn running(mark: &str) -> Result<usize> {
        let mut found = 0;
        for entry in fs::read_dir("/proc")? {
            let line = fs::read(entry?.path().join("cmdline")).unwrap_or_default();
            found += usize::from(String::from_utf8_lossy(&line).contains(mark));
        }
        Ok(found)
    }

    async fn gone(mark: &str) -> Result {
        let gone = async {
            while running(mark)? > 0 {
                tokio::task::yield_now().await;
            }
            Ok(())
        };
        tokio::time::timeout(PATIENCE, gone).await?
    }

    /// A server that accepts connections and never answers.
    async fn silent() -> Result<(String, TcpListener)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        Ok((format!("http://127.0.0.1:{}/silent", listener.local_addr()?.port()), listener))
    }

    #[tokio::test]
    async fn git_and_its_children_are_killed_on_timeout() -> Result {
        let dir = tempfile::tempdir()?;
        let (url, _listener) = silent().await?;
        let git = Git::new(dir.path(), Duration::from_secs(1));
        let error = git.run(&["ls-remote", "--end-of-options", &url]).await.unwrap_err();
        assert!(matches!(error, Error::TimedOut { .. }), "{error}");
        gone(&url).await
    }

    #[tokio::test]
    async fn git_and_its_children_are_killed_when_the_future_is_dropped() -> Result {
        let dir = tempfile::tempdir()?;
        let (url, listener) = silent().await?;
        let path = dir.path().to_owned();
        let mut waiting = tokio::task::JoinSet::new();
        let asked = url.clone();
        waiting.spawn(async move {
            Git::new(&path, PATIENCE).run(&["ls-remote", "--end-of-options", &asked]).await.is_ok()
        });
        let _open = tokio::time::timeout(PATIENCE, listener.accept()).await??;
        assert!(running(&url)? >= 2, "git and what talks to the server");
        waiting.shutdown().await;
        gone(&url).await
    }

    #[tokio::test]
    async fn output_is_bounded_and_of_errors_the_end_is_kept() -> Result {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("large"), vec![b'x'; MAX_OUTPUT_BYTES + 1])?;
        let git = Git::new(dir.path(), PATIENCE);
        git.run(&["init", "--quiet", "."]).await?;
        let object = String::from_utf8(git.run(&["hash-object", "-w", "large"]).await?)?;
        let error = git.run(&["cat-file", "blob", object.trim()]).await.unwrap_err();
        assert!(matches!(&error, Error::TooMuchOutput { limit: MAX_OUTPUT_BYTES, .. }), "{error}");
        let long = format!("{}the end", "x".repeat(2 * KEPT_ERROR_BYTES));
        let error = git.run(&["rev-parse", "--verify", &long]).await.unwrap_err();
        assert!(matches!(&error, Error::Failed { stderr, .. } if stderr.chars().count() <= 2000), "{error}");
        let kept = read_tail(Some(long.as_bytes()), "x").await?;
        assert!(kept.len() == KEPT_ERROR_BYTES && kept.ends_with(b"the end"));
        Ok(())
    }

    /// The checks of the URL come first. This is the second line of defence, in case a URL passes them.
    #[tokio::test]
    async fn git_itself_refuses_urls_that_run_commands_or_read_local_files() -> Result {
        let dir = tempfile::tempdir()?;
        let git = Git::new(dir.path(), Duration::from_secs(60));
        let marker = dir.path().join("touched");
        git.run(&["init", "-q", "--bare", "there"]).await?;
        let there = dir.path().join("there").display().to_string();
        for (url, words) in [
            (format!("ext::touch {}", marker.display()), "transport 'ext' not allowed"),
            ("fd::0".to_owned(), "transport 'fd' not allowed"),
            (format!("file://{there}"), "transport 'file' not allowed"),
            (there, "transport 'file' not allowed"),
            // After `--`, git takes no argument as an option.
            (format!("--upload-pack=touch {}", marker.display()), "blocked"),
            (format!("ssh://-oProxyCommand=touch {}/x", marker.display()), "strange hostname"),
        ] {
            let refused = git.run(&["ls-remote", "--", &url]).await.err().ok_or_else(|| url.clone())?;
            assert!(
                matches!(&refused, Error::Failed { stderr, .. } if stderr.contains(words)),
                "{url}: {refused}"
            );
            assert!(!marker.exists(), "{url}");
        }
        Ok(())
    }
}
