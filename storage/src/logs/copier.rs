//! Copies output from a container's spool to the attempt's log, exactly once.
//!
//! Each frame of the log also has the spool position behind it, written in the same write. So after a
//! restart, the node reads from the log where to continue. The job can write into its spool, so the log's
//! size must not depend on it: output is capped, and so is the number of step events.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use domain::Timestamp;
use init::wire;
use tokio::sync::watch;
use workflow::steps::commands::Command;

use super::disk::fill;
use super::filter::{Filter, Group, Heard, Piece};
use super::frame::{Content, Frame, MAX_FRAME_BYTES, Stream};
use super::journal::{self, Event, Journal};
use super::spool::Spool;
use super::{Error, Limits, Written, written_later};

/// Bytes read from the log at a time when it is reopened. Larger than any frame.
const REPLAY_BYTES: usize = 4 * MAX_FRAME_BYTES;
/// Past the output cap, one marker is written to the log for this many bytes of spool, because the spool can
/// only be freed up to the last marker.
const MARK_BYTES: u64 = 64 * 1024 * 1024;
/// The log file may have twice the cap of output plus this many bytes, because each small piece of output
/// adds a frame header.
const FILE_BYTES: u64 = 1024 * 1024;
/// Set in a frame's spool position if the next frame belongs to the same group, because a secret spans both.
const GOES_ON: u64 = 1 << 63;

/// Result of one [`SpoolCopier::pump`].
#[derive(Debug, Default)]
pub struct Pumped {
    /// Everything except output, in order.
    pub events: Vec<Event>,
    /// Whether anything was copied. If so, call again at once.
    pub progressed: bool,
}

/// Progress of copying.
#[derive(Debug, Clone, Copy, Default)]
struct Place {
    /// Spool bytes read. The filter may still hold the last of them.
    read: u64,
    /// Spool bytes read and fully processed.
    spool: u64,
    /// Spool bytes that the log records as read.
    recorded: u64,
    /// Output bytes in the log.
    output: u64,
    /// Size of the log in bytes.
    file: u64,
    /// Output bytes dropped since the last marker.
    dropped: u64,
    /// Whether the log has a marker.
    marked: bool,
    /// Number of events from the init.
    events: usize,
}

/// The only writer of an attempt's log.
#[derive(Debug)]
pub struct SpoolCopier {
    log: File,
    log_path: PathBuf,
    spool: Spool,
    limits: Limits,
    /// None for a job without secrets whose output is not searched for commands.
    filter: Option<Filter>,
    journal: Journal,
    /// Number of frames in the log that are not output: steps that started or ended.
    notes: usize,
    written: watch::Sender<Written>,
    place: Place,
    /// Time and step of the last frame, used for markers.
    last: (Timestamp, u16),
}

impl SpoolCopier {
    /// Opens the log where an earlier process left it. Passes all earlier events to `seen`.
    pub(super) fn open(
        (log_path, journal_path, spool_path): (PathBuf, PathBuf, PathBuf),
        (limits, filter): (Limits, Option<Filter>),
        written: watch::Sender<Written>,
        seen: &mut dyn FnMut(Event),
    ) -> Result<Self, Error> {
        let opened = OpenOptions::new().read(true).append(true).create(true).open(&log_path);
        let log = opened.map_err(|source| Error::Io { path: log_path.clone(), action: "open", source })?;
        let failed = |source| Error::Io { path: journal_path.clone(), action: "open", source };
        let (mut place, mut within, mut notes) = (Place::default(), [false; 2], 0);
        let last = replay(&log, &log_path, &mut place, &mut |frame| match &frame.content {
            Content::Output(stream, bytes) => {
                within[usize::from(*stream == Stream::Stderr)] = bytes.last().is_some_and(|b| *b != b'\n');
            }
            Content::Dropped(_) => {}
            _ => (within, notes) = ([false; 2], notes + 1),
        })?;
        written.send_modify(|written| written.file_bytes = place.file);
        let (journal, events, told) = Journal::open(&journal_path, place.spool).map_err(failed)?;
        (place.read, place.spool, place.recorded) = (told, told, told);
        let mut copier = Self {
            log,
            log_path,
            spool: Spool::new(spool_path),
            limits,
            filter,
            journal,
            notes,
            written,
            place,
            last,
        };
        if let Some(filter) = &mut copier.filter {
            for (stream, _) in [Stream::Stdout, Stream::Stderr].into_iter().zip(within).filter(|(_, is)| *is)
            {
                filter.within_line(stream);
            }
        }
        for event in events {
            match &event {
                Event::Told(frame) => {
                    copier.place.events += usize::from(!is_piece(&frame.kind));
                    copier.filter.iter_mut().filter(|_| is_end(&frame.kind)).for_each(Filter::order_is_over);
                }
                Event::Heard(command) => {
                    copier.filter.iter_mut().for_each(|filter| filter.remember(command));
                }
                Event::Noted(_) => {}
            }
            seen(event);
        }
        copier.all_is_masked()?;
        Ok(copier)
    }

