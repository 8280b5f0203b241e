//! Reads a trace into the programs that a set-up has run. Pure.

use std::net::SocketAddr;
use std::path::Path;

use job_protocol::trace::{self, Access, Record};
use workflow::setup::Process;

use super::error::Obstacle;

#[derive(Debug, Default)]
pub(super) struct Program<'a> {
    /// The index of the program that has executed it.
    pub(super) parent: Option<usize>,
    pub(super) argv: Vec<String>,
    /// Whether its step belongs to a known set-up action.
    pub(super) is_in_action: bool,
    pub(super) has_pip_log: bool,
    pub(super) accesses: Vec<(Access, &'a Path)>,
    pub(super) peers: Vec<SocketAddr>,
    /// Words that may name a variable, each with the file that has it.
    pub(super) words: Vec<(&'a str, &'a Path)>,
}

impl Program<'_> {
    pub(super) fn process(&self) -> Process<'_> {
        Process::from_argv(&self.argv)
    }
}

/// `are_actions` says for each traced step whether it belongs to a known set-up action. A parent comes before its
/// children.
pub(super) fn read<'a>(bytes: &'a [u8], are_actions: &[bool]) -> Result<Vec<Program<'a>>, Obstacle> {
    let mut steps = are_actions.iter().copied();
    let mut all = Vec::new();
    let mut first_of_step = 0;
    let mut current = 0;

    for record in trace::decode(bytes) {
        if record == Record::Step {
            let is_in_action = steps.next().ok_or(Obstacle::IncompleteTrace)?;
            first_of_step = all.len();
            current = all.len();
            all.push(Program { is_in_action, ..Program::default() });
        }
        let program: &mut Program<'a> = all.get_mut(current).ok_or(Obstacle::IncompleteTrace)?;
        match record {
            Record::Step => {}
            Record::Executed => {
                let child = Program {
                    parent: Some(current),
                    is_in_action: program.is_in_action,
                    ..Program::default()
                };
                current = all.len();
                all.push(child);
            }
            Record::Switch(number) => current = first_of_step + number as usize,
            Record::Argument(argument) => program.argv.push(argument.to_string_lossy().into_owned()),
            Record::HasPipLog => program.has_pip_log = true,
            Record::Peer(address) => program.peers.push(address),
            Record::Word(word, file) => program.words.push((word, file)),
            Record::Access(access, path) => program.accesses.push((access, path)),
        }
    }
    if steps.next().is_some() { Err(Obstacle::IncompleteTrace) } else { Ok(all) }
}
