//! Checks documents: links, anchors and paths must exist, pages must be short, and decisions must have unique
//! numbers.

use crate::patterns::regex;
use crate::skips::SKIPS;
use crate::source::line_of;
use crate::tree::File;
use crate::violation::Violation;
use std::collections::{BTreeMap, BTreeSet};

const DECISIONS: &str = "docs/adr/";
const PROMISES: &str = "docs/internals/tests.md";

/// A longer page probably has two topics. Split it; do not compress its sentences.
const MAX_WORDS: usize = 4000;

/// Marks a page that a program writes.
const GENERATED: &str = "<!-- Generated";

/// Reports relative links in Markdown to files or headings that do not exist. Links with a scheme are not
/// checked.
pub fn links(files: &[File]) -> Vec<Violation> {
    let known = paths_and_folders(files);
    let anchors: BTreeMap<&str, BTreeSet<String>> =
        files.iter().filter(|f| is_markdown(f)).map(|f| (f.path.as_str(), anchors(&f.text))).collect();
    let mut found = Vec::new();
    for file in files.iter().filter(|f| is_markdown(f)) {
        for (line, target) in targets(&file.text) {
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let to = match path {
                "" => Some(file.path.clone()),
                path => resolve(&file.path, path),
            };
            let Some(to) = to.filter(|to| known.contains(to.as_str())) else {
                found.push(Violation::new(
                    &file.path,
                    line,
                    format!("links to {target}, but there is no such file"),
                ));
                continue;
            };
            let dead = |headings: &BTreeSet<String>| !anchor.is_empty() && !headings.contains(anchor);
            if anchors.get(to.as_str()).is_some_and(dead) {
                found.push(Violation::new(
                    &file.path,
                    line,
                    format!("links to {target}, but {to} has no such heading"),
                ));
            }
        }
    }
    found
}

/// Every decision must have a unique number, a title and a status, and every decision that is mentioned must exist.
pub fn decisions(files: &[File]) -> Vec<Violation> {
    let name = regex(r"^(\d{4})-[a-z0-9-]+\.md$");
    let mention = regex(r"docs/adr/(\d{4})\b");
    let mut numbers: BTreeMap<&str, &str> = BTreeMap::new();
    let mut found = Vec::new();
    for file in files {
        let Some(base) = file.path.strip_prefix(DECISIONS).filter(|base| *base != "README.md") else {
            continue;
        };
        let Some(number) = name.captures(base).and_then(|c| c.get(1)) else {
            found.push(Violation::new(&file.path, 0, "decisions must be named NNNN-words-with-hyphens.md"));
            continue;
        };
        if let Some(other) = numbers.insert(number.as_str(), &file.path) {
            found.push(Violation::new(&file.path, 0, format!("{other} has the same number")));
        }
        let mut paragraphs = file.text.split("\n\n");
        let has_title =
            paragraphs.next().is_some_and(|title| title.starts_with(&format!("# {}. ", number.as_str())));
        if !has_title || !paragraphs.next().is_some_and(|status| status.starts_with("Status: ")) {
            found.push(Violation::new(
                &file.path,
                1,
                "decisions must begin with `# NNNN. Title` and `Status: `",
            ));
        }
    }
    for file in files {
        for mention in mention.captures_iter(&file.text).filter_map(|c| c.get(1)) {
            if !numbers.contains_key(mention.as_str()) {
                let what = format!("mentions decision {}, which does not exist", mention.as_str());
                found.push(Violation::new(&file.path, line_of(&file.text, mention.start()), what));
            }
        }
    }
    found
}

/// Reports tests that a document or the list of skipped tests names as `path/to/file.rs::name` but that do not exist.
pub fn tests(files: &[File]) -> Vec<Violation> {
    let quoted = regex(r"`([\w/.-]+\.rs)::(\w+)`");
    let bare = regex(r"([\w/.-]+\.rs)::(\w+)");
    let texts: BTreeMap<&str, &str> = files.iter().map(|f| (f.path.as_str(), f.text.as_str())).collect();
    let mut found = Vec::new();
    for file in files.iter().filter(|f| is_markdown(f) || f.path == SKIPS) {
        let pattern = if is_markdown(file) { &quoted } else { &bare };
        for (named, [path, name]) in pattern.captures_iter(&file.text).map(|c| c.extract()) {
            let function = format!("fn {name}(");
            if !texts.get(path).is_some_and(|text| text.contains(&function)) {
                let at = file.text.find(named).unwrap_or(0);
                found.push(Violation::new(
                    &file.path,
                    line_of(&file.text, at),
                    format!("names {named}, but there is no such test"),
                ));
            }
        }
    }
    found
}