    fn all_is_masked(&self) -> Result<(), Error> {
        match self.filter.as_ref().and_then(Filter::unmasked) {
            Some(why) => Err(Error::Unmasked { why: why.to_owned() }),
            None => Ok(()),
        }
    }

    /// Number of frames in the log that are not output, including those written before a restart.
    #[must_use]
    pub fn notes(&self) -> usize {
        self.notes
    }

    #[must_use]
    pub fn output_bytes(&self) -> u64 {
        self.place.output
    }

    /// Copies new data from the spool, at most about one MiB. Valid data before an invalid frame is copied
    /// first. Blocking.
    ///
    /// # Errors
    /// [`Error::BadSpool`] if the spool has invalid data, [`Error::Io`] if a file fails, [`Error::Unmasked`]
    /// from the moment the job asks to mask more than is possible.
    pub fn pump(&mut self) -> Result<Pumped, Error> {
        self.all_is_masked()?;
        let bytes = self.spool.read(self.place.read)?;
        let (mut used, mut out, mut pumped, mut place) = (0, Vec::new(), Pumped::default(), self.place);
        let mut heard = Vec::new();
        loop {
            let (frame, len) = match self.next(&bytes[used..], &place) {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(why) if used == 0 => return Err(self.spool.bad(why)),
                Err(_) => break,
            };
            used += len;
            place.read += len as u64;
            let (at, step) = (Timestamp(frame.at_ms), frame.step);
            match output_of(frame) {
                Ok((stream, bytes)) => {
                    let piece = Piece { at, step, stream, spool_end: place.read, bytes };
                    let groups = self.filtered(piece, &mut heard)?;
                    groups.into_iter().for_each(|group| self.take(group, &mut place, &mut out));
                }
                Err(frame) => {
                    let rest = self.filter.as_mut().and_then(|f| f.flush(place.read, &mut heard));
                    self.all_is_masked()?;
                    self.filter.iter_mut().filter(|_| is_end(&frame.kind)).for_each(Filter::order_is_over);
                    rest.into_iter().for_each(|group| self.take(group, &mut place, &mut out));
                    self.last = (at, step);
                    self.mark(&mut place, &mut out);
                    self.hear(&mut heard, &mut pumped.events)?;
                    self.commit(&out, place)?;
                    out.clear();
                    place.spool = place.read;
                    place.events += usize::from(!is_piece(&frame.kind));
                    let begins = matches!(frame.kind, wire::FrameKind::OrderStarted { .. });
                    self.write_down(vec![(place.spool, Event::Told(frame))], &mut pumped.events)?;
                    (place.recorded, self.place) = (place.spool, place);
                    if begins {
                        // Report the start of a step before its output.
                        break;
                    }
                }
            }
        }
        if used > 0 {
            self.hear(&mut heard, &mut pumped.events)?;
            self.commit(&out, place)?;
            self.spool.free(self.place.recorded);
            pumped.progressed = true;
        }
        Ok(pumped)
    }

    /// Passes a piece of output through the filter and returns what can be written now.
    fn filtered(&mut self, piece: Piece, heard: &mut Vec<Heard>) -> Result<Vec<Group>, Error> {
        let Some(filter) = &mut self.filter else { return Ok(vec![vec![piece]]) };
        filter.push(piece, heard);
        let groups = filter.ready();
        self.all_is_masked()?;
        Ok(groups)
    }

    /// Writes commands to the journal before the output that contained them.
    fn hear(&mut self, heard: &mut Vec<Heard>, events: &mut Vec<Event>) -> Result<(), Error> {
        let heard: Vec<_> =
            heard.drain(..).map(|(place, command)| (place, Event::Heard(self.shown(command)))).collect();
        if heard.is_empty() { Ok(()) } else { self.write_down(heard, events) }
    }

    /// Masks secrets in annotations, because people see them.
    fn shown(&self, mut command: Command) -> Command {
        if let Command::Annotate(said) = &mut command {
            for text in [&mut said.message, &mut said.title, &mut said.file] {
                *text = self.masked(text);
            }
        }
        command
    }

