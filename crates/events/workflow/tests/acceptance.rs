//! Counts how many workflow files of well-known projects are accepted, and prints the errors of the others.
//! Actions of other repositories are not asked for.

use std::fs;
use std::path::{Path, PathBuf};

use workflow::model::Files;
use workflow::{lint, local_directory};

use crate::corpora::corpora;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Accepted files in a hundred. A file that GitHub's own schema refuses may be among the others.
const LEAST: usize = 98;

/// The files of one project.
struct Project(PathBuf);

impl Files for Project {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        fs::read(self.0.join(local_directory(uses)?)).ok()
    }
}

/// All workflow files below a directory: those in `workflows`, and those of GitHub's starter workflows.
fn workflows(below: &Path, found: &mut Vec<PathBuf>) -> Result {
    for entry in fs::read_dir(below)? {
        let path = entry?.path();
        let is_yaml = path.extension().is_some_and(|ending| ending == "yml" || ending == "yaml");
        let text = path.to_string_lossy();
        if path.is_dir() {
            workflows(&path, found)?;
        } else if is_yaml && (text.contains("/.github/workflows/") || text.contains("starter-workflows")) {
            found.push(path);
        }
    }
    Ok(())
}

#[test]
fn workflow_files_of_well_known_projects_are_accepted() -> Result {
    let corpora = corpora();
    let mut all = 0;
    let mut accepted = 0;
    for project in fs::read_dir(corpora.join("workflows"))? {
        let project = project?.path();
        let mut files = Vec::new();
        workflows(&project, &mut files)?;
        files.sort();
        for file in files {
            all += 1;
            match lint(&fs::read(&file)?, &Project(project.clone())) {
                Ok(_) => accepted += 1,
                Err(errors) => {
                    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
                    println!("{}: {}", file.strip_prefix(&corpora)?.display(), errors.join("; "));
                }
            }
        }
    }
    println!("accepted {accepted} of {all} workflow files");
    assert!(accepted * 100 >= all * LEAST, "only {accepted} of {all} are accepted");
    Ok(())
}
