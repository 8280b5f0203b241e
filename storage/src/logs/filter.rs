//! Filters a step's output on its way to the log: masks secrets with `***` and finds workflow commands.
//!
//! Pieces of output leave in the order in which they came, each as soon as it cannot contain the start of a
//! secret or command. Pieces that share a secret leave together as a [`Group`], so that after a restart,
//! copying resumes after a group and never inside a secret. Must not depend on how logs are stored.

use std::collections::VecDeque;

use domain::{Annotation, Release, Timestamp};
use workflow::steps::commands::{self, Command};

use super::Listening;
use super::frame::Stream;
use super::mask::{self, Mask, State};
use super::problems::{Problems, warning};
use super::scan::{Cover, Line, Scan, shown};

/// Maximum length of a command, in bytes.
const MAX_LINE: usize = 64 * 1024;
/// Maximum number of bytes to hold back. Past that, anything that looks like the start of a secret is masked.
const MAX_HELD: usize = 512 * 1024;
/// The start of a secret is then masked if it has at least this many bytes. A shorter one reveals nothing.
const MIN_BEGINNING: u64 = 4;
/// No part of an annotation is cut to fewer bytes.
const MIN_CUT: usize = 255;
/// Maximum number of masks that a job may add, because each one rebuilds the automaton.
const MAX_ADDED: usize = 500;
/// Maximum number of annotations per level and order. No more are stored for a step.
const MAX_TOLD: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) at: Timestamp,
    pub(super) step: u16,
    pub(super) stream: Stream,
    /// Position in the spool after this piece.
    pub(super) spool_end: u64,
    pub(super) bytes: Vec<u8>,
}

/// Pieces that must be written together.
pub(super) type Group = Vec<Piece>;

/// A command, with the spool position after the piece that completed it.
pub(super) type Heard = (u64, Command);

#[derive(Debug, Default)]
pub(super) struct Filter {
    mask: Mask,
    added: usize,
    /// Whether to keep `::debug::` lines.
    debug: bool,
    release: Release,
    problems: Problems,
    /// Number of annotations in the current order, by level.
    told: [usize; 3],
    /// Token of `::stop-commands::`. Commands are ignored until this token or the end of the order.
    stopped: Option<String>,
    /// Why some secret cannot be masked.
    unmasked: Option<String>,
    streams: [Scan; 2],
    /// Pieces held back, with their positions in their streams.
    held: VecDeque<(u64, Piece)>,
    held_bytes: usize,
}

fn index(stream: Stream) -> usize {
    usize::from(stream == Stream::Stderr)
}

impl Filter {
    pub(super) fn new(Listening { secrets, debug, directories, release }: &Listening) -> Self {
        let (mask, left_out) = Mask::of(secrets);
        let unmasked = (!left_out.is_empty()).then(|| {
            let (names, most) = (left_out.join(", "), mask::MAX_BYTES);
            format!("the secrets take more than {most} bytes in all encodings that are masked: make {names} shorter")
        });
        let problems = Problems::new(directories.clone());
        Self { mask, debug: *debug, release: *release, problems, unmasked, ..Self::default() }
    }

    /// Why some secret cannot be masked. If set, no more output may be shown.
    pub(super) fn unmasked(&self) -> Option<&str> {
        self.unmasked.as_deref()
    }

    /// Applies a command that was found before a restart.
    pub fn remember(&mut self, command: &Command) {
        match command {
            Command::Mask(secret) => self.learn(secret),
            Command::Stop(token) => self.stopped = Some(token.clone()).filter(|token| !token.is_empty()),
            // It has worked before.
            Command::Matchers { add, remove } => drop(self.problems.change(add, remove)),
            _ => {}
        }
    }

    /// Ends an order. `::stop-commands::` does not apply to the next one.
    pub(super) fn order_is_over(&mut self) {
        self.stopped = None;
    }

    /// Continues in the middle of a line after a restart.
    pub(super) fn within_line(&mut self, stream: Stream) {
        self.streams[index(stream)].line = Line::Text;
    }

    #[cfg(test)]
    fn is_idle(&self) -> bool {
        self.held.is_empty()
    }

    /// Masks secrets in a text of the node. A long one may have been cut in the middle of a secret.
    pub(super) fn words(&self, words: &str) -> String {
        let (mut scan, mut state) = (Scan::default(), State::default());
        for (at, byte) in words.bytes().enumerate() {
            let (found, to) = (self.mask.next(&mut state, byte) as u64, at as u64 + 1);
            if found > 0 {
                scan.cover(Cover { from: to - found, to, gone: false });
            }
        }
        let (held, end) = (self.mask.held(state) as u64, words.len() as u64);
        if words.len() >= MIN_CUT && held >= MIN_BEGINNING {
            scan.cover(Cover { from: end - held, to: end, gone: false });
        }
        String::from_utf8_lossy(&shown(0, words.as_bytes(), &mut scan.covers)).into_owned()
    }

