//! What a node and an agent say to each other over a [`crate::link`] (docs/adr/0069).
//!
//! The agent's side of the stream begins with [`GREETING`]. The node then opens a channel for each [`Request`]. The agent
//! opens one for each connection of the job to the node's cache and artifact services. Paths are in their portable form:
//! `/C:/a/b` on Windows.
//!
//! A job keeps its agent while the node is upgraded, so these messages must never change. A variant may be added for jobs
//! that no earlier release could have started.

use crate::message::{Bytes, choice, record};

/// A login script may print other lines before this one.
pub const GREETING: &str = "troupe-agent 1\n";
/// Takes the place of [`GREETING`] if the machine no longer exists, or its agent has ended.
pub const GONE: &str = "troupe-agent gone\n";
/// Limits the node's messages. An order is the largest.
pub const MAX_NODE_MESSAGE: usize = crate::wire::MAX_ORDER + 1024;
/// Limits the agent's messages.
pub const MAX_AGENT_MESSAGE: usize = 2 * crate::wire::MAX_BODY;
/// How long a new machine waits for its node's first permit.
pub const FIRST_PERMIT_MS: u64 = 5 * 60 * 1000;

choice! {
    /// The first message in a channel that the node opens.
    Request {
        /// The agent sends its [`MachineFacts`] and [`JobStatus`]. Then it sends `true` whenever it wants a permit, and
        /// the node answers with the milliseconds for which the job may go on. They count from the agent's question, so
        /// a delay can only shorten them.
        0 => Permits,
        /// The node sends [`Instruction`]s.
        1 => Instructions,
        /// The agent sends [`SpoolPart`]s.
        2 => Spool { offset: u64 },
        /// Both send the messages of [`crate::shell`].
        3 => Shell,
        /// For each path, the agent sends an entry unless the path is missing, and then `End`. See [`Found`].
        4 => Inspect { paths: Vec<Bytes> },
        /// For each directory, the agent sends its entries and then `End`.
        5 => List { directories: Vec<Bytes> },
        /// For each path, the agent sends `Content` and then that many bytes. It follows links.
        6 => Read { paths: Vec<Bytes> },
        /// The agent answers with a `Vec<bool>` that says which of the chunks its machine has.
        7 => FindChunks { chunks: Vec<ChunkId> },
        /// The node sends [`Change`]s. The agent answers the last with [`Written`], or the first that fails.
        8 => Write,
    }
}

record! {
    MachineFacts {
        /// As Rust names it, such as `macos`.
        system: String,
        /// As Rust names it, such as `aarch64`.
        architecture: String,
        has_musl: bool,
        cpus: u32,
        memory_mib: u64,
        /// Belongs to this job alone, and is deleted with it.
        directory: String,
        home: String,
        tool_cache: String,
        /// The port on 127.0.0.1 that leads to the node's cache and artifact services.
        services_port: u16,
    }
}

record! {
    JobStatus {
        has_started: bool,
        is_paused: bool,
        /// By the machine's clock, in milliseconds since 1970.
        now_ms: u64,
    }
}

choice! {
    /// A repeated instruction has no further effect, so the node sends the latest of each kind over each new link.
    Instruction {
        /// `plan` is a [`crate::wire::Plan`]. The times in the spool count from the node's `now_ms`.
        0 => Start { plan: Bytes, variables: Vec<(String, String)>, now_ms: u64 },
        /// `order` is a [`crate::wire::Order`].
        1 => Order { number: u32, order: Bytes },
        2 => StepDone { order: u32, exit_code: i32 },
        3 => Cancel,
        /// Ends the job's processes. Its files stay.
        4 => Kill,
        5 => Pause { is_paused: bool },
    }
}

choice! {
    SpoolPart {
        0 => Data { bytes: Bytes },
        /// The spool is complete, and no process of the job is left. The codes are those of the init in a container.
        1 => Ended { exit_code: i32, error: String },
    }
}

choice! {
    #[derive(Copy)]
    FileKind {
        0 => File,
        1 => Directory,
        2 => Link,
        3 => Other,
    }
}

record! {
    FileEntry {
        /// Empty in the answer to `Inspect`.
        name: Bytes,
        kind: FileKind,
        /// Differs from `kind` only for a link: it is the kind of the target, or `Other` if there is none.
        followed_kind: FileKind,
        link_target: Bytes,
        mode: u32,
        size: u64,
        modified_ms: u64,
    }
}

choice! {
    Found {
        0 => Entry { entry: FileEntry },
        1 => End,
        2 => Content { size: u64 },
        /// Ends the answer.
        3 => Failed { why: String },
    }
}

record! {
    /// A part of a file that a machine may have from an earlier job.
    ChunkId {
        /// SHA-256, in hexadecimal.
        digest: String,
        size: u32,
        /// Lets the agent find a chunk that its disk has damaged.
        crc32: u32,
    }
}

choice! {
    /// Each change creates missing parent directories, and replaces what is in its way.
    Change {
        0 => Directory { path: Bytes },
        /// Followed by `size` bytes. A time of 0 stands for now.
        1 => File { path: Bytes, mode: u32, modified_ms: u64, size: u64 },
        /// Followed by the chunk's bytes.
        2 => Chunk { id: ChunkId },
        3 => FileOfChunks { path: Bytes, mode: u32, chunks: Vec<ChunkId> },
        4 => Link { path: Bytes, target: Bytes },
        5 => HardLink { path: Bytes, target: Bytes },
        6 => Remove { path: Bytes },
        /// Leaves an empty directory.
        7 => Empty { path: Bytes },
        /// Lets the machine's git, if it has one, record the times and inodes of a checkout's files.
        8 => RefreshIndex { path: Bytes },
        9 => RemoveIfEmpty { path: Bytes },
        10 => Last,
    }
}

choice! {
    Written {
        /// `plain_links` counts the links that became files with their target as content, as git writes them for a
        /// Windows user who may not create links.
        0 => Done { plain_links: u32 },
        1 => Failed { why: String },
    }
}
