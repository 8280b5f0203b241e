//! Reloads key files while the node runs. A file is used once it has changed, is no longer being written, and
//! is valid.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use domain::KeyId;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::{Keys, Vault, ids, read};

/// The ids of the keys in a file, or why the file cannot be used.
type Found = Result<Arc<[KeyId]>, String>;

/// Results of earlier reads of a file.
struct Looks {
    /// The last content that was used or refused.
    tried: Found,
    seen: Found,
}

impl Vault {
    /// Reads the file at the interval `every` until `stop`. New content is used when two reads in a row
    /// return the same, because it may take more than one moment to write the file. A notification of `now`
    /// uses it at once. An invalid file is reported in the log, and the old keys stay in use.
    pub async fn watch(&self, path: &Path, every: Duration, now: &Notify, stop: &CancellationToken) {
        let mut tick = tokio::time::interval(every);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut looks = Looks { tried: Ok(self.ids()), seen: Ok(self.ids()) };
        loop {
            let at_once = tokio::select! {
                () = stop.cancelled() => return,
                () = now.notified() => true,
                _ = tick.tick() => false,
            };
            let path = path.to_owned();
            let read = tokio::task::spawn_blocking(move || read(&path).map_err(|error| error.to_string()));
            // An error means that the runtime is shutting down.
            if let Ok(read) = read.await {
                self.look(read, at_once, &mut looks);
            }
        }
    }

    fn look(&self, read: Result<Keys, String>, at_once: bool, looks: &mut Looks) {
        let found = read.as_ref().map(|keys| ids(keys)).map_err(Clone::clone);
        let settled = found == looks.seen;
        looks.seen.clone_from(&found);
        if !at_once && (!settled || found == looks.tried) {
            return;
        }
        looks.tried = found;
        match read {
            Ok(keys) => {
                tracing::info!(keys = ?ids(&keys), "reloaded the keys for secrets");
                self.keys.send_replace(keys);
            }
            Err(error) => {
                tracing::error!(%error, "failed to reload the keys for secrets; keeping the old ones")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{Purpose, Unopened};

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    #[test]
    fn changed_key_file_is_used_by_all_clones_and_a_bad_one_is_refused() -> Result {
        let (a, b) = ("a".repeat(64), "b".repeat(64));
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), &a)?;
        let vault = Vault::read(file.path())?;
        let (clone, old) = (vault.clone(), vault.seal("r", Purpose::Webhooks, "x")?);
        let mut looks = Looks { tried: Ok(vault.ids()), seen: Ok(vault.ids()) };
        let mut look = |text: &str, at_once| -> Result<usize> {
            fs::write(file.path(), text)?;
            vault.look(read(file.path()).map_err(|error| error.to_string()), at_once, &mut looks);
            Ok(clone.ids().len())
        };
        let both = format!("{b}\n{a}");
        assert_eq!((look(&both, false)?, look(&both, false)?), (1, 2), "used at the second read");
        for at_once in [false, false, true] {
            assert_eq!(look("no key", at_once)?, 2, "a bad file changes nothing");
        }
        assert_eq!(clone.open("r", Purpose::Webhooks, &old)?, "x");
        let new = clone.seal("r", Purpose::Webhooks, "y")?;
        assert_eq!(look(&b, true)?, 1, "used at once when requested");
        assert_eq!(clone.open("r", Purpose::Webhooks, &old), Err(Unopened::UnknownKey));
        assert_eq!(clone.open("r", Purpose::Webhooks, &new)?, "y");
        Ok(())
    }
}