    /// Adds a piece of output and finds the commands in it.
    pub(super) fn push(&mut self, piece: Piece, heard: &mut Vec<Heard>) {
        let (of, end) = (index(piece.stream), piece.spool_end);
        let begin = self.streams[of].pos;
        let mut rest = piece.bytes.as_slice();
        while let Some((byte, after)) = rest.split_first() {
            let scan = &mut self.streams[of];
            if scan.line == Line::Text && scan.state == State::default() {
                // Nothing up to the end of this line can be a command.
                let matters = |byte: &u8| *byte == b'\n' || self.mask.starts_with(*byte);
                let text = rest.iter().position(matters).unwrap_or(rest.len());
                scan.pos += text as u64;
                self.problems.push(of, &rest[..text]);
                rest = &rest[text..];
                if text > 0 {
                    scan.recent.clear();
                    continue;
                }
            }
            self.byte(of, *byte, end, heard);
            rest = after;
        }
        self.held_bytes += piece.bytes.len();
        self.held.push_back((begin, piece));
        if self.held_bytes > MAX_HELD {
            self.give_up_holding();
        }
    }

    fn byte(&mut self, of: usize, byte: u8, end: u64, heard: &mut Vec<Heard>) {
        let scan = &mut self.streams[of];
        scan.pos += 1;
        if !self.mask.is_empty() {
            let found = self.mask.next(&mut scan.state, byte) as u64;
            if self.mask.held(scan.state) == 0 {
                scan.recent.clear();
            } else {
                scan.recent.push(byte);
            }
            if found > 0 {
                scan.cover(Cover { from: scan.pos - found, to: scan.pos, gone: false });
            }
        }
        if byte != b'\n' {
            self.problems.push(of, &[byte]);
        }
        match (scan.line, byte) {
            (_, b'\n') => self.end_line(of, end, heard),
            (Line::Text, _) => {}
            (Line::Masked, _) => match scan.covers.back_mut() {
                Some(last) if last.to + 1 >= scan.pos => last.to = scan.pos,
                _ => scan.cover(Cover { from: scan.pos - 1, to: scan.pos, gone: false }),
            },
            (Line::Head, _) => {
                scan.text.push(byte);
                scan.line = match scan.text.trim_ascii_start() {
                    b"::" | b"##[" => Line::Command,
                    b"" | b":" | b"#" | b"##" if scan.text.len() < 256 => Line::Head,
                    _ => Line::Text,
                };
            }
            (Line::Command, _) => {
                scan.text.push(byte);
                if scan.text.len() > MAX_LINE {
                    let masks = commands::masked_bytes(&scan.text).is_some();
                    let from = scan.pos - scan.text.len() as u64;
                    if masks {
                        scan.cover(Cover { from, to: scan.pos, gone: false });
                        let why =
                            format!("the job asks to mask a value of more than {MAX_LINE} bytes (add-mask)");
                        self.unmasked.get_or_insert(why);
                    }
                    scan.line = if masks { Line::Masked } else { Line::Text };
                }
            }
        }
        if self.streams[of].line == Line::Text {
            self.streams[of].text.clear();
        }
    }

    fn end_line(&mut self, of: usize, spool_end: u64, heard: &mut Vec<Heard>) {
        if self.streams[of].line == Line::Command && self.obey(of, 1, spool_end, heard) {
            return self.problems.skip_line(of);
        }
        self.streams[of].text.clear();
        self.streams[of].line = Line::Head;
        let found = self.problems.end_line(of);
        heard.extend(found.and_then(|found| self.annotate(found)).map(|command| (spool_end, command)));
    }

