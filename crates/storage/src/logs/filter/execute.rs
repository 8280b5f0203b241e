//! Executes the workflow commands that the filter finds in a step's output.

use domain::{Annotation, Release};
use workflow::steps::commands::{self, Command};

use super::{Filter, Heard};
use crate::logs::mask::{self, State};
use crate::logs::problems::warning;
use crate::logs::scan::{Cover, Line};

/// Maximum number of masks that a job may add, because each one rebuilds the automaton.
pub(super) const MAX_ADDED: usize = 500;

/// Maximum number of annotations per level and order. No more are stored for a step.
const MAX_TOLD: usize = 10;

impl Filter {
    /// Applies a command that was found before a restart.
    pub(in crate::logs) fn remember(&mut self, command: &Command) {
        match command {
            Command::Mask(secret) => self.learn(secret),
            Command::Stop(token) => self.stopped = Some(token.clone()).filter(|token| !token.is_empty()),
            // It has worked before.
            Command::Matchers { add, remove } => drop(self.problems.change(add, remove)),
            _ => {}
        }
    }

    /// Ends an order. `::stop-commands::` does not apply to the next one.
    pub(in crate::logs) fn order_is_over(&mut self) {
        self.stopped = None;
    }

    /// Handles a complete line that starts like a command. `ending` is the length of its line end. Returns false if
    /// it is plain text after all.
    pub(super) fn obey(&mut self, of: usize, ending: u64, spool_end: u64, heard: &mut Vec<Heard>) -> bool {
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
    pub(super) fn annotate(&mut self, annotation: Annotation) -> Option<Command> {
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
}
