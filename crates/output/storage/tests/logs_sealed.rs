//! Tests that a log gives the same parts as a file and sealed, and that the index saves reads.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::{fs, io};

use domain::{AttemptId, Blob, JobId, Outcome, RunId, Timestamp};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use sha2::{Digest, Sha256};
use storage::blobs::{Blobs, ByteStream, Source};
use storage::logs::{
    Content, Cursor, FilterSettings, Frame, FrameRef, LineSplitter, LogStore, SealedReader, Selection, Stream,
};

const ATTEMPT: AttemptId = AttemptId { job: JobId { run: RunId(7), index: 0 }, number: 1 };

/// Remembers the size of each read.
#[derive(Clone)]
struct Counted(Blobs, Arc<Mutex<Vec<u64>>>);

impl Source for Counted {
    fn read(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<ByteStream>> {
        self.1.lock().unwrap().push(range.end - range.start);
        self.0.read(blob, range)
    }
}

/// Encodes two notes and some output for each step. The time is the position in `steps`.
fn frames(steps: &[u16], hashes: u64) -> Vec<u8> {
    let mut out = Vec::new();
    let mut offset = 0;
    for (at, step) in (0..).zip(steps) {
        // Hashes do not compress, and one byte in 256 is a newline.
        let bytes: Vec<[u8; 32]> =
            (0..hashes).map(|n| Sha256::digest(u64::to_le_bytes(offset + n)).into()).collect();
        for content in
            [Content::StepStarted, Content::StepStarted, Content::Output(Stream::Stdout, bytes.concat())]
        {
            let frame = Frame { at: Timestamp(at), step: *step, spool_end: 0, offset, content };
            frame.encode(&mut out);
            offset += frame.output_len();
        }
    }
    out
}

fn stored(frames: &[u8]) -> (tempfile::TempDir, LogStore, Counted, Blob) {
    let dir = tempfile::tempdir().unwrap();
    let store = LogStore::new(dir.path().join("logs"), 1 << 30);
    let blobs = Blobs::new(dir.path().join("blobs"));
    store.copy_writer(ATTEMPT).unwrap().0.append(frames).unwrap().sync().unwrap();
    let blob = store.seal(ATTEMPT, &blobs).unwrap().unwrap().blob;
    (dir, store, Counted(blobs, Arc::default()), blob)
}

async fn all(pieces: ByteStream) -> Vec<u8> {
    pieces.try_collect::<Vec<_>>().await.unwrap().concat()
}

fn output(frames: &[u8], Selection { from, step, since }: Selection) -> Vec<u8> {
    let wanted =
        FrameRef::all(frames).filter(|one| one.at >= since && step.is_none_or(|step| step == one.step));
    let parts = wanted.filter_map(|one| one.output.get(from.saturating_sub(one.offset) as usize..));
    parts.collect::<Vec<_>>().concat()
}

#[tokio::test]
async fn large_log_gives_every_selection_and_tail_from_few_blocks() {
    // The first step comes back at the end, as a post step does.
    let frames = frames(&[&[0; 2][..], &[1; 60], &[2; 20], &[0; 2]].concat(), 2000);
    let (_dir, store, source, blob) = stored(&frames);
    let open = async || SealedReader::open(source.clone(), blob).await.unwrap();
    for (from, step, since, most_mib) in [
        (0, None, 0, 6),
        (17 * 64_000, None, 0, 6),
        (5_000_001, None, 0, 2),
        (0, Some(0), 0, 3),
        (0, Some(7), 0, 1),
        (0, None, 80, 2),
        (100, Some(1), 40, 4),
        (u64::MAX, None, 0, 1),
    ] {
        let selection = Selection { from, step, since: Timestamp(since) };
        source.1.lock().unwrap().clear();
        let sealed = all(open().await.frames(selection)).await;
        let reads = source.1.lock().unwrap().clone();
        assert!(reads.len() <= 3 && reads.iter().sum::<u64>() < most_mib << 20, "{selection:?}: {reads:?}");
        assert!(sealed == all(store.frames(ATTEMPT, selection).await.unwrap()).await, "{selection:?}");
        let expected = output(&frames, selection);
        assert!(output(&sealed, Selection::default()) == expected, "{selection:?}");
        let lines: Vec<_> = expected.split_inclusive(|byte| *byte == b'\n').collect();
        for count in [0, 1, 700, 10_000, usize::MAX] {
            let from = open().await.tail(selection, count as u64).await.unwrap();
            assert_eq!(store.tail(ATTEMPT, selection, count as u64).await.unwrap(), from);
            let last = lines[lines.len().saturating_sub(count)..].concat();
            assert!(output(&frames, Selection { from, ..selection }) == last, "{count} of {selection:?}");
        }
    }
}

#[tokio::test]
async fn small_log_takes_one_read_and_a_torn_end_does_not_change_its_blob() {
    for whole in [frames(&[0, 1], 3), Vec::new()] {
        let (_dir, _, source, blob) = stored(&whole);
        let log = SealedReader::open(source.clone(), blob).await.unwrap();
        assert_eq!(all(log.frames(Selection::default())).await, whole);
        assert_eq!(source.1.lock().unwrap().len(), 1);
        assert_eq!(stored(&[&whole, &frames(&[2], 1)[..20]].concat()).3, blob);
    }
}

#[tokio::test]
async fn blob_of_another_format_is_refused() {
    let (_dir, _, Counted(blobs, _), blob) = stored(&frames(&[0], 1));
    let good = fs::read(blobs.path(&blob.digest)).unwrap();
    let later = [&good[..good.len() - 1], b"2"].concat();
    for bad in [&b""[..], &good[1..], &good[good.len() - 20..], &later] {
        let error = SealedReader::open(blobs.clone(), blobs.put(bad).unwrap()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }
}

#[test]
fn cursor_gives_each_frame_once_wherever_a_source_breaks() {
    let frames = frames(&[0, 1, 0], 1);
    for cut in 0..frames.len() {
        let mut cursor = Cursor::default();
        let mut read = cursor.push(&frames[..cut]).unwrap();
        assert_eq!(cursor.finish().is_ok(), read.len() == cut);
        for piece in Cursor::new(cursor.resume()).push(&frames).unwrap().chunks(7) {
            read.extend(cursor.push(piece).unwrap());
        }
        assert_eq!(read, frames, "cut at {cut}");
    }
}

#[tokio::test]
async fn output_that_masking_makes_longer_than_a_frame_stays_readable() {
    let (dir, store, ..) = stored(&[]);
    let listening =
        FilterSettings { secrets: vec![("S".to_owned(), "x".to_owned())], ..FilterSettings::default() };
    let mut copier =
        store.copier(ATTEMPT, &dir.path().join("spool"), 1, Some(&listening), &mut drop).unwrap();
    copier.output(Timestamp(1), 0, Stream::Stdout, b"xx\n".repeat(10_000)).unwrap();
    let frames = all(store.frames(ATTEMPT, Selection::default()).await.unwrap()).await;
    assert!(output(&frames, Selection::default()) == b"******\n".repeat(10_000));
}

#[tokio::test]
async fn outline_finds_steps_errors_and_lines_however_the_output_is_cut_into_frames() {
    let end = Content::StepFinished { exit_code: Some(1), signal: None, outcome: Outcome::Failed };
    let many = String::from_iter((5..=7000).map(|number| format!("{number:<99}\n")));
    let step = format!("error: guessed\n{}\n{many}::error::reported", "€".repeat(6000));
    for size in [29, 16_385, 60_000] {
        let text = |text: &str| {
            Vec::from_iter(
                text.as_bytes().chunks(size).map(|part| Content::Output(Stream::Stdout, part.into())),
            )
        };
        let parts =
            [text("set up"), vec![Content::StepStarted], text(&step), vec![end.clone()], text("fatal: x")];
        let mut frames = Vec::new();
        let mut offset = 0;
        for content in parts.concat() {
            let frame = Frame { at: Timestamp(1), step: 3, spool_end: 0, offset, content };
            frame.encode(&mut frames);
            offset += frame.output_len();
        }
        let (_dir, store, source, blob) = stored(&frames);
        let outline = SealedReader::open(source, blob).await.unwrap().outline().await.unwrap();
        assert_eq!(outline, store.outline(ATTEMPT).await.unwrap());
        let sections = outline.sections.iter().map(|one| (one.step, one.lines.clone(), one.first_error()));
        let expected = [(None, 1..2, None), (Some(3), 2..7002, Some(7001)), (None, 7002..7003, Some(7002))];
        assert_eq!(Vec::from_iter(sections), expected);
        for (number, expected) in [(4, "€".repeat(538)), (6500, format!("{:<99}", 6500))] {
            let start = outline.start_for(number);
            assert!(number - start.number < 3000);
            let mut lines = LineSplitter::new(start);
            let mut found = Vec::new();
            let rest = all(store.frames(ATTEMPT, Selection::from_offset(start.offset)).await.unwrap()).await;
            FrameRef::all(&rest).for_each(|frame| lines.push(&frame, |line| found.push(line.bytes.to_vec())));
            assert_eq!(found[(number - start.number) as usize], expected.as_bytes());
        }
    }
}