    /// Handles a complete line that starts like a command. `ending` is the length of its line end. Returns false if
    /// it is plain text after all.
    fn obey(&mut self, of: usize, ending: u64, spool_end: u64, heard: &mut Vec<Heard>) -> bool {
        let scan = &mut self.streams[of];
        let text = std::mem::take(&mut scan.text);
        scan.line = Line::Head;
        let (to, from) = (scan.pos - ending, scan.pos - ending - text.len() as u64);
        let line = String::from_utf8_lossy(&text);
        let line = line.trim_end_matches('\r');
        if let Some(token) = &self.stopped {
            let resumes = commands::resumes(line, token);
            if resumes {
                scan.commands.push_back((from, scan.pos));
                self.stopped = None;
                heard.push((spool_end, Command::Stop(String::new())));
            }
            return resumes;
        }
        let Some(command) = commands::parse(line) else { return false };
        scan.commands.push_back((from, scan.pos));
        match &command {
            Command::Debug if !self.debug => scan.cover(Cover { from, to: scan.pos, gone: true }),
            Command::Mask(secret) => {
                // With properties, the value is somewhere in the line.
                let value = commands::masked_bytes(&text).unwrap_or(text.len()) as u64;
                if value > 0 {
                    scan.cover(Cover { from: to - value, to, gone: false });
                }
                self.add_mask(secret);
            }
            Command::Stop(token) => self.stopped = Some(token.clone()).filter(|token| !token.is_empty()),
            _ => {}
        }
        heard.extend(self.for_journal(command).map(|command| (spool_end, command)));
        true
    }

    /// What the journal stores of a command. While a node may go back to release 0.2, only what that can read.
    fn for_journal(&mut self, command: Command) -> Option<Command> {
        let is_old = self.release < Release::THIRD;
        let changed = match command {
            Command::Debug | Command::Shown => return None,
            Command::Annotate(said) => return self.annotate(said),
            Command::Env(..) if is_old => return Some(Command::Refused("set-env")),
            Command::Path(_) if is_old => return Some(Command::Refused("add-path")),
            Command::AddMatcher(_) | Command::RemoveMatcher { .. } if is_old => return None,
            Command::AddMatcher(file) => self
                .problems
                .add(&file)
                .map_err(|why| format!("cannot use the problem matchers in {file}: {why}")),
            Command::RemoveMatcher { owner, file } => self
                .problems
                .remove(&owner, &file)
                .map_err(|why| format!("cannot remove problem matchers: {why}")),
            other => return Some(other),
        };
        changed.map_or_else(|why| self.annotate(warning(format!("{:.1000}", self.words(&why)))), Some)
    }

    /// None if the order has enough annotations of this level.
    fn annotate(&mut self, annotation: Annotation) -> Option<Command> {
        let told = &mut self.told[annotation.level as usize];
        *told += 1;
        (*told <= MAX_TOLD).then_some(Command::Annotate(annotation))
    }

    fn learn(&mut self, secret: &str) {
        let why = match self.mask.add(secret) {
            Ok(new) => {
                self.added += usize::from(new);
                (self.added > MAX_ADDED)
                    .then(|| format!("the job asks to mask more than {MAX_ADDED} values (add-mask)"))
            }
            Err(mask::NoRoom) => Some(format!(
                "the secrets and the values to mask (add-mask) take more than {} bytes in all encodings that are masked",
                mask::MAX_BYTES
            )),
        };
        self.unmasked = self.unmasked.take().or(why);
    }

    fn add_mask(&mut self, secret: &str) {
        self.learn(secret);
        for scan in &mut self.streams {
            // The automaton has changed, so bytes that may start a secret are read again.
            let recent = std::mem::take(&mut scan.recent);
            scan.state = State::default();
            for (at, byte) in recent.iter().enumerate() {
                let found = self.mask.next(&mut scan.state, *byte) as u64;
                let to = scan.pos - (recent.len() - at - 1) as u64;
                if found > 0 {
                    scan.cover(Cover { from: to - found, to, gone: false });
                }
            }
            let held = self.mask.held(scan.state);
            scan.recent = recent[recent.len() - held..].to_vec();
        }
    }

    /// Returns the groups that can be written now.
    pub(super) fn ready(&mut self) -> Vec<Group> {
        let known = [self.streams[0].known(&self.mask), self.streams[1].known(&self.mask)];
        for scan in &mut self.streams {
            let (surplus, held) = (scan.recent.len(), self.mask.held(scan.state));
            scan.recent.drain(..surplus - held.min(surplus));
        }
        let (mut whole, mut groups, mut taken) = ([true; 2], Vec::new(), 0);
        for at in 0..self.held.len() {
            let (begin, piece) = &self.held[at - taken];
            let of = index(piece.stream);
            let end = begin + piece.bytes.len() as u64;
            whole[of] = end <= known[of] && !self.streams[of].cuts(end);
            if end > known[of] {
                break;
            }
            if whole == [true; 2] {
                let count = at + 1 - taken;
                groups.push(self.take(count));
                taken = at + 1;
            }
        }
        groups
    }

