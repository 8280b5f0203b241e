//! Filters a step's output on its way to the log: masks secrets with `***` and finds workflow commands.
//!
//! Chunks of output keep their order. Each is released as soon as it cannot contain the start of a secret or
//! command. Chunks that share a secret are released together as a [`Group`], so that copying never resumes in
//! the middle of a secret after a restart.

mod execute;

use std::collections::VecDeque;

use domain::Timestamp;
use workflow::steps::commands::{self, Command};

use super::FilterSettings;
use super::frame::Stream;
use super::mask::{self, Mask, State};
use super::problem_matchers::ProblemScanner;
use super::scan::{HiddenRange, LineKind, StreamState, redact};

/// Maximum length of a command, in bytes.
const MAX_COMMAND_BYTES: usize = 64 * 1024;
/// Maximum number of bytes to hold back. Past that, anything that looks like the start of a secret is masked.
const MAX_HELD_BYTES: usize = 512 * 1024;
/// The start of a cut-off secret is masked if it has at least this many bytes. A shorter prefix reveals too
/// little.
const MIN_SECRET_PREFIX_BYTES: u64 = 4;
/// Annotation fields are never truncated below this length, so shorter texts are complete.
const MIN_TRUNCATED_BYTES: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) at: Timestamp,
    pub(super) step: u16,
    pub(super) stream: Stream,
    /// Position in the spool after this piece.
    pub(super) spool_end: u64,
    pub(super) bytes: Vec<u8>,
}

/// Pieces of output that must be written together, because a secret or command spans them.
pub(super) type Group = Vec<Piece>;

/// A workflow command, paired with the spool position just after the output that completed it.
pub(super) type PositionedCommand = (u64, Command);

#[derive(Debug, Default)]
pub(super) struct Filter {
    mask: Mask,
    added_masks: usize,
    /// Whether to keep `::debug::` lines.
    debug: bool,
    problems: ProblemScanner,
    /// Number of annotations that the current process has reported, indexed by level.
    annotation_counts: [usize; 3],
    /// The token of an active `::stop-commands::`. Commands are ignored until it appears or the process ends.
    stop_token: Option<String>,
    /// Set if a secret could not be masked. Holds the reason.
    unmasked: Option<String>,
    streams: [StreamState; 2],
    /// Output that may contain the start of a secret or command, with each piece's offset in its stream.
    held: VecDeque<(u64, Piece)>,
    held_bytes: usize,
}

fn stream_index(stream: Stream) -> usize {
    usize::from(stream == Stream::Stderr)
}

impl Filter {
    pub(super) fn new(FilterSettings { secrets, debug, directories, remote }: &FilterSettings) -> Self {
        let (mask, left_out) = Mask::from_secrets(secrets);
        let unmasked = (!left_out.is_empty()).then(|| {
            let names = left_out.join(", ");
            let limit = mask::MAX_BYTES;
            format!("the secrets take more than {limit} bytes in all encodings that are masked: make {names} shorter")
        });
        let problems = ProblemScanner::new(directories.clone(), remote.clone());
        Self { mask, debug: *debug, problems, unmasked, ..Self::default() }
    }

    /// Returns why a secret could not be masked, if that happened. No more output may be shown then.
    pub(super) fn unmasked(&self) -> Option<&str> {
        self.unmasked.as_deref()
    }

    /// Treats the rest of the current line as plain text, because copying resumed mid-line after a restart.
    pub(super) fn resume_mid_line(&mut self, stream: Stream) {
        self.streams[stream_index(stream)].line = LineKind::Text;
    }

    #[cfg(test)]
    fn is_idle(&self) -> bool {
        self.held.is_empty()
    }

