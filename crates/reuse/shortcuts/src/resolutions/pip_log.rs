//! Reads the log that pip writes to `PIP_LOG`. All pips of a set-up share it, also those of tox and of isolated builds.
//!
//! pip promises no format. So each download in the log must be explained by its other lines, and a log that is not
//! understood leads to no snapshot. The lines about HTTP requests are of no use, because only some options turn them on.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use percent_encoding::percent_decode_str;

use super::Unprovable;

#[derive(Debug, Default)]
pub struct PipLog {
    /// By their normalized names.
    projects: BTreeMap<String, Project>,
    /// The names of the files that any page has listed.
    pub(super) listed: HashSet<String>,
    /// Those of them that pip could have installed.
    pub(super) candidates: BTreeSet<String>,
    /// The names of the files that pip has downloaded, or taken from its cache of downloads.
    pub(super) requested: HashSet<String>,
    /// Whether pip has knowingly chosen a yanked file.
    pub(super) has_chosen_yanked: bool,
    /// The last parts of the paths of pages, and of URLs with a hash or a commit.
    explained: HashSet<String>,
    /// The project whose pages the next lines name.
    searching: String,
}

#[derive(Debug, Default)]
struct Project {
    pages: BTreeSet<String>,
    /// Whether no exact requirement has followed the last search. `--upgrade` searches, and may then collect nothing.
    has_open_search: bool,
    is_floating: bool,
}

impl PipLog {
    /// # Errors
    /// Fails if pip has fetched something whose changes no page of an index would show.
    pub fn parse(text: &str) -> Result<Self, Unprovable> {
        let mut log = Self::default();
        for line in text.lines() {
            let (_time, message) = line.split_once(' ').unwrap_or_default();
            log.add_message(message.trim())?;
        }

        if log.explained.is_empty() {
            return Err(Unprovable::NoPipLog);
        }
        let needs_login = |project: &Project| project.pages.iter().any(|page| page.contains("****@"));
        if let Some((name, _)) = log.floating().find(|(_, project)| needs_login(project)) {
            return Err(Unprovable::Login(name.clone()));
        }
        Ok(log)
    }

    /// Returns the pages on which pip has looked for projects without an exact version.
    #[must_use]
    pub fn floating_pages(&self) -> Vec<String> {
        let pages: BTreeSet<_> = self.floating().flat_map(|(_, project)| &project.pages).collect();
        pages.into_iter().cloned().collect()
    }

    pub(super) fn is_floating(&self, name: &str) -> bool {
        self.projects.get(name).is_some_and(Project::needs_question)
    }

    fn floating(&self) -> impl Iterator<Item = (&String, &Project)> {
        self.projects.iter().filter(|(_, project)| project.needs_question())
    }

    fn add_message(&mut self, message: &str) -> Result<(), Unprovable> {
        if let Some((_, name)) = message.split_once(" location(s) to search for versions of ") {
            self.add_search(name.trim_end_matches(':'));
        } else if let Some(page) = message.strip_prefix("* ").filter(|page| is_remote(page)) {
            self.add_page(page);
        } else if let Some(requirement) = message.strip_prefix("Collecting ") {
            self.add_requirement(requirement)?;
        } else if let Some(requirement) = editable_requirement(message) {
            self.add_url(requirement)?;
        } else if let Some(url) = cloned_branch(message) {
            return Err(Unprovable::DirectUrl(last_part(url)));
        } else if let Some(file) = downloaded_file(message) {
            self.add_download(file)?;
        } else if message.starts_with("Skipping link: Upload time ") {
            return Err(Unprovable::ChoosesByAge);
        } else if let Some(url) = link(message) {
            self.listed.insert(last_part(url));
            self.candidates.extend(message.starts_with("Found link ").then(|| last_part(url)));
        } else if message.contains("selected for download or install is a yanked version") {
            self.has_chosen_yanked = true;
        }
        Ok(())
    }

    fn add_search(&mut self, name: &str) {
        self.searching = normalize(name);
        let project = self.projects.entry(self.searching.clone()).or_default();
        project.is_floating |= project.has_open_search;
        project.has_open_search = true;
    }

    fn add_page(&mut self, page: &str) {
        if let Some(project) = self.projects.get_mut(&self.searching) {
            project.pages.insert(page.to_owned());
            self.explained.insert(last_part(page));
        }
    }