    /// Ends an order and returns everything held back: nothing can complete a secret or command any more.
    pub(super) fn flush(&mut self, spool_end: u64, heard: &mut Vec<Heard>) -> Option<Group> {
        for of in 0..2 {
            if self.streams[of].line == Line::Command && self.obey(of, 0, spool_end, heard) {
                self.problems.skip_line(of);
            }
            let found = self.problems.end_step(of);
            heard.extend(found.and_then(|found| self.annotate(found)).map(|command| (spool_end, command)));
        }
        let group = self.take(self.held.len());
        (self.streams, self.told) = Default::default();
        Some(group).filter(|group| !group.is_empty())
    }

    fn give_up_holding(&mut self) {
        for scan in &mut self.streams {
            let held = self.mask.held(scan.state) as u64;
            if held >= MIN_BEGINNING {
                scan.cover(Cover { from: scan.pos - held, to: scan.pos, gone: false });
            }
            (scan.state, scan.line) =
                (State::default(), if scan.text.is_empty() { scan.line } else { Line::Text });
            scan.recent.clear();
            scan.text.clear();
        }
    }

    /// Removes the first `count` held pieces, with secrets masked.
    fn take(&mut self, count: usize) -> Group {
        let mut group = Vec::with_capacity(count);
        for (begin, mut piece) in self.held.drain(..count) {
            self.held_bytes -= piece.bytes.len();
            let scan = &mut self.streams[index(piece.stream)];
            let end = begin + piece.bytes.len() as u64;
            scan.commands.retain(|(_, to)| *to > end);
            piece.bytes = shown(begin, &piece.bytes, &mut scan.covers);
            group.push(piece);
        }
        group
    }
}

#[cfg(test)]
mod tests {
    use super::super::scan::MASKED;
    use super::*;

    /// Filters pieces of both streams. Returns the output of each stream, the groups and the commands.
    fn through(filter: &mut Filter, pieces: &[(Stream, &[u8])]) -> ([Vec<u8>; 2], Vec<Group>, Vec<Command>) {
        let (mut heard, mut groups) = (Vec::new(), Vec::new());
        for (at, (stream, bytes)) in pieces.iter().enumerate() {
            let spool_end = at as u64 + 1;
            let piece =
                Piece { at: Timestamp(1), step: 0, stream: *stream, spool_end, bytes: bytes.to_vec() };
            filter.push(piece, &mut heard);
            groups.extend(filter.ready());
        }
        groups.extend(filter.flush(pieces.len() as u64, &mut heard));
        assert!(filter.is_idle());
        let ends: Vec<_> = groups.iter().flatten().map(|piece| piece.spool_end).collect();
        assert_eq!(ends, (1..=pieces.len() as u64).collect::<Vec<_>>(), "each once, in order");
        let mut out = [Vec::new(), Vec::new()];
        for piece in groups.iter().flatten() {
            out[index(piece.stream)].extend_from_slice(&piece.bytes);
        }
        (out, groups, heard.into_iter().map(|(_, command)| command).collect())
    }

    #[test]
    fn long_text_that_ends_in_the_middle_of_a_secret_is_masked() {
        let (filter, long) = (secret(&["hunter2"]), "x".repeat(MIN_CUT));
        assert_eq!(
            (filter.words(&format!("{long}hunte")), filter.words("hunt")),
            (long + "***", "hunt".to_owned())
        );
    }

    fn secret(words: &[&str]) -> Filter {
        let secrets = words.iter().map(|word| ("S".to_owned(), (*word).to_owned())).collect();
        Filter::new(&Listening { secrets, ..Listening::default() })
    }

    fn text(filter: &mut Filter, whole: &str, cuts: usize) -> String {
        let pieces: Vec<_> = whole.as_bytes().chunks(cuts).map(|bytes| (Stream::Stdout, bytes)).collect();
        String::from_utf8(through(filter, &pieces).0[0].clone()).unwrap_or_default()
    }

    #[test]
    fn secret_is_masked_wherever_the_output_is_split() {
        let whole = "say hunter2 and hunter and\nline one\nline two\nhunthunter2hunter2 end hunter";
        let wanted = "say *** and hunter and\n***\nhunt****** end hunter";
        for cuts in 1..whole.len() + 1 {
            assert_eq!(text(&mut secret(&["hunter2", "line one\nline two"]), whole, cuts), wanted, "{cuts}");
        }
    }

