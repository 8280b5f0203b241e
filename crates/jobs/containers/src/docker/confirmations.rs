//! Remembers which image each tag stood for when its registry last answered.
//!
//! The file has one line for each tag: `TAG NAME ID ASKED_AT`. Answers to a job's credentials stay in memory.
//! A line stays as long as its image, because some engines do not record that they have pulled it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::registries::split;
use super::{ledger, line_file};

/// A later answer with the same image is saved once in this many microseconds, so that few jobs wait for the disk.
const SAVE_INTERVAL: u64 = 3_600_000_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Question {
    pub(super) image: String,
    /// The digest of the job's credentials.
    pub(super) login: Option<[u8; 32]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Confirmation {
    /// The name under which the engine has the image.
    pub(super) name: String,
    pub(super) id: String,
    /// When the request began, in microseconds since 1970.
    pub(super) asked_at: u64,
}

impl Confirmation {
    /// An answer from the future was dated by a wrong clock, and counts as endlessly old.
    pub(super) fn age(&self) -> Duration {
        ledger::now().checked_sub(self.asked_at).map_or(Duration::MAX, Duration::from_micros)
    }

    fn is_saved_as(&self, other: &Self) -> bool {
        self.name == other.name
            && self.id == other.id
            && self.asked_at / SAVE_INTERVAL == other.asked_at / SAVE_INTERVAL
    }
}

#[derive(Debug)]
pub(super) struct Confirmations {
    /// The lock is held during a write.
    file: Mutex<Option<PathBuf>>,
    lifetime: Duration,
    entries: Mutex<BTreeMap<Question, Confirmation>>,
}

impl Confirmations {
    pub(super) fn open(file: Option<PathBuf>, lifetime: Duration) -> Self {
        let saved = line_file::read(file.as_deref()).unwrap_or_else(|error| {
            tracing::warn!(%error, ?file, "cannot read which images registries have confirmed");
            Vec::new()
        });
        let entries = saved.iter().filter_map(|line| parse(line)).collect();
        Self { file: Mutex::new(file), lifetime, entries: Mutex::new(entries) }
    }

    pub(super) fn get(&self, question: &Question) -> Option<Confirmation> {
        self.entries.lock().get(question).cloned()
    }

    pub(super) async fn record(self: &Arc<Self>, question: &Question, answer: Confirmation) {
        let earlier = self.entries.lock().insert(question.clone(), answer.clone());
        if !earlier.is_some_and(|earlier| earlier.is_saved_as(&answer)) {
            self.save().await;
        }
    }

    /// Returns whether a registry has ever given this image for this tag.
    pub(super) fn has_given(&self, image: &str, id: &str) -> bool {
        self.entries.lock().values().any(|answer| answer.id == id && split(&answer.name) == split(image))
    }

    /// Makes the last answer too old for any job.
    pub(super) async fn withdraw(self: &Arc<Self>, question: &Question) {
        let asked_at =
            self.entries.lock().get_mut(question).map(|answer| std::mem::take(&mut answer.asked_at));
        if asked_at.is_some_and(|asked_at| asked_at > 0) {
            self.save().await;
        }
    }

    /// Drops the expired answers, unless their images are among the `present` ids.
    pub(super) fn forget_removed(&self, present: &BTreeSet<String>) {
        self.entries.lock().retain(|_, answer| answer.age() < self.lifetime || present.contains(&answer.id));
    }

    async fn save(self: &Arc<Self>) {
        self.entries
            .lock()
            .retain(|question, answer| question.login.is_none() || answer.age() < self.lifetime);

        let all = Arc::clone(self);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || all.write()).await {
            tracing::warn!(%error, "cannot save which images registries have confirmed");
        }
    }

    fn write(&self) -> std::io::Result<()> {
        let file = self.file.lock();
        let Some(file) = &*file else { return Ok(()) };
        let lines: Vec<String> = self.entries.lock().iter().filter_map(format).collect();
        line_file::write(file, &lines)
    }
}

fn format((question, answer): (&Question, &Confirmation)) -> Option<String> {
    let Confirmation { name, id, asked_at } = answer;
    question.login.is_none().then(|| format!("{} {name} {id} {asked_at}", question.image))
}

fn parse(line: &str) -> Option<(Question, Confirmation)> {
    let words: Vec<&str> = line.split(' ').collect();
    let [image, name, id, asked_at] = words[..] else { return None };
    let answer = Confirmation { name: name.to_owned(), id: id.to_owned(), asked_at: asked_at.parse().ok()? };
    Some((Question { image: image.to_owned(), login: None }, answer))
}
