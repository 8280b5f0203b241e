//! Reads what people type into the search box (docs/reference/search.md).
//!
//! Nobody says whether `404` is a pull request or a part of an error, so a word matches in each of its meanings.

use domain::{RunKey, Timestamp};
use history::{RunFilter, Term};

use super::{dates, ids_beginning_with, matching_senders};
use crate::dto::names::{EVENTS, RUN_OUTCOMES};
use crate::problem::Problem;
use crate::query::Queries;

/// Bounds the cost of a search.
const MAX_WORDS: usize = 100;
/// The ids of a long time share a shorter beginning.
const MIN_ID_CHARS: usize = 6;
/// Nearly every run has a shorter number in some job's name or error.
const MIN_SEARCHED_DIGITS: usize = 3;
/// What the forges' URLs have before the number of a pull request.
const PULL_REQUEST_FOLDERS: [&str; 4] = ["pull", "pulls", "merge_requests", "pull-requests"];

/// Returns None if the text has no word.
pub(crate) fn parse(queries: &Queries, text: &str, now: Timestamp) -> Result<Option<Term>, Problem> {
    let words = Vec::from_iter(text.split_whitespace().map(str::to_lowercase));
    if words.len() > MAX_WORDS {
        return Err(Problem::invalid(
            "search",
            format!("{} words, expected at most {MAX_WORDS}", words.len()),
        ));
    }
    if words.is_empty() {
        return Ok(None);
    }
    let reader = Reader { queries, text, now };
    let phrases = join_phrases(&words);
    let meanings = (0..phrases.len()).map(|at| Term::Any(reader.meanings(&phrases, at)));
    Ok(Some(Term::Any(vec![Term::All(meanings.collect()), literal(text)])))
}

/// Programs rely on finding any words, as they are, in titles and commits.
fn literal(text: &str) -> Term {
    Term::All(text.to_lowercase().split_whitespace().map(literal_word).collect())
}

fn literal_word(word: &str) -> Term {
    Term::Any(commit(word).into_iter().chain([Term::Title(word.to_owned())]).collect())
}

/// Joins the words between double quotes, and those of `pr 1`.
fn join_phrases(mut words: &[String]) -> Vec<String> {
    let mut phrases = Vec::new();
    while let [first, rest @ ..] = words {
        let opens_quote =
            first.matches('"').count() == 1 && (first.starts_with('"') || first.contains(":\""));
        let length = match opens_quote {
            true => rest.iter().position(|word| word.contains('"')).map(|at| at + 2),
            false => {
                (2..=words.len().min(3)).find(|length| labelled_number(&words[..*length].join(" ")).is_some())
            }
        };
        let (phrase, later) = words.split_at(length.unwrap_or(1));
        phrases.push(phrase.join(" "));
        words = later;
    }
    phrases
}

/// Removes the quotes and the punctuation that come along when text is copied.
fn trim_punctuation(phrase: &str) -> &str {
    let is_around = |sign: char| " \"'`“”„‘’()[],;…".contains(sign);
    let trimmed = phrase
        .trim_start_matches(is_around)
        .trim_end_matches(|sign| is_around(sign) || ".:?!".contains(sign));
    if trimmed.is_empty() { phrase } else { trimmed }
}

struct Reader<'a> {
    queries: &'a Queries,
    text: &'a str,
    now: Timestamp,
}

