//! Asks package managers whether they still resolve what a snapshot has.

mod container;

use std::collections::BTreeSet;
use std::io;

use attempt::attempt_state::RunningAttempt;
use job_protocol::resolver_logs::{APT_FILE, AptCall, PIP_FILE};
use shortcuts::resolutions::pip_log::PipLog;
use shortcuts::resolutions::{Change, Resolutions, Resolver, Unprovable, apt, pip};
use traced::blocking;

use crate::machine::ContainerMachine;
use container::{Answers, AskError};

/// Completes the sentence "no snapshot: ...".
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error(transparent)]
    Unprovable(#[from] Unprovable),
    /// The answers differ at once, so no job could use the snapshot.
    #[error(transparent)]
    Outdated(#[from] Outdated),
    #[error("cannot read the log of a package manager: {0}")]
    Log(#[from] io::Error),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Outdated {
    #[error(transparent)]
    Changed(#[from] Change),
    #[error("cannot check for new packages: {0}")]
    Unknown(#[from] AskError),
}

/// Returns what `resolvers` have resolved in a builder whose steps have ended. `image` is that of its snapshot.
pub(super) async fn record(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    image: &str,
    resolvers: &BTreeSet<Resolver>,
) -> Result<Resolutions, RecordError> {
    let mut log = PipLog::default();
    if resolvers.contains(&Resolver::Pip) {
        log = read_log(running, PIP_FILE, PipLog::parse).await?;
    }
    let mut apt = apt::Questions::default();
    if resolvers.contains(&Resolver::Apt) {
        apt = read_log(running, APT_FILE, parse_apt_calls).await?;
    }

    let pages = log.floating_pages();
    if pages.is_empty() && apt.updates.is_empty() {
        return Ok(Resolutions::default());
    }

    let asked = Box::pin(container::ask(machine, running, image, pages, &apt)).await;
    let answers = asked.map_err(Outdated::Unknown)?;
    check_apt(&apt, &answers).map_err(Outdated::Changed)?;
    let pip = pip::record(&log, &answers.listings).map_err(Outdated::Changed)?;
    Ok(Resolutions { pip, apt })
}

/// Checks that a fresh machine would install what the snapshot with this `image` has. Returns the image to use instead,
/// if apt's lists have changed in other packages.
pub(super) async fn check(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    image: &str,
    resolutions: &Resolutions,
) -> Result<Option<String>, Outdated> {
    if resolutions.is_empty() {
        return Ok(None);
    }

    let pages = resolutions.pip.iter().map(|page| page.url.clone()).collect();
    let answers = Box::pin(container::ask(machine, running, image, pages, &resolutions.apt)).await?;
    pip::check(&resolutions.pip, &answers.listings)?;
    check_apt(&resolutions.apt, &answers)?;

    let Some(lists) = answers.lists else { return Ok(None) };
    Ok(Some(container::add_lists(machine, image, lists).await?))
}

fn check_apt(questions: &apt::Questions, answers: &Answers) -> Result<(), Change> {
    let mut pairs = questions.installs.iter().zip(&answers.simulations);
    pairs.try_for_each(|(install, simulation)| install.check(simulation))
}

fn parse_apt_calls(text: &str) -> Result<apt::Questions, Unprovable> {
    apt::Questions::from_calls(&AptCall::decode_all(text).ok_or(Unprovable::NoAptLog)?)
}

async fn read_log<T: Send + 'static>(
    running: &RunningAttempt,
    name: &'static str,
    parse: fn(&str) -> Result<T, Unprovable>,
) -> Result<T, RecordError> {
    let directories = running.directories.clone();
    let read = move || Ok(parse(&container::read_text(directories.open_control_file(name)?)?));
    Ok(blocking(read).await??)
}
