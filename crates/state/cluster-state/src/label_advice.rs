//! Says what a job needs whose labels no node has, and suggests an entry for the policy's table `runs_on`.

use std::collections::BTreeSet;
use std::fmt;

use common::shell::quote_if_needed;
use domain::{FORKS_LABEL, JobDefinition, JobId, JobState, Labels, RepoId, kinds_of};

use crate::ClusterState;

/// A number with this many digits is taken for the id of a run.
const RUN_ID_DIGITS: usize = 7;

/// Why no node can take a job, and what would help.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LabelAdvice {
    /// No node has this label, and `nearest` could stand for it.
    Map { label: String, pattern: String, nearest: String },
    /// No node has this label, or any like it.
    AddNode { label: String },
    /// Each label is on some node, but no node has all.
    NoCommonNode(Labels),
}

impl LabelAdvice {
    /// Returns the label that no node has.
    pub(crate) fn unknown_label(&self) -> Option<&str> {
        match self {
            Self::Map { label, .. } | Self::AddNode { label } => Some(label),
            Self::NoCommonNode(_) => None,
        }
    }

    /// Returns the label that was probably meant, if the unknown one looks like a typo.
    pub(crate) fn meant_label(&self) -> Option<&str> {
        let Self::Map { label, nearest, .. } = self else { return None };
        is_misspelling(label, nearest).then_some(nearest)
    }

    /// Returns the command that maps the label.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        let Self::Map { pattern, nearest, .. } = self else { return None };
        let end_of_options = if pattern.starts_with('-') { "-- " } else { "" };
        // A workflow chooses the label, and an administrator may paste the command into a shell.
        Some(format!(
            "troupe queue map {end_of_options}{} {}",
            quote_if_needed(pattern),
            quote_if_needed(nearest)
        ))
    }
}

impl fmt::Display for LabelAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // GitHub shows 140 characters, so a long label stands only in the command.
            Self::Map { label, .. } => {
                let shown =
                    if label.len() <= 30 { format!("the label {label}") } else { "its label".to_owned() };
                let command = self.command().unwrap_or_default();
                match self.meant_label() {
                    Some(meant) => {
                        write!(f, "no node has {shown}; did you mean {meant}? Or map it: {command}")
                    }
                    None => write!(f, "no node has {shown}; map it: {command}"),
                }
            }
            Self::AddNode { label } => {
                write!(f, "no node has the label {label}; add such a node, or see `troupe queue map --help`")
            }
            Self::NoCommonNode(labels) => {
                write!(f, "no node has all of the labels {}", Vec::from_iter(labels.iter()).join(", "))
            }
        }
    }
}

impl ClusterState {
    /// Returns whether the job is queued, and no member or pool has its labels.
    #[must_use]
    pub fn lacks_node(&self, id: JobId) -> bool {
        let queued = self.jobs.get(&id).filter(|job| job.state == JobState::Queued);
        queued.is_some_and(|job| self.no_member_has_labels(&job.labels))
    }

    /// Call it only for a job whose labels no member has.
    #[must_use]
    pub fn label_advice(&self, job: &JobDefinition, repo: Option<RepoId>) -> LabelAdvice {
        let wanted = &job.labels;
        let offers = BTreeSet::from_iter(self.offered_labels());
        let is_offered = |label: &str| {
            offers.iter().flat_map(|offer| offer.iter()).any(|offered| offered.eq_ignore_ascii_case(label))
        };
        let unknown = Vec::from_iter(wanted.iter().filter(|label| !is_offered(label)));

        // The label that names a kind of machine is the one to mend first.
        let Some(label) =
            unknown.iter().max_by_key(|label| (!kinds_of(label).is_empty(), std::cmp::Reverse(**label)))
        else {
            return LabelAdvice::NoCommonNode(wanted.clone());
        };

        let known = Labels::from_iter(wanted.iter().filter(|label| is_offered(label)));
        let suitable = offers.into_iter().filter(|offer| offer.covers(&known, self.release));
        // The table is not applied to its own results, nor to the repository's labels.
        let leads_to_it = |asked: &&str| {
            self.policy()
                .runs_on_target(asked, self.release)
                .map_or(asked == label, |target| target.labels.contains(*label))
        };
        let of_repo = repo
            .and_then(|repo| self.repos.get(&repo))
            .is_some_and(|repo| repo.labels.iter().any(|own| own == *label));
        let asked = job.asked_labels().iter().find(leads_to_it).filter(|_| !of_repo);

        match asked.zip(suggest_mapping(label, suitable)) {
            Some((asked, (_, nearest))) => {
                LabelAdvice::Map { label: (*label).to_owned(), pattern: without_run_id(asked), nearest }
            }
            None => LabelAdvice::AddNode { label: (*label).to_owned() },
        }
    }
}

/// Returns a key for the table that covers `label`, and the label of `offers` that is nearest to it. None if no offer
/// is the kind of machine that the label names.
pub fn suggest_mapping<'a>(
    label: &str,
    offers: impl Iterator<Item = &'a Labels>,
) -> Option<(String, String)> {
    let kinds = kinds_of(label);
    let kinds_of_offer = |offer: &Labels| BTreeSet::from_iter(offer.iter().flat_map(kinds_of));
    let offers = Vec::from_iter(offers.filter(|offer| kinds_of_offer(offer).is_superset(&kinds)));

    // A label that names no system means Linux. The processor may be any, but the usual one goes first.
    let is_other_system =
        |offer: &&Labels| kinds_of_offer(offer).difference(&kinds).any(|kind| kind.is_system());
    let offers = offers.into_iter().filter(|offer| !is_other_system(offer));
    let candidates = offers.flat_map(|offer| offer.iter().map(move |own| (own, offer)));
    let candidates = candidates.filter(|(own, _)| *own != FORKS_LABEL && kinds_of(own).is_superset(&kinds));

    let plain = simplify(label);
    let rank = |(own, offer): &(&'a str, &Labels)| {
        let simple = simplify(own);
        let is_same_release = own.starts_with("ubuntu-") && plain.contains(simple.trim_end_matches("arm"));
        let is_usual_machine = kinds_of_offer(offer) == kinds;
        let is_general =
            (own.ends_with("-latest"), own.starts_with("ubuntu-2"), own.eq_ignore_ascii_case("linux"));
        (is_misspelling(label, own), is_usual_machine, is_same_release, is_general, *own)
    };
    let (nearest, _) = candidates.max_by_key(rank)?;
    Some((without_run_id(label), nearest.to_owned()))
}

fn is_misspelling(label: &str, offered: &str) -> bool {
    let plain = simplify(label);
    plain.len() > 4
        && !plain.contains(char::is_numeric)
        && strsim::damerau_levenshtein(&plain, &simplify(offered)) <= 1
}

/// Makes `Ubuntu-22.04` and `ubuntu2204` equal.
fn simplify(label: &str) -> String {
    label.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// Replaces each word that is a long number by `*`.
fn without_run_id(label: &str) -> String {
    let characters = Vec::from_iter(label.chars());
    let words = characters.chunk_by(|one, next| one.is_alphanumeric() == next.is_alphanumeric());
    let is_id = |word: &[char]| word.len() >= RUN_ID_DIGITS && word.iter().all(char::is_ascii_digit);
    words.flat_map(|word| if is_id(word) { &['*'][..] } else { word }).collect()
}