    fn write_down(&mut self, entries: Vec<(u64, Event)>, events: &mut Vec<Event>) -> Result<(), Error> {
        let added =
            self.journal.add(&entries).map_err(|source| self.log_error("write the journal of", source))?;
        if !added {
            let limit = journal::MAX_BYTES;
            return Err(self.spool.bad(format!("events and commands exceed {limit} bytes in total")));
        }
        events.extend(entries.into_iter().map(|(_, event)| event));
        Ok(())
    }

    /// Stores data in the journal for this node after a restart. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`], or [`Error::BadSpool`] if the journal is full.
    pub fn keep(&mut self, bytes: Vec<u8>) -> Result<(), Error> {
        self.write_down(vec![(self.place.spool, Event::Noted(bytes))], &mut Vec::new())
    }

    /// Decodes the next complete frame. The error is a message for people.
    fn next(&self, bytes: &[u8], place: &Place) -> Result<Option<(wire::Frame, usize)>, String> {
        let Some((frame, len)) = wire::Frame::decode(bytes).map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let output = matches!(frame.kind, wire::FrameKind::Stdout(_) | wire::FrameKind::Stderr(_));
        let most = self.limits.events;
        if !output && !is_piece(&frame.kind) && place.events >= most {
            return Err(format!("more than {most} events, the limit"));
        }
        Ok(Some((frame, len)))
    }

    /// Replaces secrets in a text by `***`.
    #[must_use]
    pub fn masked(&self, words: &str) -> String {
        self.filter.as_ref().map_or_else(|| words.to_owned(), |filter| filter.words(words))
    }

    /// Writes a message of the node to a step's standard error, within the output cap, followed by `note`.
    /// Blocking.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn say(&mut self, at: Timestamp, step: u16, words: &str, note: Option<Content>) -> Result<(), Error> {
        let (mut out, mut place) = (Vec::new(), self.place);
        self.last = (at, step);
        self.mark(&mut place, &mut out);
        for piece in self.masked(words).as_bytes().chunks(MAX_FRAME_BYTES) {
            let bytes = piece[..piece.len().min(self.room(&place))].to_vec();
            if !bytes.is_empty() {
                self.put(Content::Output(Stream::Stderr, bytes), &mut place, &mut out);
            }
        }
        let noted = usize::from(note.is_some());
        if let Some(note) = note {
            self.put(note, &mut place, &mut out);
        }
        self.commit(&out, place)?;
        self.notes += noted;
        Ok(())
    }

    /// Writes output of a step that the node itself runs. Commands in it take effect. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::BadSpool`] if there are too many commands, and [`Error::Unmasked`] as in
    /// [`SpoolCopier::pump`].
    pub fn output(
        &mut self,
        at: Timestamp,
        step: u16,
        stream: Stream,
        bytes: Vec<u8>,
    ) -> Result<Vec<Event>, Error> {
        let (mut out, mut place, mut heard) = (Vec::new(), self.place, Vec::new());
        for bytes in bytes.chunks(MAX_FRAME_BYTES / 2).map(<[u8]>::to_vec) {
            let piece = Piece { at, step, stream, spool_end: place.read, bytes };
            let groups = self.filtered(piece, &mut heard)?;
            groups.into_iter().for_each(|group| self.take(group, &mut place, &mut out));
        }
        let mut events = Vec::new();
        self.hear(&mut heard, &mut events)?;
        self.commit(&out, place)?;
        Ok(events)
    }

    /// Syncs everything copied so far to disk. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn sync(&mut self) -> Result<(), Error> {
        let (mut out, mut place) = (Vec::new(), self.place);
        self.mark(&mut place, &mut out);
        self.commit(&out, place)?;
        self.log.sync_data().map_err(|source| self.log_error("sync", source))
    }

    /// Encodes output for the log, up to the cap. All frames of a group but the last are marked as continued:
    /// without the last one, the group does not count.
    fn take(&mut self, group: Group, place: &mut Place, out: &mut Vec<u8>) {
        let end = group.last().map_or(place.spool, |piece| piece.spool_end);
        let shown = group.iter().rposition(|piece| !piece.bytes.is_empty());
        for (at, piece) in group.into_iter().enumerate() {
            self.last = (piece.at, piece.step);
            let mut bytes = piece.bytes;
            let kept = bytes.len().min(self.room(place));
            place.dropped += (bytes.len() - kept) as u64;
            bytes.truncate(kept);
            // Masking a very short secret makes output longer.
            while bytes.len() > MAX_FRAME_BYTES {
                place.spool = end | GOES_ON;
                self.put(Content::Output(piece.stream, bytes.drain(..MAX_FRAME_BYTES).collect()), place, out);
            }
            place.spool = if shown.is_some_and(|last| at < last) { end | GOES_ON } else { end };
            if !bytes.is_empty() {
                self.put(Content::Output(piece.stream, bytes), place, out);
            }
        }
        place.spool = end;
        place.recorded &= !GOES_ON;
        if !place.marked || place.spool - place.recorded >= MARK_BYTES {
            self.mark(place, out);
        }
    }

    /// Adds a marker with the number of bytes dropped since the last one.
    fn mark(&self, place: &mut Place, out: &mut Vec<u8>) {
        if place.dropped > 0 {
            place.marked = true;
            let dropped = std::mem::take(&mut place.dropped);
            self.put(Content::Dropped(dropped), place, out);
        }
    }

    fn put(&self, content: Content, place: &mut Place, out: &mut Vec<u8>) {
        let ((at, step), before) = (self.last, out.len());
        let frame = Frame { at, step, spool_end: place.spool, offset: place.output, content };
        frame.encode(out);
        place.output += frame.output_len();
        place.file += (out.len() - before) as u64;
        place.recorded = place.spool;
    }

    /// How many more bytes of output the log may have.
    fn room(&self, place: &Place) -> usize {
        if place.file >= self.limits.output.saturating_mul(2).saturating_add(FILE_BYTES) {
            return 0;
        }
        self.limits.output.saturating_sub(place.output) as usize
    }

    /// Writes frames to the log and updates the progress.
    fn commit(&mut self, out: &[u8], place: Place) -> Result<(), Error> {
        if !out.is_empty() {
            if let Err(source) = self.log.write_all(out) {
                // A partial frame would make everything after it unreadable.
                if let Err(error) = self.log.set_len(self.place.file) {
                    tracing::warn!(path = %self.log_path.display(), %error, "cannot remove a partial frame from a log");
                }
                return Err(self.log_error("write", source));
            }
            self.written.send_modify(|written| written.file_bytes = place.file);
        }
        self.place = place;
        Ok(())
    }

    fn log_error(&self, action: &'static str, source: io::Error) -> Error {
        Error::Io { path: self.log_path.clone(), action, source }
    }
}