/// Reports rows in the table of promises whose test does not exist. `scripts/test.sh` would leave them out silently.
pub fn promises(files: &[File]) -> Vec<Violation> {
    let row = regex(r"(?m)^\|.*\| `([\w-]+)` \| `(?:(\w+)::)?(\w+)` \|$");
    let text = files.iter().find(|file| file.path == PROMISES).map_or("", |file| &file.text);
    if !text.contains("\n## Promises\n") || !row.is_match(text) {
        return vec![Violation::new(PROMISES, 0, "has no table of promises")];
    }
    let mut found = Vec::new();
    for row in row.captures_iter(text) {
        let path = format!("{}/tests/{}.rs", &row[1], row.get(2).map_or("main", |module| module.as_str()));
        let function = format!("fn {}(", &row[3]);
        if !files.iter().any(|file| file.path.ends_with(&path) && file.text.contains(&function)) {
            found.push(Violation::new(
                PROMISES,
                0,
                format!("names {}, but {path} has no such test", &row[3]),
            ));
        }
    }
    found
}

/// Reports scripts and other paths of this repository that the manual names but that do not exist.
pub fn paths(files: &[File]) -> Vec<Violation> {
    let roots = r"\.ci|\.config|actors|config|crates|docs|node|raft-store|scripts|tests|workers";
    let pattern = regex(&format!(r"(?m)(?:^|[\s`<=])((?:{roots})/[\w./-]*)"));
    let known = paths_and_folders(files);
    let mut found = Vec::new();
    for file in files.iter().filter(|f| is_manual(f)) {
        for named in pattern.captures_iter(&file.text).filter_map(|c| c.get(1)) {
            let path = named.as_str().trim_end_matches(['.', '/']);
            if !known.contains(path) {
                let what = format!("names {path}, but there is no such file or folder");
                found.push(Violation::new(&file.path, line_of(&file.text, named.start()), what));
            }
        }
    }
    found
}

/// Reports pages of the manual that are too long, unless they are generated.
pub fn length(file: &File) -> Vec<Violation> {
    let words = file.text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count();
    if !is_manual(file) || words <= MAX_WORDS || file.text.contains(GENERATED) {
        return Vec::new();
    }
    vec![Violation::new(&file.path, 0, format!("{words} words, the limit is {MAX_WORDS}: split it by topic"))]
}

/// The changelog is no part of the manual: it grows, and names what no longer exists.
fn is_manual(file: &File) -> bool {
    let is_at_root = !file.path.contains('/');
    is_markdown(file) && (file.path.starts_with("docs/") || is_at_root) && file.path != "CHANGELOG.md"
}

fn is_markdown(file: &File) -> bool {
    file.path.ends_with(".md")
}

fn paths_and_folders(files: &[File]) -> BTreeSet<&str> {
    let mut known = BTreeSet::from([""]);
    for file in files {
        known.insert(&file.path);
        known.extend(file.path.match_indices('/').map(|(at, _)| &file.path[..at]));
    }
    known
}

/// Returns line and target of every relative link outside code, both inline links and references.
fn targets(text: &str) -> Vec<(usize, String)> {
    let pattern = regex(r#"\]\(<?([^)\s>]+)>?(?:\s+"[^"]*")?\)|^\s*\[[^\]]+\]:\s+(\S+)"#);
    let scheme = regex(r"^([a-z][a-z0-9+.-]*:|//)");
    let mut found = Vec::new();
    for (line, words) in prose(text) {
        for captures in pattern.captures_iter(&words) {
            let target = captures.get(1).or(captures.get(2)).map_or("", |m| m.as_str());
            if !scheme.is_match(target) {
                found.push((line, target.to_owned()));
            }
        }
    }
    found
}

/// Returns the numbered lines of Markdown without fenced blocks and without text between backticks.
fn prose(text: &str) -> Vec<(usize, String)> {
    let code = regex("`[^`]*`");
    let mut fenced = false;
    let mut lines = Vec::new();
    for (number, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced {
            lines.push((number + 1, code.replace_all(line, "`code`").into_owned()));
        }
    }
    lines
}

/// Returns the anchors that forges create for the headings of this text.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut fenced = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        }
        let heading = line.trim_start_matches('#');
        if fenced || heading.len() == line.len() || !heading.starts_with(' ') {
            continue;
        }
        let kept = heading.trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        found.insert(kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect());
    }
    found
}