    /// Masks secrets in a message from the node. Also masks a partial secret at the end of a long message,
    /// which may have been truncated.
    pub(super) fn mask_text(&self, words: &str) -> String {
        let mut scan = StreamState::default();
        let mut state = State::default();
        for (at, byte) in words.bytes().enumerate() {
            let found = self.mask.next(&mut state, byte) as u64;
            let to = at as u64 + 1;
            if found > 0 {
                scan.hide(HiddenRange { from: to - found, to, is_removed: false });
            }
        }
        let held = self.mask.partial_match_len(state) as u64;
        let end = words.len() as u64;
        if words.len() >= MIN_TRUNCATED_BYTES && held >= MIN_SECRET_PREFIX_BYTES {
            scan.hide(HiddenRange { from: end - held, to: end, is_removed: false });
        }
        String::from_utf8_lossy(&redact(0, words.as_bytes(), &mut scan.hidden_ranges)).into_owned()
    }

    pub(super) fn split_at_secrets(&self, host: &str) -> Vec<String> {
        self.mask.split_host(host)
    }

    /// Adds a piece of output and finds the commands in it.
    pub(super) fn push(&mut self, piece: Piece, found_commands: &mut Vec<PositionedCommand>) {
        let stream_at = stream_index(piece.stream);
        let end = piece.spool_end;
        let begin = self.streams[stream_at].pos;
        let mut rest = piece.bytes.as_slice();
        while let Some((byte, after)) = rest.split_first() {
            let scan = &mut self.streams[stream_at];
            if scan.line == LineKind::Text && scan.state == State::default() {
                // Fast path: this line is not a command, so skip to the next newline or possible start of a
                // secret.
                let matters = |byte: &u8| *byte == b'\n' || self.mask.starts_with(*byte);
                let text = rest.iter().position(matters).unwrap_or(rest.len());
                scan.pos += text as u64;
                self.problems.push(stream_at, &rest[..text]);
                rest = &rest[text..];
                if text > 0 {
                    scan.recent.clear();
                    continue;
                }
            }
            self.scan_byte(stream_at, *byte, end, found_commands);
            rest = after;
        }
        self.held_bytes += piece.bytes.len();
        self.held.push_back((begin, piece));
        if self.held_bytes > MAX_HELD_BYTES {
            self.release_held_output();
        }
    }

    fn scan_byte(
        &mut self,
        stream_at: usize,
        byte: u8,
        end: u64,
        found_commands: &mut Vec<PositionedCommand>,
    ) {
        let scan = &mut self.streams[stream_at];
        scan.pos += 1;
        if !self.mask.is_empty() {
            let found = self.mask.next(&mut scan.state, byte) as u64;
            if self.mask.partial_match_len(scan.state) == 0 {
                scan.recent.clear();
            } else {
                scan.recent.push(byte);
            }
            if found > 0 {
                scan.hide(HiddenRange { from: scan.pos - found, to: scan.pos, is_removed: false });
            }
        }
        if byte != b'\n' {
            self.problems.push(stream_at, &[byte]);
        }
        match (scan.line, byte) {
            (_, b'\n') => self.end_line(stream_at, end, found_commands),
            (LineKind::Text, _) => {}
            (LineKind::Masked, _) => match scan.hidden_ranges.back_mut() {
                Some(last) if last.to + 1 >= scan.pos => last.to = scan.pos,
                _ => scan.hide(HiddenRange { from: scan.pos - 1, to: scan.pos, is_removed: false }),
            },
            (LineKind::Head, _) => {
                scan.text.push(byte);
                scan.line = match scan.text.trim_ascii_start() {
                    b"::" | b"##[" => LineKind::Command,
                    b"" | b":" | b"#" | b"##" if scan.text.len() < 256 => LineKind::Head,
                    _ => LineKind::Text,
                };
            }
            (LineKind::Command, _) => {
                scan.text.push(byte);
                if scan.text.len() > MAX_COMMAND_BYTES {
                    let masks = commands::masked_bytes(&scan.text).is_some();
                    let from = scan.pos - scan.text.len() as u64;
                    if masks {
                        scan.hide(HiddenRange { from, to: scan.pos, is_removed: false });
                        let why = format!(
                            "the job asks to mask a value of more than {MAX_COMMAND_BYTES} bytes (add-mask)"
                        );
                        self.unmasked.get_or_insert(why);
                    }
                    scan.line = if masks { LineKind::Masked } else { LineKind::Text };
                }
            }
        }
        if self.streams[stream_at].line == LineKind::Text {
            self.streams[stream_at].text.clear();
        }
    }

