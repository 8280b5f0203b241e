//! Copies a directory of the node to a machine, without the parts that the machine has from earlier jobs. Blocking.
//!
//! Files are cut where their content says, so a change in a large file, such as git's pack, leaves most chunks as they were.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use fastcdc::v2020::StreamCDC;
use job_protocol::agent_wire::{Change, ChunkId, MAX_AGENT_MESSAGE, Request};
use job_protocol::link::Link;
use job_protocol::message;
use sha2::{Digest, Sha256};

use crate::files::{BATCH_LENGTH, ChangeSender, Files, WriteSummary};
use crate::path_bytes;

/// A large file has about this many chunks, each of which is a file on the machine.
const CHUNKS_PER_FILE: u64 = 1024;
const MIN_AVERAGE_BYTES: u64 = 16 * 1024;
const MAX_AVERAGE_BYTES: u64 = 1024 * 1024;

#[derive(Debug, Clone, Copy)]
pub struct SentTree {
    pub total_bytes: u64,
    /// Of the files' content, without the lists of their names.
    pub sent_bytes: u64,
    pub written: WriteSummary,
}

struct TreeEntry {
    content: Content,
    from: PathBuf,
    to: PathBuf,
}

enum Content {
    Directory,
    Link(PathBuf),
    /// It may hold a token, so it must not stay among the machine's chunks.
    GitConfig(Vec<u8>),
    File {
        mode: u32,
        chunks: Vec<ChunkId>,
    },
}

/// Returns the relative paths below a directory that no job can write to, parents first. Empty if it is missing.
pub fn local_paths(top: &Path) -> io::Result<Vec<(PathBuf, fs::FileType)>> {
    let mut found = Vec::new();
    let mut left = Vec::from_iter(top.is_dir().then(PathBuf::new));
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(top.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            let kind = entry.file_type()?;
            left.extend(kind.is_dir().then(|| path.clone()));
            found.push((path, kind));
        }
    }
    Ok(found)
}

fn describe(path: &Path, kind: fs::FileType) -> io::Result<Content> {
    if kind.is_dir() {
        return Ok(Content::Directory);
    } else if kind.is_symlink() {
        return fs::read_link(path).map(Content::Link);
    } else if path.ends_with("config") && path.iter().any(|part| part == ".git") {
        return fs::read(path).map(Content::GitConfig);
    }
    let file = File::open(path)?;
    let found = file.metadata()?;
    let average = (found.len() / CHUNKS_PER_FILE)
        .next_power_of_two()
        .clamp(MIN_AVERAGE_BYTES, MAX_AVERAGE_BYTES) as u32;
    let mut chunks = Vec::new();
    for chunk in StreamCDC::new(file, average / 4, average, average * 4) {
        let bytes = chunk?.data;
        let digest = hex::encode(Sha256::digest(&bytes));
        chunks.push(ChunkId { digest, size: bytes.len() as u32, crc32: crc32fast::hash(&bytes) });
    }
    Ok(Content::File { mode: found.permissions().mode() & 0o777, chunks })
}

impl Files {
    /// Copies what is in `from` into `to`, between the changes `before` and `after`. No job may be able to write to `from`.
    pub fn send_tree(
        &self,
        from: &Path,
        to: &Path,
        before: &[Change],
        after: &[Change],
    ) -> io::Result<SentTree> {
        let mut tree = Vec::new();
        for (path, kind) in local_paths(from)? {
            let from = from.join(&path);
            tree.push(TreeEntry { content: describe(&from, kind)?, from, to: to.join(path) });
        }
        self.send_entries(&tree, &[before, &[Change::Directory { path: path_bytes(to) }]].concat(), after)
    }

    /// Like [`Self::send_tree`], for one file. Follows a link.
    pub fn send_program(&self, from: &Path, to: &Path, after: &[Change]) -> io::Result<SentTree> {
        let content = describe(from, fs::metadata(from)?.file_type())?;
        self.send_entries(&[TreeEntry { content, from: from.to_owned(), to: to.to_owned() }], &[], after)
    }

    fn send_entries(&self, tree: &[TreeEntry], before: &[Change], after: &[Change]) -> io::Result<SentTree> {
        let chunks = Vec::from_iter(tree.iter().flat_map(|entry| match &entry.content {
            Content::File { chunks, .. } => &chunks[..],
            Content::Directory | Content::Link(_) | Content::GitConfig(_) => &[],
        }));
        let total_bytes = chunks.iter().map(|id| u64::from(id.size)).sum();
        self.with_link(|link| {
            let mut missing = find_missing(self, link, &chunks)?;
            let sent_bytes = missing.iter().map(|id| u64::from(id.size)).sum();
            let written = self.write_over(link, &mut |sender| {
                before.iter().try_for_each(|change| sender.send(change))?;
                tree.iter().try_for_each(|entry| send_entry(sender, entry, &mut missing))?;
                after.iter().try_for_each(|change| sender.send(change))
            })?;
            Ok(SentTree { total_bytes, sent_bytes, written })
        })
    }
}

fn find_missing<'a>(files: &Files, link: &Link, chunks: &[&'a ChunkId]) -> io::Result<HashSet<&'a ChunkId>> {
    let mut missing = HashSet::new();
    for batch in chunks.chunks(BATCH_LENGTH) {
        let mut channel =
            files.request(link, &Request::FindChunks { chunks: batch.iter().copied().cloned().collect() })?;
        let has: Vec<bool> = message::receive(&mut channel.reader, MAX_AGENT_MESSAGE)?;
        missing.extend(
            batch.iter().enumerate().filter(|(at, _)| has.get(*at) != Some(&true)).map(|(_, id)| *id),
        );
    }
    Ok(missing)
}

fn send_entry(
    sender: &mut ChangeSender<'_>,
    TreeEntry { content, from, to }: &TreeEntry,
    missing: &mut HashSet<&ChunkId>,
) -> io::Result<()> {
    let path = path_bytes(to);
    match content {
        Content::Directory => sender.send(&Change::Directory { path }),
        Content::Link(target) => sender.send(&Change::Link { path, target: path_bytes(target) }),
        Content::GitConfig(text) => sender.send_file(to, 0o644, text.len() as u64, &text[..]),
        Content::File { mode, chunks } => {
            let mut offset = 0;
            for id in chunks {
                if missing.remove(id) {
                    let mut file = File::open(from)?;
                    file.seek(SeekFrom::Start(offset))?;
                    sender.send_with_bytes(&Change::Chunk { id: id.clone() }, id.size.into(), file)?;
                }
                offset += u64::from(id.size);
            }
            sender.send(&Change::FileOfChunks { path, mode: *mode, chunks: chunks.clone() })
        }
    }
}
