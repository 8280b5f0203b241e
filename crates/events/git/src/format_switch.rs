//! Gives a mirror the object format of its server, when a fetch shows that they differ.

use std::path::Path;
use std::{fs, io};

use super::git::Git;
use super::object_format::ObjectFormat;
use super::text::contains_any;
use super::{Error, Mirrors};

/// What `git fetch` says if the server has the other format, in the versions of git's protocol.
const MISMATCH_MESSAGES: [&str; 3] = [
    "fatal: mismatched algorithms",
    "fatal: the server does not support algorithm",
    "fatal: Server does not support this repository's object format",
];

impl Mirrors {
    /// Runs `fetch`. If the server has the other format, gives the mirror that format and runs `fetch` again. The caller
    /// must hold the mirror's lock.
    ///
    /// The length of a wanted id does not decide this, because a wrong id in one workflow must not empty a shared mirror.
    pub(super) async fn fetch_in_format_of_server<F: Future<Output = Result<(), Error>>>(
        &self,
        mirror: &Path,
        fetch: impl Fn() -> F,
    ) -> Result<(), Error> {
        match Box::pin(fetch()).await {
            Err(Error::Failed { stderr, .. }) if contains_any(&stderr, &MISMATCH_MESSAGES) => {}
            done => return done,
        }
        let current =
            Git::new(mirror, self.fetch_timeout).run(&["rev-parse", "--show-object-format"]).await?;
        let is_sha1 = current.trim_ascii() == ObjectFormat::Sha1.name().as_bytes();
        let format = if is_sha1 { ObjectFormat::Sha256 } else { ObjectFormat::Sha1 };
        let mirror = mirror.to_owned();
        tokio::task::spawn_blocking(move || reset_mirror(&mirror, format))
            .await
            .unwrap_or_else(|join| Err(io::Error::other(join)))
            .map_err(|source| Error::Io { action: "change the mirror's object format".to_owned(), source })?;
        Box::pin(fetch()).await
    }
}

/// Empties a mirror and sets its format. It is a valid repository after each step, because `git ls-remote` runs in it
/// without the lock, and because the node may stop. Blocking.
fn reset_mirror(mirror: &Path, format: ObjectFormat) -> io::Result<()> {
    safe_fs::remove_tree(&mirror.join("packed-refs"))?;
    for directory in ["refs", "objects"] {
        for entry in fs::read_dir(mirror.join(directory))? {
            safe_fs::remove_tree(&entry?.path())?;
        }
    }
    fs::create_dir(mirror.join("objects/pack"))?;
    safe_fs::remove_tree(&mirror.join("shallow"))?;
    let config = mirror.join("config.new");
    fs::write(&config, format.config() + "[core]\nbare = true\n")?;
    fs::rename(config, mirror.join("config"))
}