    fn end_line(&mut self, stream_at: usize, spool_end: u64, found_commands: &mut Vec<PositionedCommand>) {
        if self.streams[stream_at].line == LineKind::Command
            && self.execute_line(stream_at, 1, spool_end, found_commands)
        {
            return self.problems.skip_line(stream_at);
        }
        self.streams[stream_at].text.clear();
        self.streams[stream_at].line = LineKind::Head;
        let found = self.problems.end_line(stream_at);
        found_commands
            .extend(found.and_then(|found| self.annotate(found)).map(|command| (spool_end, command)));
    }

    /// Returns the groups that can be written now.
    pub(super) fn take_ready_groups(&mut self) -> Vec<Group> {
        let known = [self.streams[0].decided_until(&self.mask), self.streams[1].decided_until(&self.mask)];
        for scan in &mut self.streams {
            let surplus = scan.recent.len();
            let held = self.mask.partial_match_len(scan.state);
            scan.recent.drain(..surplus - held.min(surplus));
        }
        let mut whole = [true; 2];
        let mut groups = Vec::new();
        let mut taken = 0;
        for at in 0..self.held.len() {
            let (begin, piece) = &self.held[at - taken];
            let stream_at = stream_index(piece.stream);
            let end = begin + piece.bytes.len() as u64;
            whole[stream_at] = end <= known[stream_at] && !self.streams[stream_at].is_inside_range(end);
            if end > known[stream_at] {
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

    /// Returns all held-back output and resets both streams. Called at each event from the container's init
    /// process, such as a step's end, because later output cannot complete an earlier secret or command.
    pub(super) fn flush(
        &mut self,
        spool_end: u64,
        found_commands: &mut Vec<PositionedCommand>,
    ) -> Option<Group> {
        for stream_at in 0..2 {
            if self.streams[stream_at].line == LineKind::Command
                && self.execute_line(stream_at, 0, spool_end, found_commands)
            {
                self.problems.skip_line(stream_at);
            }
            let found = self.problems.end_step(stream_at);
            found_commands
                .extend(found.and_then(|found| self.annotate(found)).map(|command| (spool_end, command)));
        }
        let group = self.take(self.held.len());
        (self.streams, self.annotation_counts) = Default::default();
        Some(group).filter(|group| !group.is_empty())
    }

    fn release_held_output(&mut self) {
        for scan in &mut self.streams {
            let held = self.mask.partial_match_len(scan.state) as u64;
            if held >= MIN_SECRET_PREFIX_BYTES {
                scan.hide(HiddenRange { from: scan.pos - held, to: scan.pos, is_removed: false });
            }
            scan.state = State::default();
            scan.line = if scan.text.is_empty() { scan.line } else { LineKind::Text };
            scan.recent.clear();
            scan.text.clear();
        }
    }

    /// Removes the first `count` held pieces, with secrets masked.
    fn take(&mut self, count: usize) -> Group {
        let mut group = Vec::with_capacity(count);
        for (begin, mut piece) in self.held.drain(..count) {
            self.held_bytes -= piece.bytes.len();
            let scan = &mut self.streams[stream_index(piece.stream)];
            let end = begin + piece.bytes.len() as u64;
            scan.commands.retain(|(_, to)| *to > end);
            piece.bytes = redact(begin, &piece.bytes, &mut scan.hidden_ranges);
            group.push(piece);
        }
        group
    }
}

#[cfg(test)]
mod tests {
    use super::super::scan::MASKED;
    use super::execute::MAX_ADDED_MASKS;
    use super::*;

    /// Filters pieces of both streams. Returns the output of each stream, the groups and the commands.
    fn through(filter: &mut Filter, pieces: &[(Stream, &[u8])]) -> ([Vec<u8>; 2], Vec<Group>, Vec<Command>) {
        let mut found_commands = Vec::new();
        let mut groups = Vec::new();
        for (at, (stream, bytes)) in pieces.iter().enumerate() {
            let spool_end = at as u64 + 1;
            let piece =
                Piece { at: Timestamp(1), step: 0, stream: *stream, spool_end, bytes: bytes.to_vec() };
            filter.push(piece, &mut found_commands);
            groups.extend(filter.take_ready_groups());
        }
        groups.extend(filter.flush(pieces.len() as u64, &mut found_commands));
        assert!(filter.is_idle());
        let ends: Vec<_> = groups.iter().flatten().map(|piece| piece.spool_end).collect();
        assert_eq!(ends, (1..=pieces.len() as u64).collect::<Vec<_>>(), "each once, in order");
        let mut out = [Vec::new(), Vec::new()];
        for piece in groups.iter().flatten() {
            out[stream_index(piece.stream)].extend_from_slice(&piece.bytes);
        }
        (out, groups, found_commands.into_iter().map(|(_, command)| command).collect())
    }

    #[test]
    fn long_text_that_ends_in_the_middle_of_a_secret_is_masked() {
        let filter = secret(&["hunter2"]);
        let long = "x".repeat(MIN_TRUNCATED_BYTES);
        assert_eq!(
            (filter.mask_text(&format!("{long}hunte")), filter.mask_text("hunt")),
            (long + "***", "hunt".to_owned())
        );
    }

    fn secret(words: &[&str]) -> Filter {
        let secrets = words.iter().map(|word| ("S".to_owned(), (*word).to_owned())).collect();
        Filter::new(&FilterSettings { secrets, ..FilterSettings::default() })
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
    fn mask_of_a_built_in_action_leaves_no_line() {
        let whole = format!("one\n{}tok-en\nthen tok-en\n", workflow::steps::commands::OWN_MASK);
        for cuts in 1..whole.len() + 1 {
            assert_eq!(text(&mut Filter::default(), &whole, cuts), "one\nthen ***\n", "{cuts}");
        }
    }

    #[test]
    fn commands_are_heard_until_they_are_stopped() {
        let whole = b"::error::one\n::debug::hidden\n::stop-commands::T\n::error::no\n::T::\nx ::error::no\n::notice::two";
        for cuts in 1..whole.len() + 1 {
            let pieces: Vec<_> = whole.chunks(cuts).map(|bytes| (Stream::Stderr, bytes)).collect();
            let (out, _, found_commands) = through(&mut Filter::default(), &pieces);
            let messages: Vec<_> = found_commands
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
        filter.end_order();
        assert_eq!(text(&mut filter, "::add-mask::tok-en\ntok-en\n", 64), "::add-mask::***\n***\n");
    }

    #[test]
    fn too_many_masks_are_reported_and_repeated_ones_do_not_count() {
        let masks = |count: usize| -> String {
            (0..count).map(|n| format!("::add-mask::value-{}\n", n % MAX_ADDED_MASKS)).collect()
        };
        let mut filter = Filter::default();
        text(&mut filter, &masks(2 * MAX_ADDED_MASKS), 4096);
        assert_eq!(filter.unmasked(), None);
        text(&mut filter, "::add-mask::one more\n", 4096);
        assert!(filter.unmasked().is_some_and(|why| why.contains("more than 500 values")));
        let mut filter = Filter::default();
        text(&mut filter, &format!("::add-mask::{}\n", "y".repeat(2 * MAX_COMMAND_BYTES)), 4096);
        assert!(filter.unmasked().is_some_and(|why| why.contains("of more than 65536 bytes")));
        let secrets = [("BIG".to_owned(), "x".repeat(mask::MAX_BYTES))];
        let filter = Filter::new(&FilterSettings { secrets: secrets.to_vec(), ..FilterSettings::default() });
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
        let long = [&b"::add-mask::"[..], &vec![b'y'; 2 * MAX_COMMAND_BYTES], b"\nnext"].concat();
        let (out, _, found_commands) = through(&mut Filter::default(), &[(Stream::Stdout, &long)]);
        assert_eq!((out[0].as_slice(), found_commands), (&b"***\nnext"[..], vec![]));
    }
}
