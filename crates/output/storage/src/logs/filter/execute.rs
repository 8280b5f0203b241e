//! Executes the workflow commands that the filter finds in a step's output.

use domain::Annotation;
use workflow::steps::commands::{self, Command};

use super::{Filter, PositionedCommand};
use crate::logs::mask::{self, State};
use crate::logs::problem_matchers::warning;
use crate::logs::scan::{HiddenRange, LineKind};

/// Maximum number of `add-mask` values per job, because each one rebuilds the search automaton.
pub(super) const MAX_ADDED_MASKS: usize = 500;

/// Maximum number of annotations of each level that one process may report. Further ones are dropped.
const MAX_ANNOTATIONS_PER_LEVEL: usize = 10;

impl Filter {
    /// Applies a command that was found before a restart.
    pub(in crate::logs) fn replay_command(&mut self, command: &Command) {
        match command {
            Command::Mask(secret) => self.register_secret(secret),
            Command::Stop(token) => self.stop_token = Some(token.clone()).filter(|token| !token.is_empty()),
            // Cannot fail: the same change succeeded before the restart.
            Command::Matchers { add, remove } => drop(self.problems.change(add, remove)),
            _ => {}
        }
    }

    /// Ends any active `::stop-commands::`, so that it does not carry over to the container's next process.
    pub(in crate::logs) fn end_order(&mut self) {
        self.stop_token = None;
    }

    /// Executes a complete line that starts like a workflow command. `ending` is the length of the line
    /// terminator. Returns false if the line turns out to be plain text.
    pub(super) fn execute_line(
        &mut self,
        stream_at: usize,
        ending: u64,
        spool_end: u64,
        found_commands: &mut Vec<PositionedCommand>,
    ) -> bool {
        let scan = &mut self.streams[stream_at];
        let text = std::mem::take(&mut scan.text);
        scan.line = LineKind::Head;
        let to = scan.pos - ending;
        let from = scan.pos - ending - text.len() as u64;
        let line = String::from_utf8_lossy(&text);
        let line = line.trim_end_matches('\r');
        if let Some(token) = &self.stop_token {
            let resumes = commands::is_resume_token(line, token);
            if resumes {
                scan.commands.push_back((from, scan.pos));
                self.stop_token = None;
                found_commands.push((spool_end, Command::Stop(String::new())));
            }
            return resumes;
        }
        let Some(command) = commands::parse(line) else { return false };
        scan.commands.push_back((from, scan.pos));
        match &command {
            Command::Debug if !self.debug => scan.hide(HiddenRange { from, to: scan.pos, is_removed: true }),
            // A restart may execute a removed line again. That is safe only for a file that does not change.
            Command::AddMatcher(file) if file.contains(commands::OWN_MATCHER_FILE) => {
                scan.hide(HiddenRange { from, to: scan.pos, is_removed: true });
            }
            Command::Mask(secret) if line.starts_with(commands::OWN_MASK) => {
                scan.hide(HiddenRange { from, to: scan.pos, is_removed: true });
                self.add_mask(secret);
            }
            Command::Mask(secret) => {
                // If the command has properties, the value's position is unknown, so the whole line is
                // hidden.
                let value = commands::masked_bytes(&text).unwrap_or(text.len()) as u64;
                if value > 0 {
                    scan.hide(HiddenRange { from: to - value, to, is_removed: false });
                }
                self.add_mask(secret);
            }
            Command::Stop(token) => self.stop_token = Some(token.clone()).filter(|token| !token.is_empty()),
            _ => {}
        }
        found_commands.extend(self.prepare_for_storage(command).map(|command| (spool_end, command)));
        true
    }

    /// Converts a command into the form stored in the replay log, or None if it is not stored.
    fn prepare_for_storage(&mut self, command: Command) -> Option<Command> {
        let changed = match command {
            Command::Debug | Command::DisplayOnly => return None,
            Command::Annotate(mut reported) => {
                // Masked first, because a secret may look like a path.
                reported.file = self.problems.relative_path(&self.mask_text(&reported.file));
                return self.annotate(reported);
            }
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
        changed.map_or_else(|why| self.annotate(warning(format!("{:.1000}", self.mask_text(&why)))), Some)
    }

    /// Wraps an annotation in a command. Returns None if the limit for the annotation's level is reached.
    pub(super) fn annotate(&mut self, annotation: Annotation) -> Option<Command> {
        let count = &mut self.annotation_counts[annotation.level as usize];
        *count += 1;
        (*count <= MAX_ANNOTATIONS_PER_LEVEL).then_some(Command::Annotate(annotation))
    }

    fn register_secret(&mut self, secret: &str) {
        let why = match self.mask.add(secret) {
            Ok(new) => {
                self.added_masks += usize::from(new);
                (self.added_masks > MAX_ADDED_MASKS)
                    .then(|| format!("the job asks to mask more than {MAX_ADDED_MASKS} values (add-mask)"))
            }
            Err(mask::CapacityExceeded) => Some(format!(
                "the secrets and the values to mask (add-mask) take more than {} bytes in all encodings that are masked",
                mask::MAX_BYTES
            )),
        };
        self.unmasked = self.unmasked.take().or(why);
    }

    /// Executes a background step's line ahead of its output, if it is an `add-mask`. Returns the command to store.
    pub(in crate::logs) fn mask_early(&mut self, line: &[u8]) -> Option<Command> {
        let line = String::from_utf8_lossy(line);
        let Command::Mask(secret) = commands::parse(line.trim_end_matches(['\r', '\n']))? else {
            return None;
        };
        self.add_mask(&secret);
        Some(Command::Mask(secret))
    }

    /// Masks a secret of the node's, which does not count among those that the job may add.
    pub(in crate::logs) fn add_own_mask(&mut self, secret: &str) {
        let of_job = std::mem::take(&mut self.added_masks);
        self.add_mask(secret);
        self.added_masks = of_job;
    }

    fn add_mask(&mut self, secret: &str) {
        self.register_secret(secret);
        for scan in &mut self.streams {
            // The automaton was rebuilt, so rescan the recent bytes that may start a secret.
            let recent = std::mem::take(&mut scan.recent);
            scan.state = State::default();
            for (at, byte) in recent.iter().enumerate() {
                let found = self.mask.next(&mut scan.state, *byte) as u64;
                let to = scan.pos - (recent.len() - at - 1) as u64;
                if found > 0 {
                    scan.hide(HiddenRange { from: to - found, to, is_removed: false });
                }
            }
            let held = self.mask.partial_match_len(scan.state);
            scan.recent = recent[recent.len() - held..].to_vec();
        }
    }
}
