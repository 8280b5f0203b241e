//! Compares what the pages of Python's indexes list. From the same listings, pip resolves the same files.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Change;
use super::pip_log::{PipLog, normalize};

/// What a page lists now.
#[derive(Debug, PartialEq, Eq)]
pub struct Listing {
    url: String,
    files: Vec<ListedFile>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ListedFile {
    name: String,
    is_yanked: bool,
    /// Its hashes, and the versions of Python that it needs.
    details: String,
}

/// What a manifest keeps of a [`Listing`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub url: String,
    /// By their name and version.
    releases: BTreeMap<String, Release>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Release {
    /// Whether any of its files is not yanked.
    is_offered: bool,
    files_digest: [u8; 16],
}

impl Listing {
    /// Parses a line `page URL` for each of `urls`, each followed by lines `offered|yanked NAME DETAILS`. Tabs separate
    /// the fields. Returns None for any other text.
    #[must_use]
    pub fn parse_all(text: &str, urls: &[String]) -> Option<Vec<Self>> {
        let mut listings = Vec::new();
        for line in text.lines() {
            let (kind, rest) = line.split_once('\t')?;
            if kind == "page" {
                listings.push(Self { url: rest.to_owned(), files: Vec::new() });
                continue;
            }
            let (name, details) = rest.split_once('\t')?;
            let is_yanked = kind != "offered";
            let file = ListedFile { name: name.to_owned(), is_yanked, details: details.to_owned() };
            listings.last_mut()?.files.push(file);
        }

        for listing in &mut listings {
            listing.files.sort();
        }
        listings.iter().map(|listing| &listing.url).eq(urls).then_some(listings)
    }

    fn to_page(&self) -> Page {
        let mut releases = BTreeMap::<String, Release>::new();
        for file in &self.files {
            let release = releases.entry(release_of(&file.name)).or_default();
            let facts = format!("{}\t{}\t{}", file.name, file.is_yanked, file.details);
            let digest = Sha256::new().chain_update(release.files_digest).chain_update(facts).finalize();
            release.files_digest.copy_from_slice(&digest[..16]);
            release.is_offered |= !file.is_yanked;
        }
        Page { url: self.url.clone(), releases }
    }
}

/// Returns the pages for a manifest. `listings` were fetched after the installs of `log`.
///
/// # Errors
/// Fails if they differ from what pip has seen, because the snapshot would then hide a change.
pub fn record(log: &PipLog, listings: &[Listing]) -> Result<Vec<Page>, Change> {
    let mut names = HashSet::new();
    for file in listings.iter().flat_map(|listing| &listing.files) {
        if !log.listed.contains(&file.name) {
            return Err(Change::Released(release_of(&file.name)));
        }
        if file.is_yanked && log.requested.contains(&file.name) && !log.has_chosen_yanked {
            return Err(Change::Withdrawn(release_of(&file.name)));
        }
        names.insert(&file.name);
    }

    let is_gone = |name: &&String| log.is_floating(&split_file_name(name).0) && !names.contains(*name);
    match log.candidates.iter().rfind(is_gone) {
        Some(name) => Err(Change::Withdrawn(release_of(name))),
        None => Ok(listings.iter().map(Listing::to_page).collect()),
    }
}

/// `listings` must be those of `pages`, in the same order.
///
/// # Errors
/// Returns the first difference.
pub fn check(pages: &[Page], listings: &[Listing]) -> Result<(), Change> {
    pages.iter().zip(listings).try_for_each(|(page, listing)| check_page(page, &listing.to_page()))
}

fn check_page(recorded: &Page, current: &Page) -> Result<(), Change> {
    for name in current.releases.keys().rev().chain(recorded.releases.keys().rev()) {
        let before = recorded.releases.get(name);
        let now = current.releases.get(name);
        if before == now {
            continue;
        }

        let was_offered = before.is_some_and(|release| release.is_offered);
        let is_offered = now.is_some_and(|release| release.is_offered);
        return Err(match (was_offered, is_offered) {
            (false, true) => Change::Released(name.clone()),
            (true, false) => Change::Withdrawn(name.clone()),
            _ => Change::Replaced(name.clone()),
        });
    }
    Ok(())
}

fn release_of(file_name: &str) -> String {
    let (project, version) = split_file_name(file_name);
    format!("{project} {version}")
}

/// Returns the project and the version in the name of a wheel or a source archive.
fn split_file_name(name: &str) -> (String, &str) {
    if let Some(wheel) = name.strip_suffix(".whl") {
        let mut parts = wheel.split('-');
        return (normalize(parts.next().unwrap_or_default()), parts.next().unwrap_or_default());
    }

    let (stem, _) = name.rsplit_once(".tar").or_else(|| name.rsplit_once('.')).unwrap_or((name, ""));
    let (project, version) = stem.rsplit_once('-').unwrap_or((stem, ""));
    (normalize(project), version)
}
