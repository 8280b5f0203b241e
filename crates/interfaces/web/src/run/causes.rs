//! Groups the failures of a run's jobs by their cause. Pure.

use std::collections::{BTreeSet, HashMap};

use api::test_results::stable_text;

use super::matrix::Values;

/// One failed test of a job, or the job's own error.
pub struct Symptom<'a> {
    /// The job's position among the failed jobs.
    pub job: usize,
    /// The test's name, and its position among the job's failed tests.
    pub test: Option<(&'a str, usize)>,
    pub message: &'a str,
    pub matrix: &'a Values,
}

/// Symptoms that say the same. There is at least one.
pub struct Cause<'a> {
    pub(super) symptoms: Vec<Symptom<'a>>,
}

impl<'a> Cause<'a> {
    pub(super) fn jobs(&self) -> BTreeSet<usize> {
        self.symptoms.iter().map(|symptom| symptom.job).collect()
    }

    /// Returns the first symptom of each test.
    pub(super) fn tests(&self) -> Vec<&Symptom<'a>> {
        let mut seen = BTreeSet::new();
        self.symptoms.iter().filter(|one| one.test.is_some_and(|(name, _)| seen.insert(name))).collect()
    }

    /// Returns the messages that differ from the first in a matrix value.
    pub(super) fn other_wordings(&self) -> Vec<&'a str> {
        let mut seen = BTreeSet::new();
        let all = self.symptoms.iter().map(|symptom| symptom.message);
        all.filter(|message| seen.insert(stable_text(message))).skip(1).collect()
    }
}

/// Keeps the order of the symptoms. Different tests share a cause if they fail with one message in the same jobs.
pub fn group(symptoms: Vec<Symptom<'_>>) -> Vec<Cause<'_>> {
    let mut causes = Vec::<Cause<'_>>::new();
    let mut known = HashMap::new();
    for cause in group_across_jobs(symptoms) {
        let first = &cause.symptoms[0];
        // Tests without a message have nothing in common.
        let test = first.test.map(|(name, _)| if first.message.is_empty() { name } else { "" });
        let key = (test, stable_text(first.message), cause.jobs());
        let index = *known.entry(key).or_insert(causes.len());
        match causes.get_mut(index) {
            Some(earlier) => earlier.symptoms.extend(cause.symptoms),
            None => causes.push(cause),
        }
    }
    causes
}

fn group_across_jobs(symptoms: Vec<Symptom<'_>>) -> Vec<Cause<'_>> {
    let mut causes = Vec::<Cause<'_>>::new();
    let mut known = HashMap::new();
    for symptom in symptoms {
        let stable = stable_text(symptom.message);
        let masked = symptom.matrix.iter().fold(stable.clone(), |text, (key, value)| mask(&text, key, value));
        // A value such as 1 may be in the message by chance, so either text is enough.
        let keys = [stable, masked].map(|text| (symptom.test.map(|(name, _)| name), text));
        let index = keys.iter().find_map(|key| known.get(key).copied()).unwrap_or(causes.len());
        for key in keys {
            known.entry(key).or_insert(index);
        }
        match causes.get_mut(index) {
            Some(cause) => cause.symptoms.push(symptom),
            None => causes.push(Cause { symptoms: vec![symptom] }),
        }
    }
    causes
}

/// Replaces a matrix value where it is a whole word, or a version after a name, as in `python3.12`.
fn mask(text: &str, key: &str, value: &str) -> String {
    let joins = |c: char| if value.contains('.') { c.is_numeric() } else { c.is_alphanumeric() };
    let mut masked = String::new();
    let mut done = 0;
    for (start, _) in text.match_indices(value) {
        let end = start + value.len();
        if start < end && !text[..start].ends_with(joins) && !text[end..].starts_with(joins) {
            masked.extend([&text[done..start], "\0", key]);
            done = end;
        }
    }
    masked + &text[done..]
}
