//! What a commit holds, and how it gets into a real repository.

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Stdio};

use fixtures::GitServer;

const FOLDER: &str = ".github/workflows";
pub const ICONS_PER_FOLDER: usize = 200;

/// What keeps the checks from being read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cover {
    OtherFolder,
    Link,
    TooManyFiles,
    TooLargeFile,
}

/// What keeps the check of the source from running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    Deleted,
    OtherSuffix,
    MisspeltBranch,
    NoNewCommits,
    OtherSystem,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tree {
    pub source_version: usize,
    pub is_broken: bool,
    pub docs_version: usize,
    /// Git lists the icons before the source.
    pub icon_folders: usize,
    pub cover: Option<Cover>,
    pub loss: Option<Loss>,
    /// A new name alone changes nothing.
    pub name_version: usize,
}

fn workflow(on: &str) -> String {
    format!("on: {on}\njobs: {{ check: {{ runs-on: vendor-linux, steps: [run: ./check] }} }}\n")
}

impl Tree {
    /// Returns the names and texts of the two checks. `source` fails if the source is broken, and `title` if the pull
    /// request's title is wrong.
    fn workflows(self) -> Vec<(String, String)> {
        let filters = "{ branches: [main], paths: [src/**] }";
        let name = format!("source-{}.yml", self.name_version);
        let text = workflow(&format!("{{ pull_request: {filters}, push: {filters} }}"));
        let source = match self.loss {
            None => Some((name, text)),
            Some(Loss::Deleted) => None,
            Some(Loss::OtherSuffix) => Some((name + ".new", text)),
            Some(Loss::MisspeltBranch) => Some((name, text.replace("main", "mian"))),
            Some(Loss::NoNewCommits) => Some((name, workflow("{ pull_request: { types: [closed] } }"))),
            Some(Loss::OtherSystem) => Some((name, text.replace("linux", "windows-2022"))),
        };

        let title = ("title.yml".to_owned(), workflow("{ pull_request: { types: [opened, edited] } }"));
        source.into_iter().chain([title]).collect()
    }

    /// Returns the files as commands of `git fast-import`.
    fn commands(self) -> String {
        let mut all = String::new();
        let mut add = |mode: &str, path: &str, text: &str| {
            writeln!(all, "M {mode} inline {path}\ndata {}\n{text}", text.len()).unwrap();
        };

        add("644", "src/code", &format!("{} {}", self.source_version, self.is_broken));
        add("644", "README", &self.docs_version.to_string());
        for (name, text) in self.workflows() {
            let path = format!("{FOLDER}/{name}");
            match self.cover {
                Some(Cover::Link) => {
                    add("644", &name, &text);
                    add("120000", &path, &format!("../../{name}"));
                }
                Some(Cover::TooLargeFile) => {
                    add("644", &path, &(text + &"#".repeat(git::MAX_WORKFLOW_BYTES as usize)));
                }
                _ => add("644", &path, &text),
            }
        }

        match self.cover {
            Some(Cover::OtherFolder) => add("644", ".gitea/workflows/greet.yml", &workflow("issues")),
            Some(Cover::TooManyFiles) => {
                for number in 0..git::MAX_WORKFLOW_FILES {
                    add("644", &format!("{FOLDER}/{number}.yml"), &workflow("issues"));
                }
            }
            _ => {}
        }

        for icon in (0..ICONS_PER_FOLDER).filter(|_| self.icon_folders > 0) {
            add("644", &format!("assets/0/{icon}"), "");
        }
        for folder in 1..self.icon_folders {
            writeln!(all, "C assets/0 assets/{folder}").unwrap();
        }
        all
    }

    /// Commits the tree on `parent`, points `git_ref` to it, and returns the commit. `number` makes it unique.
    pub fn commit(self, server: &GitServer, git_ref: &str, parent: &str, number: usize) -> String {
        let head =
            format!("commit {git_ref}\ncommitter t <t@example.com> {number} +0000\ndata 1\nc\nfrom {parent}");
        let script = format!("{head}\ndeleteall\n{}\n", self.commands());

        let mut command = Command::new("git");
        command.args(["fast-import", "--quiet", "--force"]).current_dir(server.repo());
        let mut import = command.stdin(Stdio::piped()).spawn().unwrap();
        import.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
        assert!(import.wait().unwrap().success());

        fixtures::git(&server.repo(), &["rev-parse", git_ref]).unwrap().trim().to_owned()
    }
}
