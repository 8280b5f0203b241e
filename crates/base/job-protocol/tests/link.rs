//! The channels between a node and an agent, and the form of their messages.

use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::thread;

use job_protocol::agent_wire::{Change, ChunkId, Instruction, Request, SpoolPart};
use job_protocol::link::{Link, Side, WINDOW_BYTES};
use job_protocol::message::{self, Bytes, Field};

#[test]
fn unread_channel_holds_up_no_other_and_loses_nothing() -> io::Result<()> {
    let (from_node, to_agent) = io::pipe()?;
    let (from_agent, to_node) = io::pipe()?;
    let (node, _) = Link::start(Side::Node, from_agent, to_agent, || {})?;
    let (_, opened) = Link::start(Side::Agent, from_node, to_node, || {})?;
    let bytes = Vec::from_iter((0..3 * WINDOW_BYTES).map(|at| (at % 251) as u8));
    for mut channel in [node.open()?, node.open()?] {
        let bytes = bytes.clone();
        thread::spawn(move || channel.writer.write_all(&bytes));
    }
    for mut channel in Vec::from_iter(opened.iter().take(2)).into_iter().rev() {
        let mut received = Vec::new();
        channel.reader.read_to_end(&mut received)?;
        assert!(received == bytes);
    }
    Ok(())
}

#[test]
fn side_that_breaks_a_rule_loses_the_link() -> io::Result<()> {
    let frame = |kind: u8, channel: u32, length: u32| {
        [&[kind][..], &channel.to_le_bytes(), &length.to_le_bytes()].concat()
    };
    let data = [frame(1, 1, 1 << 16), vec![0; 1 << 16]].concat();
    for (stream, why) in [
        (frame(9, 1, 0), "unknown kind"),
        (frame(1, 1, u32::MAX), "too long"),
        (frame(0, 2, 0), "not its own"),
        ((0..1000).flat_map(|number| frame(0, 2 * number + 1, 0)).collect(), "too many channels"),
        ([frame(0, 1, 0), data.repeat(17)].concat(), "ignores a window"),
    ] {
        let (ended, end) = std::sync::mpsc::channel();
        let (link, _opened) =
            Link::start(Side::Node, Cursor::new(stream), io::sink(), move || ended.send(()).unwrap_or(()))?;
        end.recv().map_err(io::Error::other)?;
        let error = link.check().expect_err(why);
        assert!(error.kind() == ErrorKind::InvalidData && error.to_string().contains(why), "{why}: {error}");
    }
    Ok(())
}

/// A job keeps its agent while its node is upgraded.
#[test]
fn messages_keep_their_form() -> io::Result<()> {
    fn check<T: Field + PartialEq + std::fmt::Debug>(value: &T, expected: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::new();
        message::send(&mut bytes, value)?;
        assert_eq!(&bytes[4..], expected);
        assert_eq!(&message::receive::<T>(&mut &bytes[..], 100)?, value);
        Ok(())
    }
    check(&Request::Spool { offset: 258 }, b"\x02\x02\x01\0\0\0\0\0\0")?;
    check(&Instruction::Order { number: 7, order: Bytes(b"ab".into()) }, b"\x01\x07\0\0\0\x02\0\0\0ab")?;
    check(&SpoolPart::Ended { exit_code: -1, error: String::new() }, b"\x01\xff\xff\xff\xff\0\0\0\0")?;
    check(&Change::Last, b"\x0a")?;
    let chunks = vec![ChunkId { digest: "d".to_owned(), size: 2, crc32: 3 }];
    let file = Change::FileOfChunks { path: Bytes(b"/".into()), mode: 4, chunks };
    check(&file, b"\x03\x01\0\0\0/\x04\0\0\0\x01\0\0\0\x01\0\0\0d\x02\0\0\0\x03\0\0\0")
}
