//! Reloads the key file while the node runs. Changed keys take effect once the file is valid and has stopped
//! changing.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use domain::KeyId;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{KeyFileError, Keys, Vault, key_ids, read_key_file};

/// The ids of the keys in a file, or why the file cannot be used.
type KeyFileState = Result<Arc<[KeyId]>, KeyFileFault>;

/// The part of a [`KeyFileError`] that tells whether two reads have failed alike.
#[derive(Clone, PartialEq, Eq)]
enum KeyFileFault {
    Unreadable(io::ErrorKind),
    NotAKey { line: usize },
    KeyCount(usize),
}

impl From<&KeyFileError> for KeyFileFault {
    fn from(error: &KeyFileError) -> Self {
        match error {
            KeyFileError::Unreadable { source, .. } => Self::Unreadable(source.kind()),
            KeyFileError::NotAKey { line, .. } => Self::NotAKey { line: *line },
            KeyFileError::KeyCount { found, .. } => Self::KeyCount(*found),
        }
    }
}

/// What earlier reads of the key file returned, for detecting a change that has settled.
struct ReloadHistory {
    /// The last content that was applied or rejected.
    last_applied: KeyFileState,
    last_read: KeyFileState,
}

impl Vault {
    /// Polls the key file at the interval `every` until `stop` is cancelled. A change takes effect once two
    /// consecutive reads agree, because the file may be half written. Notifying `now` reloads the file
    /// immediately. An invalid file is recorded on `tasks`, and the old keys stay in use.
    pub async fn watch_key_file(
        &self,
        path: &Path,
        every: Duration,
        now: &Notify,
        stop: &CancellationToken,
        tasks: &TaskBoard,
    ) {
        let mut tick = tokio::time::interval(every);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut looks = ReloadHistory { last_applied: Ok(self.key_ids()), last_read: Ok(self.key_ids()) };
        loop {
            let at_once = tokio::select! {
                () = stop.cancelled() => return,
                () = now.notified() => true,
                _ = tick.tick() => false,
            };
            let path = path.to_owned();
            let read = tokio::task::spawn_blocking(move || read_key_file(&path));
            // An error means that the runtime is shutting down.
            if let Ok(read) = read.await {
                tasks.record(Task::KeyReload, &read);
                self.reload_if_stable(read, at_once, &mut looks);
            }
        }
    }

    fn reload_if_stable(&self, read: Result<Keys, KeyFileError>, at_once: bool, looks: &mut ReloadHistory) {
        let found = read.as_ref().map(|keys| key_ids(keys)).map_err(KeyFileFault::from);
        let settled = found == looks.last_read;
        looks.last_read.clone_from(&found);
        if !at_once && (!settled || found == looks.last_applied) {
            return;
        }
        looks.last_applied = found;
        if let Ok(keys) = read {
            tracing::info!(keys = ?key_ids(&keys), "reloaded the keys for secrets");
            self.keys.send_replace(keys);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{OpenError, Purpose};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    #[test]
    fn changed_key_file_is_used_by_all_clones_and_a_bad_one_is_refused() -> Result {
        let a = "a".repeat(64);
        let b = "b".repeat(64);
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), &a)?;
        let vault = Vault::read(file.path())?;
        let clone = vault.clone();
        let old = vault.seal("r", Purpose::Webhooks, "x")?;
        let mut looks = ReloadHistory { last_applied: Ok(vault.key_ids()), last_read: Ok(vault.key_ids()) };
        let mut look = |text: &str, at_once| -> Result<usize> {
            fs::write(file.path(), text)?;
            vault.reload_if_stable(read_key_file(file.path()), at_once, &mut looks);
            Ok(clone.key_ids().len())
        };
        let both = format!("{b}\n{a}");
        assert_eq!((look(&both, false)?, look(&both, false)?), (1, 2), "used at the second read");
        for at_once in [false, false, true] {
            assert_eq!(look("no key", at_once)?, 2, "a bad file changes nothing");
        }
        assert_eq!(clone.open("r", Purpose::Webhooks, &old)?, "x");
        let new = clone.seal("r", Purpose::Webhooks, "y")?;
        assert_eq!(look(&b, true)?, 1, "used at once when requested");
        assert_eq!(clone.open("r", Purpose::Webhooks, &old), Err(OpenError::UnknownKey));
        assert_eq!(clone.open("r", Purpose::Webhooks, &new)?, "y");
        Ok(())
    }
}
