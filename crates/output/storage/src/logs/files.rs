//! Lists and removes the log files of a store.

use std::fs;
use std::io::{self, ErrorKind};

use domain::AttemptId;

use super::LogStore;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogFile {
    pub attempt: AttemptId,
    pub bytes: u64,
    /// Whether the log is currently being written.
    pub is_growing: bool,
    /// Whether the attempt's replay log still exists. If so, the attempt is not cleaned up and may resume
    /// this log.
    pub has_replay_log: bool,
}

impl LogStore {
    /// Lists the log files in this store. Blocking.
    pub fn list(&self) -> io::Result<Vec<LogFile>> {
        let entries = match fs::read_dir(&self.root) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut files = Vec::new();
        for entry in entries {
            let Some(attempt) = entry?.file_name().to_str().and_then(parse_attempt_directory) else {
                continue;
            };
            // Read these two flags before the size. The size is final only if both flags were already false.
            let has_journal = self.attempt_dir(attempt).join(Self::REPLAY_LOG_FILE).exists();
            let is_growing = self.is_growing(attempt);
            if let Ok(found) = fs::metadata(self.log_path(attempt)) {
                files.push(LogFile { attempt, bytes: found.len(), is_growing, has_replay_log: has_journal });
            }
        }
        Ok(files)
    }

    /// Returns whether the log is currently open for writing.
    #[must_use]
    pub fn is_growing(&self, attempt: AttemptId) -> bool {
        self.live.lock().contains_key(&attempt)
    }

    /// Removes a log, and its directory if nothing else is in it. Open readers can finish. Blocking.
    pub fn remove(&self, attempt: AttemptId) -> io::Result<()> {
        self.indexes.forget(attempt);
        match fs::remove_file(self.log_path(attempt)).and_then(|()| fs::remove_dir(self.attempt_dir(attempt)))
        {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty) => {
                Ok(())
            }
            removed => removed,
        }
    }
}

fn parse_attempt_directory(directory: &str) -> Option<AttemptId> {
    let (job, number) = directory.rsplit_once('-')?;
    Some(AttemptId { job: job.parse().ok()?, number: number.parse().ok()? })
}