/// Reads an existing log in parts and truncates an incomplete frame or group at its end, which will be copied
/// from the spool again. Returns the time and step of the last frame.
fn replay(
    log: &File,
    path: &Path,
    place: &mut Place,
    seen: &mut dyn FnMut(&Frame),
) -> Result<(Timestamp, u16), Error> {
    let failed = |action| move |source| Error::Io { path: path.to_owned(), action, source };
    let (mut bytes, mut last) = (vec![0; REPLAY_BYTES], (Timestamp(0), 0));
    // Frames of a group are passed on only when the group is complete.
    let (mut group, mut whole) = (Vec::new(), 0);
    loop {
        let filled = fill(log, &mut bytes, place.file).map_err(failed("read"))?;
        let mut used = 0;
        while let Some((frame, len)) = Frame::decode(&bytes[used..filled]) {
            used += len;
            let goes_on = frame.spool_end & GOES_ON != 0;
            group.push(frame);
            if goes_on {
                continue;
            }
            whole = place.file + used as u64;
            for frame in group.drain(..) {
                last = (frame.at, frame.step);
                place.output += frame.output_len();
                place.spool = frame.spool_end & !GOES_ON;
                place.marked |= matches!(frame.content, Content::Dropped(_));
                seen(&frame);
            }
        }
        if used == 0 {
            if Frame::is_later(&bytes[..filled]) {
                return Err(failed("read")(written_later()));
            }
            break;
        }
        place.file += used as u64;
    }
    place.file = whole;
    log.set_len(whole).map_err(failed("truncate"))?;
    Ok(last)
}

/// Parts of a file are not counted as events.
fn is_piece(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::File { .. })
}

fn is_end(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::OrderOver { .. })
}

/// Returns the output in a frame of the init, or the frame itself.
fn output_of(frame: wire::Frame) -> Result<(Stream, Vec<u8>), wire::Frame> {
    match frame.kind {
        wire::FrameKind::Stdout(bytes) => Ok((Stream::Stdout, bytes)),
        wire::FrameKind::Stderr(bytes) => Ok((Stream::Stderr, bytes)),
        _ => Err(frame),
    }
}
