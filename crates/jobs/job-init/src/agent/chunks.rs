//! Keeps the parts of checkouts, actions and Node.js that a node has sent, so that it need not send them for the next job.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use job_protocol::agent_wire::ChunkId;

use super::cannot;
use super::directories::AgentDirectory;

const MAX_BYTES: u64 = 5 << 30;
const MAX_AGE: Duration = Duration::from_secs(14 * 24 * 3600);
/// Chunks that were used in this time stay, because another job may be about to read them.
const EVICTION_INTERVAL: Duration = Duration::from_secs(3600);
const LAST_EVICTION_FILE: &str = "evicted";

struct StoredChunk {
    /// The time since its last use.
    age: Duration,
    size: u64,
    path: PathBuf,
}

fn age(found: &fs::Metadata) -> Duration {
    found.modified().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default()
}

pub struct ChunkStore(PathBuf);

impl ChunkStore {
    pub fn new(root: &AgentDirectory) -> Self {
        Self(root.0.join("chunks"))
    }

    fn path(&self, id: &ChunkId) -> io::Result<PathBuf> {
        let is_digest = id.digest.len() == 64 && id.digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_digest {
            Ok(self.0.join(&id.digest[..2]).join(&id.digest))
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// Returns whether the chunk is here and whole, and counts that as a use.
    pub fn has(&self, id: &ChunkId) -> bool {
        let check = || {
            let mut file = File::options().read(true).write(true).open(self.path(id)?)?;
            let mut bytes = Vec::with_capacity(id.size as usize);
            file.read_to_end(&mut bytes)?;
            file.set_modified(SystemTime::now())?;
            Ok::<_, io::Error>(bytes.len() == id.size as usize && crc32fast::hash(&bytes) == id.crc32)
        };
        check().unwrap_or(false)
    }

    pub fn read(&self, id: &ChunkId) -> io::Result<Vec<u8>> {
        let path = self.path(id)?;
        fs::read(&path).map_err(cannot("read", &path))
    }

    pub fn add(&self, id: &ChunkId, from: &mut impl Read) -> io::Result<()> {
        let mut bytes = vec![0; id.size as usize];
        from.read_exact(&mut bytes)?;
        let path = self.path(id)?;
        // Another job's agent may be reading or writing the same chunk.
        let new = path.with_extension(std::process::id().to_string());
        let written = fs::write(&new, &bytes).or_else(|_| {
            path.parent().map(fs::create_dir_all).transpose()?;
            // The chunks are source code.
            init_system::sys::set_mode(&self.0, 0o700)?;
            fs::write(&new, &bytes)
        });
        let renamed = written.and_then(|()| fs::rename(&new, &path));
        renamed.or_else(|error| if self.has(id) { Ok(()) } else { Err(cannot("write", &path)(error)) })
    }

    /// The most recently used comes first.
    fn list(&self) -> Vec<StoredChunk> {
        let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
        let all = entries(self.0.clone()).flat_map(|group| entries(group.path()));
        let mut all = Vec::from_iter(all.filter_map(|entry| {
            let found = entry.metadata().ok()?;
            Some(StoredChunk { age: age(&found), size: found.len(), path: entry.path() })
        }));
        all.sort_by_key(|chunk| chunk.age);
        all
    }

    /// Removes the least recently used chunks until the disk has room. Recent ones go only while the host has no job.
    pub fn evict_until(&self, has_room: impl Fn() -> bool, is_idle: impl Fn() -> bool) {
        for StoredChunk { path, .. } in self.list().into_iter().rev().take_while(|_| !has_room()) {
            // A job may have asked for the chunk since it was listed.
            if path.metadata().is_ok_and(|found| age(&found) > EVICTION_INTERVAL) || is_idle() {
                drop(fs::remove_file(path));
            }
        }
    }

    /// Removes old chunks, and the least recently used ones beyond the limit. What fails is tried again the next time.
    pub fn evict(&self) {
        let stamp = self.0.join(LAST_EVICTION_FILE);
        if stamp.metadata().is_ok_and(|found| age(&found) < EVICTION_INTERVAL)
            || fs::write(&stamp, "\n").is_err()
        {
            return;
        }
        let mut newer_bytes = 0;
        for StoredChunk { age, size, path } in self.list() {
            newer_bytes += size;
            if age > MAX_AGE || newer_bytes > MAX_BYTES && age > EVICTION_INTERVAL {
                drop(fs::remove_file(path));
            }
        }
    }
}