/// Resolves a link in `from` to a path from the root. None if it leads out of the repository.
fn resolve(from: &str, link: &str) -> Option<String> {
    let mut parts: Vec<&str> = match link.starts_with('/') {
        true => Vec::new(),
        false => from.split('/').rev().skip(1).collect::<Vec<_>>().into_iter().rev().collect(),
    };
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dead_links(text: &str) -> usize {
        let here = File::sample("docs/a.md", text);
        let other = File::sample("docs/adr/0001-x.md", "# 0001. What, why: `x`\n");
        links(&[here, other, File::sample("README.md", "# Hi\n")]).len()
    }

    #[test]
    fn dead_links_are_reported() {
        for link in
            ["[a](b.md)", "[a](../../README.md)", "[a](../docs/c/)", "[a]: nowhere.md", "![i](i.png \"t\")"]
        {
            assert_eq!(dead_links(link), 1, "{link}");
        }
        assert_eq!(dead_links("[a](adr/0001-x.md#nothing)"), 1);
        assert_eq!(dead_links("[a](#nothing)\n# Some\n"), 1);
    }

    #[test]
    fn working_links_and_code_are_accepted() {
        let fine = "# Here we go\n[a](../README.md) [b](adr/) [c](adr/0001-x.md#0001-what-why-x) [d](#here-we-go) \
                    [e](https://example.org/x.md) [f](mailto:a@b) `[g](h.md)`\n```\n[i](j.md)\n```\n";
        assert_eq!(dead_links(fine), 0);
    }

    #[test]
    fn missing_tests_are_reported() {
        let with = |named: &str| {
            let code = File::sample("a/tests/b.rs", "#[test]\nasync fn it_holds() {}\n");
            tests(&[File::sample("docs/a.md", &format!("x `{named}` y\n")), code]).len()
        };
        assert_eq!(with("a/tests/b.rs::it_holds"), 0);
        assert_eq!(with("a/tests/b.rs::it_hold"), 1);
        assert_eq!(with("a/tests/c.rs::it_holds"), 1);
    }

    #[test]
    fn missing_paths_are_reported() {
        let with = |text: &str| {
            paths(&[File::sample("docs/a.md", text), File::sample("scripts/dev/a.sh", "")]).len()
        };
        assert_eq!(
            with("Run `scripts/dev/a.sh` in `scripts/dev/`, or scripts/dev/a.sh. See `your/tests/x`"),
            0
        );
        assert_eq!(with("```sh\nscripts/a.sh && A=b scripts/dev/b.sh\n```\n`crates/gone/`"), 3);
    }

    #[test]
    fn long_page_is_reported_unless_it_is_generated() {
        let with = |path: &str, text: &str| length(&File::sample(path, text)).len();
        let full = "word | ".repeat(MAX_WORDS);
        assert_eq!(with("docs/a.md", &full), 0);
        assert_eq!(with("docs/a.md", &format!("{full} more")), 1);
        assert_eq!(with("docs/a.md", &format!("{GENERATED} -->\n{full} more")), 0);
        assert_eq!(with("CHANGELOG.md", &format!("{full} more")), 0);
    }

    #[test]
    fn decisions_need_unique_numbers_and_correct_names() {
        let found = |files: &[(&str, &str)]| {
            decisions(&files.iter().map(|(p, t)| File::sample(p, t)).collect::<Vec<_>>()).len()
        };
        let text = "# 0001. A\n\nStatus: accepted.\n";
        assert_eq!(found(&[("docs/adr/0001-a.md", text), ("docs/adr/0001-b.md", text)]), 1);
        assert_eq!(found(&[("docs/adr/first.md", text)]), 1);
        for header in ["A", "# 1. A\n\nStatus: accepted.", "# 0001. A\n\n## Context"] {
            assert_eq!(found(&[("docs/adr/0001-a.md", header)]), 1, "{header}");
        }
        assert_eq!(found(&[("a.rs", concat!("// see docs/", "adr/0999"))]), 1);
        assert_eq!(found(&[("docs/adr/0001-a.md", text), ("a.rs", "// see docs/adr/0001")]), 0);
    }
}