    fn add_requirement(&mut self, text: &str) -> Result<(), Unprovable> {
        let requirement = without_origin(text);
        if requirement.contains("://") {
            return self.add_url(requirement);
        }

        let name = project_name(requirement);
        // pip shows the URL of a wheel as a name with an exact version, but does not search for it.
        let project = self.projects.get_mut(&name).ok_or(Unprovable::DirectUrl(name))?;
        project.has_open_search = false;
        project.is_floating |= !is_exact(requirement);
        Ok(())
    }

    fn add_url(&mut self, text: &str) -> Result<(), Unprovable> {
        let requirement = without_origin(text);
        let url = requirement.split(' ').find(|word| word.contains("://")).unwrap_or_default();
        if url.is_empty() || url.starts_with("file:") {
            return Ok(());
        }

        let (address, fragment) = url.split_once('#').unwrap_or((url, ""));
        let has_hash = fragment.split('&').any(|part| part.starts_with("sha256="));
        let (_, revision) = address.rsplit_once('@').unwrap_or_default();
        let is_fixed = if url.starts_with("git+") { is_commit(revision) } else { has_hash && is_remote(url) };
        if !is_fixed {
            return Err(Unprovable::DirectUrl(last_part(url)));
        }
        self.explained.insert(last_part(url));
        Ok(())
    }

    fn add_download(&mut self, path: &str) -> Result<(), Unprovable> {
        let part = last_part(path);
        let name = part.strip_suffix(".metadata").unwrap_or(&part).to_owned();
        if !self.explained.contains(&name) && !self.listed.contains(&name) {
            return Err(Unprovable::UnlistedDownload(name));
        }
        self.requested.insert(name);
        Ok(())
    }
}

impl Project {
    fn needs_question(&self) -> bool {
        self.is_floating || self.has_open_search
    }
}

/// pip announces a wheel's metadata (PEP 658) with the same word. The download that follows is checked.
fn editable_requirement(message: &str) -> Option<&str> {
    message.strip_prefix("Obtaining ").filter(|rest| !rest.starts_with("dependency information "))
}

/// Returns the URL in `Cloning URL (to revision REVISION) to FOLDER`, unless the revision is a commit.
fn cloned_branch(message: &str) -> Option<&str> {
    let (url, rest) = message.strip_prefix("Cloning ")?.split_once(' ')?;
    let (revision, _) = rest.trim_start_matches("(to revision ").split_once(')').unwrap_or_default();
    (url.contains("://") && !is_commit(revision)).then_some(url)
}

fn is_commit(revision: &str) -> bool {
    revision.len() == 40 && revision.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the name or URL in `Downloading FILE (SIZE)` or `Using cached FILE (SIZE)`. Without a size, the latter names a
/// wheel that pip has built from a listed file.
fn downloaded_file(message: &str) -> Option<&str> {
    let cached =
        message.strip_prefix("Using cached ").filter(|rest| rest.ends_with("B)") || rest.ends_with("bytes)"));
    message.strip_prefix("Downloading ").or(cached)?.split(' ').next()
}

/// Returns the URL in `... URL (from PAGE) ...`.
fn link(message: &str) -> Option<&str> {
    let is_about_link =
        ["Found link ", "Skipping link: ", "Link requires "].iter().any(|start| message.starts_with(start));
    let (before, _) = message.split_once(" (from ").filter(|_| is_about_link)?;
    before.rsplit(' ').next().filter(|url| is_remote(url))
}

fn is_remote(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

fn last_part(url: &str) -> String {
    let path = url.split(['#', '?']).next().unwrap_or_default();
    let part = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    percent_decode_str(part).decode_utf8_lossy().into_owned()
}

fn without_origin(requirement: &str) -> &str {
    requirement.split(" (from ").next().unwrap_or_default()
}

fn project_name(requirement: &str) -> String {
    let mut parts = requirement.split(|next: char| !next.is_ascii_alphanumeric() && !"-_.".contains(next));
    normalize(parts.next().unwrap_or_default())
}

fn is_exact(requirement: &str) -> bool {
    let specifiers = requirement.split(';').next().unwrap_or_default();
    specifiers.split(',').any(|specifier| specifier.contains("==") && !specifier.contains('*'))
}

/// Spells a project's name as PEP 503 does.
pub(super) fn normalize(name: &str) -> String {
    let parts: Vec<_> = name.split(['-', '_', '.']).filter(|part| !part.is_empty()).collect();
    parts.join("-").to_ascii_lowercase()
}