impl Reader<'_> {
    fn meanings(&self, phrases: &[String], at: usize) -> Vec<Term> {
        let word = trim_punctuation(&phrases[at]);
        if let Some(number) = word.strip_prefix('#').and_then(parse_number) {
            // Stack traces number their lines in this way. So it is error text only together with a neighbour.
            let around = &phrases[at.saturating_sub(1)..phrases.len().min(at + 2)];
            let pairs =
                around.windows(2).map(|pair| Term::Failure(trim_punctuation(&pair.join(" ")).to_owned()));
            return [pull_request(number), run_number(number), Term::Title(word.to_owned())]
                .into_iter()
                .chain(pairs)
                .collect();
        }
        let number = parse_number(word);
        let mut all = vec![Term::Title(word.to_owned()), self.person(word)];
        all.extend(number.into_iter().flat_map(|number| [pull_request(number), run_number(number)]));
        let others = [
            commit(word),
            run_id(word),
            labelled_number(word),
            self.created(word),
            self.repo(word),
            self.run_name(word),
            self.url(word),
            word.split_once(':').and_then(|(name, value)| self.qualified(name, trim_punctuation(value))),
        ];
        all.extend(others.into_iter().flatten());
        if number.is_none() || word.len() >= MIN_SEARCHED_DIGITS || phrases.len() > 1 {
            all.extend([Term::Job(word.to_owned()), Term::Failure(word.to_owned())]);
        }
        all
    }

    /// Reads `NAME:VALUE`.
    fn qualified(&self, name: &str, value: &str) -> Option<Term> {
        let mut filter = RunFilter::default();
        match name {
            _ if value.is_empty() => return None,
            "actor" | "author" | "user" | "by" => return Some(self.person(value)),
            "title" => return Some(Term::Title(value.to_owned())),
            "job" => return Some(Term::Job(value.to_owned())),
            "test" | "error" => return Some(Term::Failure(value.to_owned())),
            // The bracket before an IPv6 address was taken for punctuation.
            "host" => return value.parse().or_else(|_| format!("[{value}").parse()).ok().map(Term::Host),
            "branch" | "tag" => filter.branch = self.as_typed(value).to_owned(),
            "commit" | "sha" => return commit(value),
            "created" | "date" => return self.created(value),
            "repo" => return self.repo(value),
            "workflow" => value.clone_into(&mut filter.workflow),
            "event" => filter.event = Some(EVENTS.iter().copied().find(|event| *event == value)?),
            "is" | "status" => filter.outcome = Some(outcome(value)?),
            _ => return None,
        }
        Some(filter.into())
    }

    /// Restores the case of a qualifier's value, which counts in the name of a branch.
    fn as_typed<'a>(&'a self, value: &'a str) -> &'a str {
        let mut values =
            self.text.split_whitespace().filter_map(|word| Some(trim_punctuation(word.split_once(':')?.1)));
        values.find(|typed| typed.to_lowercase() == value).unwrap_or(value)
    }

    fn person(&self, name: &str) -> Term {
        let own = self.queries.viewer_name().filter(|_| name == "@me").map(str::to_lowercase);
        let senders = matching_senders(self.queries, own.as_deref().unwrap_or(name));
        RunFilter { senders, ..RunFilter::default() }.into()
    }

    fn created(&self, text: &str) -> Option<Term> {
        Some(RunFilter { created: Some(dates::parse(text, self.now)?), ..RunFilter::default() }.into())
    }

    fn repo(&self, name: &str) -> Option<Term> {
        let mut repos = self.queries.repo_names();
        repos.find(|(own, _)| own.as_str().eq_ignore_ascii_case(name)).map(|(_, id)| Term::Repo(*id))
    }

    /// Reads `REPO#NUMBER` and `REPO#WORKFLOW:BUILD`. The name of a job may follow.
    fn run_name(&self, word: &str) -> Option<Term> {
        let (repo, rest) = word.split_once('#')?;
        let mut all = vec![self.repo(repo)?];
        let name = rest.split('/').next()?;
        match name.split_once(':') {
            Some((workflow, build)) => {
                all.extend([
                    self.qualified("workflow", workflow)?,
                    Term::GitHubRunNumber(parse_number(build)?),
                ]);
            }
            None => all.push(run_number(parse_number(name)?)),
        }
        Some(Term::All(all))
    }

    /// Reads the URL of a pull request, a commit, a run or a job, on a forge or on Troupe's pages.
    fn url(&self, word: &str) -> Option<Term> {
        let parts = Vec::from_iter(word.split(['?', '#']).next()?.split('/').filter(|part| !part.is_empty()));
        let is_pull_request = |at: &usize| PULL_REQUEST_FOLDERS.contains(&parts[*at]);
        let pull_request = (1..parts.len()).filter(is_pull_request).find_map(|at| {
            let after = &parts[at + 1..];
            let on_forge = || Some((self.repo_at_path(&parts[..at])?, parse_number(after.first()?)?));
            let on_own_page = || {
                let (number, name) = after.split_last()?;
                Some((self.repo(&name.join("/"))?, parse_number(number)?))
            };
            on_forge().or_else(on_own_page).map(|(repo, number)| Term::All(vec![repo, pull_request(number)]))
        });
        pull_request.or_else(|| {
            parts.windows(2).skip(1).find_map(|pair| match pair[0] {
                "runs" | "jobs" => run_id(pair[1]),
                "commit" | "commits" => commit(parts.last()?),
                _ => None,
            })
        })
    }

    /// Finds the repositories whose name or clone URL ends as a URL on the forge does.
    fn repo_at_path(&self, parts: &[&str]) -> Option<Term> {
        let (owner, name) = match parts {
            // GitLab's, Bitbucket Server's, and all others.
            [.., owner, name, "-"] | [.., "projects" | "users", owner, "repos", name] | [.., owner, name] => {
                (owner, name)
            }
            _ => return None,
        };
        let is_same = |path: &str| {
            let path = path.trim_end_matches('/').trim_end_matches(".git").to_lowercase();
            path.rsplit(['/', ':']).take(2).eq([*name, *owner])
        };
        let repos = self.queries.repo_names().filter(|(own, id)| {
            is_same(own.as_str()) || self.queries.repo(**id).is_some_and(|repo| is_same(&repo.clone_url))
        });
        let all = Vec::from_iter(repos.map(|(_, id)| Term::Repo(*id)));
        if all.is_empty() { self.repo(name) } else { Some(Term::Any(all)) }
    }
}