    #[test]
    fn two_streams_do_not_mix_and_their_order_stays() {
        let (out, groups, _) = through(
            &mut secret(&["secret"]),
            &[
                (Stream::Stdout, b"a se"),
                (Stream::Stderr, b"se"),
                (Stream::Stdout, b"cret b"),
                (Stream::Stderr, b"e"),
                (Stream::Stdout, b"tail"),
            ],
        );
        assert_eq!(out, [b"a *** btail".to_vec(), b"see".to_vec()]);
        let sizes: Vec<_> = groups.iter().map(Vec::len).collect();
        assert_eq!(sizes, [3, 1, 1], "nothing goes on in the middle of a secret");
    }

    #[test]
    fn a_mask_holds_from_its_line_on_and_is_not_shown_itself() {
        let whole =
            "tok-en before\n::add-mask::tok-en\nthen tok-en\r\n  ::add-mask::two%0Alines-of\nlines-of it\n";
        let wanted = "tok-en before\n::add-mask::***\nthen ***\r\n  ::add-mask::***\n*** it\n";
        for cuts in 1..whole.len() + 1 {
            assert_eq!(text(&mut Filter::default(), whole, cuts), wanted, "{cuts}");
        }
    }

    #[test]
    fn commands_are_heard_until_they_are_stopped() {
        let whole = b"::error::one\n::debug::hidden\n::stop-commands::T\n::error::no\n::T::\nx ::error::no\n::notice::two";
        for cuts in 1..whole.len() + 1 {
            let pieces: Vec<_> = whole.chunks(cuts).map(|bytes| (Stream::Stderr, bytes)).collect();
            let (out, _, heard) = through(&mut Filter::default(), &pieces);
            let messages: Vec<_> = heard
                .iter()
                .map(|command| match command {
                    Command::Annotate(said) => said.message.as_str(),
                    Command::Stop(token) => token.as_str(),
                    _ => "?",
                })
                .collect();
            assert_eq!(messages, ["one", "T", "", "two"], "{cuts}");
            assert!(!String::from_utf8_lossy(&out[1]).contains("hidden"), "{cuts}");
        }
    }

    #[test]
    fn commands_that_were_stopped_are_heard_again_in_the_next_order() {
        let mut filter = Filter::default();
        let first = b"::stop-commands::T\n::add-mask::tok-en\n";
        through(&mut filter, &[(Stream::Stdout, first)]);
        filter.order_is_over();
        assert_eq!(text(&mut filter, "::add-mask::tok-en\ntok-en\n", 64), "::add-mask::***\n***\n");
    }

    #[test]
    fn too_many_masks_are_reported_and_repeated_ones_do_not_count() {
        let masks = |count: usize| -> String {
            (0..count).map(|n| format!("::add-mask::value-{}\n", n % MAX_ADDED)).collect()
        };
        let mut filter = Filter::default();
        text(&mut filter, &masks(2 * MAX_ADDED), 4096);
        assert_eq!(filter.unmasked(), None);
        text(&mut filter, "::add-mask::one more\n", 4096);
        assert!(filter.unmasked().is_some_and(|why| why.contains("more than 500 values")));
        let mut filter = Filter::default();
        text(&mut filter, &format!("::add-mask::{}\n", "y".repeat(2 * MAX_LINE)), 4096);
        assert!(filter.unmasked().is_some_and(|why| why.contains("of more than 65536 bytes")));
        let secrets = [("BIG".to_owned(), "x".repeat(mask::MAX_BYTES))];
        let filter = Filter::new(&Listening { secrets: secrets.to_vec(), ..Listening::default() });
        assert!(filter.unmasked().is_some_and(|why| why.contains("make BIG shorter") && !why.contains("xx")));
    }

    #[test]
    fn held_output_is_limited() {
        let mut filter = secret(&["secret-of-some-length"]);
        let flood = vec![b'x'; 32 * 1024];
        let mut pieces: Vec<(Stream, &[u8])> = vec![(Stream::Stdout, b"secret-of-some")];
        pieces.extend((0..100).map(|_| (Stream::Stderr, flood.as_slice())));
        let (out, groups, _) = through(&mut filter, &pieces);
        assert_eq!(out[0], MASKED, "a beginning is taken for a secret");
        assert!(groups.len() > 50 && out[1].len() == 100 * flood.len(), "{}", groups.len());
        let long = [&b"::add-mask::"[..], &vec![b'y'; 2 * MAX_LINE], b"\nnext"].concat();
        let (out, _, heard) = through(&mut Filter::default(), &[(Stream::Stdout, &long)]);
        assert_eq!((out[0].as_slice(), heard), (&b"***\nnext"[..], vec![]));
    }
}
