//! Reads and writes files that only the job's container has, through the engine.

use std::io::{self, BufWriter, Read, Write};
use std::path::Path;
use std::sync::Arc;

use containers::{Beside, ContainerId};
use futures::{StreamExt, TryStreamExt};
use storage::blobs::blocking;
use storage::caches::CHUNK_BYTES;
use tokio::runtime::Handle;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};

use super::NativeContext;
use crate::attempt::Parts;

/// The job's container.
#[derive(Clone)]
pub(super) struct Inside {
    parts: Arc<Parts>,
    id: ContainerId,
    /// The home directory, as an absolute path without a trailing slash.
    pub(super) home: String,
}

impl Inside {
    /// None if this node runs jobs as plain processes.
    pub(super) async fn of(ctx: &NativeContext) -> Result<Option<Self>, String> {
        let Some(beside) = ctx.parts.executor.beside() else { return Ok(None) };
        let found = ctx.parts.container(ctx.attempt, ctx.fence).await.map_err(|e| e.to_string())?;
        let id = found.ok_or("the job's container no longer exists")?.id;
        let home = home(ctx, beside, &id).await?;
        if !home.starts_with('/') || home.split('/').any(|part| part == "..") {
            return Err(format!("HOME is {home:?}, which is not an absolute path"));
        }
        Ok(Some(Self { parts: Arc::clone(&ctx.parts), id, home: home.trim_end_matches('/').to_owned() }))
    }

    fn beside(&self) -> io::Result<&dyn Beside> {
        Ok(self.parts.executor.beside().ok_or(io::ErrorKind::Unsupported)?)
    }

    /// A tar archive of an absolute path. None if the path does not exist. Blocking.
    pub(super) fn take(&self, path: &Path) -> io::Result<Option<Box<dyn Read>>> {
        let taken = Handle::current().block_on(self.beside()?.take(&self.id, &path.to_string_lossy()));
        let Some(tar) = taken.map_err(io::Error::other)? else { return Ok(None) };
        Ok(Some(Box::new(SyncIoBridge::new(StreamReader::new(tar.map_err(io::Error::other))))))
    }

    /// Unpacks a tar archive at the root while `write` makes it on a blocking thread. The engine locks the
    /// container meanwhile, so `write` must not call [`Self::take`].
    pub(super) async fn give(
        &self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (to, from) = tokio::io::duplex(2 * CHUNK_BYTES);
        let given = async {
            // `write` may do other work first, and may have nothing for the container: then it has only zeros.
            let mut tar = ReaderStream::with_capacity(from, CHUNK_BYTES);
            let Some(first) = tar.try_next().await?.filter(|first| first[0] != 0) else { return Ok(()) };
            let tar = futures::stream::iter([Ok(first)]).chain(tar).boxed();
            self.beside()?.give(&self.id, tar).await.map_err(io::Error::other)
        };
        let written = blocking(move || {
            let mut to = BufWriter::with_capacity(CHUNK_BYTES, SyncIoBridge::new(to));
            write(&mut to).and_then(|()| to.flush())
        });
        match tokio::join!(written, given) {
            // Either failure causes the other.
            (Err(written), Err(given)) => Err(io::Error::other(format!("{given}; {written}"))),
            (written, given) => written.and(given),
        }
    }
}

/// The home directory that steps see: from their environment, the container's environment, or /etc/passwd.
async fn home(ctx: &NativeContext, beside: &dyn Beside, id: &ContainerId) -> Result<String, String> {
    let said = |env: &[(String, String)]| {
        let home = env.iter().rev().find(|(name, value)| name == "HOME" && !value.is_empty());
        home.map(|(_, value)| value.clone())
    };
    if let Some(home) = said(&ctx.env) {
        return Ok(home);
    }
    let made = beside.made_with(id).await.map_err(|e| e.to_string())?;
    if let Some(home) = said(&made.env) {
        return Ok(home);
    }
    let user = made.user.split(':').next().filter(|user| !user.is_empty()).unwrap_or("0").to_owned();
    let taken = beside.take(id, "/etc/passwd").await.map_err(|e| e.to_string())?;
    let Some(tar) = taken else { return Ok("/root".to_owned()) };
    let read = tokio::task::spawn_blocking(move || {
        let mut tar = tar::Archive::new(SyncIoBridge::new(StreamReader::new(tar.map_err(io::Error::other))));
        let mut users = String::new();
        if let Some(entry) = tar.entries()?.next() {
            io::Read::read_to_string(&mut io::Read::take(entry?, 1 << 20), &mut users)?;
        }
        Ok::<_, io::Error>(users)
    });
    let users = read.await.map_err(|join| join.to_string())?.map_err(|e| format!("/etc/passwd: {e}"))?;
    // For a user that the image does not know. The init uses the same default.
    let unknown = if user == "0" || user == "root" { "/root" } else { "/tmp" };
    Ok(home_of(&users, &user).unwrap_or_else(|| unknown.to_owned()))
}

fn home_of(users: &str, user: &str) -> Option<String> {
    let fields = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let mut own = fields.filter(|fields| fields.first() == Some(&user) || fields.get(2) == Some(&user));
    own.next()?.get(5).filter(|home| !home.is_empty()).map(|home| (*home).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_home_is_in_the_list_by_name_or_number() {
        let users = "root:x:0:0:root:/root:/bin/sh\nme:x:1000:1000::/home/me:/bin/sh\nno:x:5\n";
        assert_eq!(home_of(users, "0").as_deref(), Some("/root"));
        assert_eq!(home_of(users, "me").as_deref(), Some("/home/me"));
        assert_eq!(home_of(users, "1000").as_deref(), Some("/home/me"));
        assert_eq!(home_of(users, "no"), None);
        assert_eq!(home_of(users, "ghost"), None);
    }
}
