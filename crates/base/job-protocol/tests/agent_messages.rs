//! A job keeps its agent while its node is upgraded, so messages keep the bytes that release 0.4 gave them.
//! `golden/agent.txt` has a line for each sample.

use std::fmt::Debug;

use job_protocol::agent_wire::{
    Change, ChunkId, FileEntry, FileKind, Found, Instruction, JobStatus, MachineFacts, Request, SpoolPart,
    Written,
};
use job_protocol::message::{self, Bytes, Field};

fn assert_released<T: Field + Debug + PartialEq>(name: &str, samples: &[T]) {
    let mut lines = Vec::new();
    for sample in samples {
        let mut bytes = Vec::new();
        message::send(&mut bytes, sample).unwrap();
        assert_eq!(message::receive::<T>(&mut &bytes[..], bytes.len()).unwrap(), *sample);
        lines.push(format!("{name} {}", String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")))));
    }
    let released = include_str!("golden/agent.txt").lines().filter(|line| line.starts_with(name));
    assert_eq!(lines, Vec::from_iter(released));
}

fn bytes(text: &str) -> Bytes {
    Bytes(text.into())
}

#[test]
fn messages_of_the_node_keep_their_bytes() {
    let chunk = || ChunkId { digest: "d".into(), size: 8, crc32: 9 };
    let path = || bytes("p");
    let requests = [
        Request::Permits,
        Request::Instructions,
        Request::Spool { offset: 1 },
        Request::Shell,
        Request::Inspect { paths: vec![path()] },
        Request::List { directories: vec![path()] },
        Request::Read { paths: vec![path()] },
        Request::FindChunks { chunks: vec![chunk()] },
        Request::Write,
    ];
    assert_released("Request", &requests);
    let instructions = [
        Instruction::Start { plan: bytes("a"), variables: vec![("b".into(), "c".into())], now_ms: 1 },
        Instruction::Order { number: 1, order: bytes("a") },
        Instruction::StepDone { order: 1, exit_code: -2 },
        Instruction::Cancel,
        Instruction::Kill,
        Instruction::Pause { is_paused: true },
    ];
    assert_released("Instruction", &instructions);
    let changes = [
        Change::Directory { path: path() },
        Change::File { path: path(), mode: 1, modified_ms: 2, size: 3 },
        Change::Chunk { id: chunk() },
        Change::FileOfChunks { path: path(), mode: 1, chunks: vec![chunk()] },
        Change::Link { path: path(), target: bytes("t") },
        Change::HardLink { path: path(), target: bytes("t") },
        Change::Remove { path: path() },
        Change::Empty { path: path() },
        Change::RefreshIndex { path: path() },
        Change::RemoveIfEmpty { path: path() },
        Change::Last,
    ];
    assert_released("Change", &changes);
}

#[test]
fn messages_of_the_agent_keep_their_bytes() {
    let facts = MachineFacts {
        system: "s".into(),
        architecture: "a".into(),
        has_musl: true,
        cpus: 2,
        memory_mib: 3,
        directory: "d".into(),
        home: "h".into(),
        tool_cache: "t".into(),
        services_port: 4,
    };
    assert_released("Greeting", &[(facts, JobStatus { has_started: true, is_paused: false, now_ms: 5 })]);
    let parts = [SpoolPart::Data { bytes: bytes("a") }, SpoolPart::Ended { exit_code: 1, error: "e".into() }];
    assert_released("SpoolPart", &parts);
    assert_released("FileKind", &[FileKind::File, FileKind::Directory, FileKind::Link, FileKind::Other]);
    let entry = FileEntry {
        name: bytes("n"),
        kind: FileKind::Link,
        followed_kind: FileKind::File,
        link_target: bytes("t"),
        mode: 1,
        size: 2,
        modified_ms: 3,
    };
    let found =
        [Found::Entry { entry }, Found::End, Found::Content { size: 1 }, Found::Failed { why: "w".into() }];
    assert_released("Found", &found);
    assert_released("Written", &[Written::Done { plain_links: 1 }, Written::Failed { why: "w".into() }]);
}
