//! Chooses the line of a step's output that best explains why the step has failed.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::evidence::{self, Evidence, is_missing_command};
use crate::keywords::{self, first_word};
use crate::prefix;

/// A line that looks like an error belongs to an earlier one if it follows within this many lines.
const MAX_GAP_LINES: u64 = 3;
/// A mere complaint explains nothing if the step goes on for more lines than this.
const MAX_LINES_AFTER_COMPLAINT: u64 = 20;
const REMEMBERED_PREFIXES: usize = 8;

/// A line that may be the cause.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    evidence: Evidence,
    number: u64,
    /// The last line that belongs to it.
    last: u64,
}

/// What a line with an arrow or a hunk needs to know of the line before it.
#[derive(Debug, Clone, Copy, Default)]
struct PreviousLine {
    is_heading: bool,
    begins_diff: bool,
}

/// Takes the lines of one step in order.
#[derive(Debug, Clone, Default)]
pub struct Ranking {
    best: Option<Candidate>,
    /// Does not count indented lines, such as the frames of a stack.
    lines_after_best: u64,
    previous: PreviousLine,
    /// The last line in the current Go package that looked like a crash.
    last_go_crash: Option<u64>,
    first_warning: Option<u64>,
    is_in_diff: bool,
    /// Whether npm has named the code of an error of its own, and not yet its message.
    awaits_npm_message: bool,
    /// Hashes of the last different prefixes, the newest first.
    prefixes: [u64; REMEMBERED_PREFIXES],
}

impl Ranking {
    pub fn push(&mut self, number: u64, line: &[u8]) {
        keywords::with_plain_head(line, |text| self.push_text(number, text, true));
    }

    /// Only a new line can become the best. Returns what the line is by itself.
    pub(crate) fn push_text(&mut self, number: u64, whole: &str, is_new: bool) -> Option<Evidence> {
        let inner = prefix::split(whole).filter(|line| !line.is_ambiguous() || self.is_repeated(line.prefix));
        let text = inner.map_or(whole, |line| line.rest);
        let evidence = match (evidence::weigh(whole), inner.and_then(|line| evidence::weigh(line.rest))) {
            (Some(Evidence::Complaint), Some(own)) => Some(own),
            (outer, own) => outer.max(own),
        };
        if is_new
            && evidence == Some(Evidence::Warning)
            && (text.contains("WARNING") || text.contains("warning"))
        {
            self.first_warning.get_or_insert(number);
        }
        let found = self.find_with_context(number, text, evidence);
        self.lines_after_best += u64::from(!text.is_empty() && !text.starts_with([' ', '\t']));
        self.previous = PreviousLine {
            is_heading: is_new && !text.is_empty() && evidence != Some(Evidence::Warning),
            begins_diff: is_new && text.starts_with("--- "),
        };
        match found {
            Some((Evidence::Success, _)) => self.note_success(),
            Some((evidence, start)) if evidence >= Evidence::Complaint && (is_new || start < number) => {
                self.consider(Candidate { evidence, number: start, last: number }, is_missing_command(text));
            }
            _ => {}
        }
        evidence
    }

    /// Returns the evidence of a line together with the lines before it, and the number of the first of them.
    fn find_with_context(
        &mut self,
        number: u64,
        text: &str,
        own: Option<Evidence>,
    ) -> Option<(Evidence, u64)> {
        let (first, rest) = first_word(text);
        let before = number.saturating_sub(1);
        // A panic outside a test's own goroutine leaves no result line. Only the package's result shows that it was fatal.
        match first {
            "panic:" | "fatal" => self.last_go_crash = Some(number),
            "ok" | "PASS" | "FAIL" => {
                if let Some(crash) = self.last_go_crash.take().filter(|_| text.starts_with("FAIL\t")) {
                    return Some((Evidence::BuildError, crash));
                }
            }
            _ => {}
        }
        let is_diff_line = text.is_empty()
            || text.starts_with([' ', '+', '-', '@', '\\'])
            || matches!(first, "diff" | "index");
        self.is_in_diff &= is_diff_line && own != Some(Evidence::ResultLine);
        if self.is_in_diff {
            // The lines of a file say nothing about the step.
            self.best.iter_mut().for_each(|best| best.last = number);
            return None;
        }
        if let Some(warning) = self.first_warning.filter(|_| own.is_some() && evidence::blames_warnings(text))
        {
            return Some((Evidence::LooksLikeError, warning));
        }
        match first {
            // rustc and Ruff give the place of an error in the line after it.
            "-->" if self.previous.is_heading => Some((Evidence::BuildError, before)),
            "+++" if self.previous.begins_diff => {
                self.is_in_diff = true;
                Some((Evidence::LooksLikeError, before))
            }
            "npm" if own == Some(Evidence::Epilogue) => {
                self.is_npm_message(first_word(rest).1).then_some((Evidence::LooksLikeError, number))
            }
            _ => Some((own?, number)),
        }
    }

    /// npm begins with the code of its error. That of a script is a number, or `ELIFECYCLE`.
    fn is_npm_message(&mut self, text: &str) -> bool {
        match first_word(text) {
            ("code", code) => self.awaits_npm_message = code.starts_with('E') && code != "ELIFECYCLE",
            ("" | "errno" | "syscall" | "path", _) => {}
            _ => return std::mem::take(&mut self.awaits_npm_message) || text.starts_with("Missing script"),
        }
        false
    }

    fn consider(&mut self, new: Candidate, always_replaces: bool) {
        // The first error of a build causes the others. But a script goes on after the errors that it tolerates, so there
        // the last ones count.
        let is_apart =
            |best: &Candidate| always_replaces || new.number.saturating_sub(best.last) > MAX_GAP_LINES;
        match &mut self.best {
            Some(best) if new.evidence < best.evidence => return,
            Some(best)
                if new.evidence == best.evidence
                    && (new.evidence > Evidence::LooksLikeError || !is_apart(best)) =>
            {
                best.last = new.last;
            }
            best => *best = Some(new),
        }
        self.lines_after_best = 0;
    }

    /// An error after which something has passed was probably tolerated, so any later complaint replaces it.
    fn note_success(&mut self) {
        if let Some(best) = self.best.as_mut().filter(|best| best.evidence == Evidence::LooksLikeError) {
            best.evidence = Evidence::Success;
        }
    }

    fn is_repeated(&mut self, prefix: &str) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(prefix);
        let is_known = self.prefixes.contains(&hash);
        if !is_known {
            self.prefixes.rotate_right(1);
            self.prefixes[0] = hash;
        }
        is_known
    }

    /// Returns the number of the best line so far. None if no line stands out.
    #[must_use]
    pub fn best(&self) -> Option<u64> {
        let is_near_end = self.lines_after_best <= MAX_LINES_AFTER_COMPLAINT;
        self.best.filter(|best| best.evidence > Evidence::Complaint || is_near_end).map(|best| best.number)
    }
}