fn parse_number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// Reads `pr 1`, `pr#1`, `pr:1`, `!1`, `run 6`, `build 6` and the like.
fn labelled_number(text: &str) -> Option<Term> {
    let text = trim_punctuation(text);
    let label = text.trim_end_matches(|sign: char| sign.is_ascii_digit());
    let number = parse_number(&text[label.len()..])?;
    match label.trim_end_matches([' ', '#', '!', ':', '-', '/']) {
        "pr" | "mr" | "pull" | "pull request" | "merge request" => Some(pull_request(number)),
        "" if label == "!" => Some(pull_request(number)),
        "run" => Some(Term::Any(vec![run_number(number), Term::GitHubRunId(number)])),
        // A job of a matrix may be meant.
        "build" if label == "build " => {
            Some(Term::Any(vec![Term::GitHubRunNumber(number), Term::Job(format!("build ({number})"))]))
        }
        "build" => Some(Term::GitHubRunNumber(number)),
        _ => None,
    }
}

fn pull_request(number: u64) -> Term {
    RunFilter { pull_request: Some(number), ..RunFilter::default() }.into()
}

/// Lists show both the number in the repository and the one in the workflow.
fn run_number(number: u64) -> Term {
    let in_repo = RunFilter { number: Some(number), ..RunFilter::default() };
    Term::Any(vec![in_repo.into(), Term::GitHubRunNumber(number)])
}

fn commit(word: &str) -> Option<Term> {
    let is_digits = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_digits.then(|| RunFilter { commit: word.to_owned(), ..RunFilter::default() }.into())
}

/// Reads `github.run_id`, or the beginning of the id of a run or a job.
fn run_id(word: &str) -> Option<Term> {
    let id = word.split('.').next().filter(|id| id.len() >= MIN_ID_CHARS)?;
    match id.parse() {
        Ok(RunKey::Number(number)) => Some(Term::GitHubRunId(number)),
        _ => ids_beginning_with(id).map(Term::Ids),
    }
}

/// Also takes GitHub's names.
fn outcome(name: &str) -> Option<&'static str> {
    match name {
        "success" => Some("succeeded"),
        "failure" => Some("failed"),
        _ => RUN_OUTCOMES.into_iter().find(|outcome| *outcome == name),
    }
}
