//! Named artifacts, as `actions/upload-artifact` creates them: selects files of a job and their paths
//! in the artifact.
//!
//! Uses GitHub's rules for names and paths, so that an artifact can be unpacked on any system. Blocking.

use std::path::PathBuf;

use super::globs::{Globs, pattern_lines};
use super::search::{MatchedFile, Skip, search};
use super::{Error, JobFileSystem, Limits, Selection, bad_name, path_problem};

const MAX_NAME_BYTES: usize = 255;
/// Characters that some file systems do not allow in a name.
const FORBIDDEN_CHARS: [char; 7] = ['"', ':', '<', '>', '|', '*', '?'];

/// # Errors
/// [`Error::BadName`] if the name is empty, too long, reserved, or contains a forbidden character.
pub fn check_name(name: &str) -> Result<(), Error> {
    let bad =
        |why| Err(Error::BadName { name: name.chars().filter(|c| !c.is_control()).take(100).collect(), why });
    if name.is_empty() {
        return bad("the name is empty");
    }
    if name.len() > MAX_NAME_BYTES {
        return bad("the name has more than 255 bytes");
    }
    if name.contains(FORBIDDEN_CHARS) || name.contains(['/', '\\']) {
        return bad("a name has none of \" : < > | * ? / \\");
    }
    if name.eq_ignore_ascii_case(domain::STEP_SUMMARY) {
        return bad("this name is reserved for step summaries");
    }
    match path_problem(name) {
        Some(why) => bad(why),
        None => Ok(()),
    }
}

/// Checks the path of a file in a named artifact.
pub(super) fn check_path(path: &str) -> Result<(), Error> {
    let why = if path.contains(FORBIDDEN_CHARS) {
        Some("a path must not contain \" : < > | * ?")
    } else {
        path_problem(path)
    };
    why.map_or(Ok(()), |why| Err(bad_name(path, why)))
}

/// Selects files by globs, one per line; `!` excludes. Their paths in the artifact are relative to the common
/// parent directory of all search paths, as on GitHub. `hidden` includes names with a leading dot.
pub fn select(
    mut view: JobFileSystem,
    paths: &str,
    hidden: bool,
    limits: Limits,
) -> Result<Selection, Error> {
    let split = |(includes, line)| view.layout.split(line).map(|(base, rest)| (includes, base, rest));
    let patterns = pattern_lines(paths).map(split).collect::<Result<Vec<_>, _>>()?;
    let globs = Globs::with_base_directories(view.layout.system, patterns)?;
    if globs.search_roots().is_empty() {
        return Err(Error::BadPath { path: paths.chars().take(200).collect(), why: "no path is named" });
    }
    let (found, left_out) =
        search(&mut view, &globs, if hidden { Skip::Nothing } else { Skip::Hidden }, limits)?;
    let top = common_root(&globs.search_roots(), &found);
    let files = found.into_iter().map(|file| {
        let path = file.path.strip_prefix(&top).unwrap_or(&file.path);
        let path = path.to_str().ok_or_else(|| bad_name(&path.to_string_lossy(), "the path is not UTF-8"))?;
        check_path(path)?;
        Ok((path.to_owned(), file))
    });
    Ok(Selection::new(view, limits, files.collect::<Result<_, Error>>()?, left_out))
}

/// Returns the directory that the artifact's paths are relative to.
fn common_root(heads: &[&[String]], files: &[MatchedFile]) -> PathBuf {
    let common = heads.iter().copied().reduce(|a, b| {
        let same = a.iter().zip(b).take_while(|(a, b)| a == b).count();
        &a[..same]
    });
    let mut top: PathBuf = common.unwrap_or_default().iter().collect();
    // If the pattern names a single file, use that file's directory as the root.
    if files.len() == 1 && *files[0].path == top {
        top.pop();
    }
    top
}

/// Returns a unique name for files appended to the artifact `name`. Stored artifacts never change, so each
/// addition is stored as a separate artifact.
#[must_use]
pub fn part_name(name: &str, job: u16, order: u32) -> String {
    format!("{name}~{job}.{order}")
}

/// Returns the artifact name without the suffix that `part_name` adds.
#[must_use]
pub fn base_name(name: &str) -> &str {
    let is_mark = |mark: &str| {
        mark.split_once('.')
            .is_some_and(|(job, order)| job.parse::<u16>().is_ok() && order.parse::<u32>().is_ok())
    };
    name.rsplit_once('~').filter(|(_, mark)| is_mark(mark)).map_or(name, |(whole, _)| whole)
}

#[cfg(test)]
mod tests {
    use super::super::Layout;
    use super::super::tests::view;
    use super::*;
    use std::fs;
    use std::path::Path;

    const LIMITS: Limits = Limits { files: 20, bytes: 100 };

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn workspace() -> Result<tempfile::TempDir> {
        let dir = tempfile::tempdir()?;
        for file in
            ["dist/a.js", "dist/sub/b.js", "dist/sub/b.map", "dist/.env", "docs/x.md", ".next/y", "z.txt"]
        {
            let path = dir.path().join("w").join(file);
            fs::create_dir_all(path.parent().ok_or("no parent")?)?;
            fs::write(path, "1")?;
        }
        std::os::unix::fs::symlink("/etc/passwd", dir.path().join("w/dist/link"))?;
        Ok(dir)
    }

    fn kept(dir: &Path, paths: &str, hidden: bool) -> std::result::Result<Vec<String>, Error> {
        Ok(select(view(dir)?, paths, hidden, LIMITS)?.files.into_iter().map(|(path, _)| path).collect())
    }

    #[test]
    fn paths_begin_where_github_lets_them_begin() -> Result {
        let dir = workspace()?;
        for (paths, wanted) in [
            ("dist", &["a.js", "sub/b.js", "sub/b.map"][..]),
            ("dist/", &["a.js", "sub/b.js", "sub/b.map"]),
            ("dist/**/*.js", &["a.js", "sub/b.js"]),
            ("dist\n!dist/**/*.map", &["a.js", "sub/b.js"]),
            ("dist/a.js", &["a.js"]),
            ("dist/a.js\ndist/sub", &["a.js", "sub/b.js", "sub/b.map"]),
            ("dist/sub\ndocs", &["dist/sub/b.js", "dist/sub/b.map", "docs/x.md"]),
            ("/workspace/docs", &["x.md"]),
            ("*.txt", &["z.txt"]),
            (".", &["dist/a.js", "dist/sub/b.js", "dist/sub/b.map", "docs/x.md", "z.txt"]),
            ("absent", &[]),
            (".next", &[]),
        ] {
            assert_eq!(kept(dir.path(), paths, false)?, wanted, "{paths}");
        }
        assert_eq!(kept(dir.path(), ".next", true)?, ["y"]);
        assert_eq!(kept(dir.path(), "dist/.*", true)?, [".env"]);
        Ok(())
    }

    #[test]
    fn paths_outside_the_workspace_and_too_many_files_are_refused() -> Result {
        let dir = workspace()?;
        for (paths, words) in [
            ("../x", "`..` is not supported"),
            ("dist/../../x", "`..` is not supported"),
            ("/etc/passwd", "plain processes"),
            ("~/x", "plain processes"),
            ("/workspace-2/x", "plain processes"),
            ("!dist", "no path is named"),
            ("\n# only\n", "no path is named"),
            ("a[", "not a valid glob"),
        ] {
            let error = kept(dir.path(), paths, false).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(words), "{paths}: {error}");
        }
        fs::write(dir.path().join("w/dist/a:b"), "")?;
        let error = kept(dir.path(), "dist", false).err().map(|e| e.to_string()).unwrap_or_default();
        assert!(error.contains("a:b") && error.contains("must not contain"), "{error}");
        fs::write(dir.path().join("w/docs/big"), [0; 101])?;
        assert!(matches!(kept(dir.path(), "docs", false), Err(Error::LimitExceeded { limit: 100, .. })));
        fs::remove_file(dir.path().join("w/docs/big"))?;
        for n in 0..21 {
            fs::write(dir.path().join(format!("w/docs/{n}")), "")?;
        }
        assert!(matches!(kept(dir.path(), "docs", false), Err(Error::LimitExceeded { limit: 20, .. })));
        Ok(())
    }

    /// Row 20.
    #[test]
    fn artifact_names_must_be_valid_on_every_file_system() {
        for name in ["artifact", "my build 1.0", "ü漢", "100%", "...", "linux-x64"] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for (name, words) in [
            ("", "empty"),
            ("../x", "none of"),
            ("..", ". or .."),
            (".Summary", "step summaries"),
            ("%2e%2E", ". or .."),
            ("%2e%2e%2fx", ". or .."),
            ("..%5cx", ". or .."),
            ("a/b", "none of"),
            ("a\\b", "none of"),
            ("a\0b", "control"),
            ("a\r\nb", "control"),
            ("a\"b", "none of"),
            ("a:b", "none of"),
            ("a<b", "none of"),
            ("a>b", "none of"),
            ("a|b", "none of"),
            ("a*b", "none of"),
            ("a?b", "none of"),
            (&"x".repeat(4096), "255 bytes"),
        ] {
            let error = check_name(name).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(words), "{name:.20}: {error}");
        }
    }

    #[test]
    fn a_destination_is_a_directory_of_the_job() -> Result {
        let layout = Layout { home: Some("/users/ci".into()), ..view(workspace()?.path())?.layout };
        for (path, wanted) in [
            ("", "/workspace"),
            ("./a/./b/", "/workspace/a/b"),
            ("~x", "/workspace/~x"),
            ("~", "/users/ci"),
            ("~/x", "/users/ci/x"),
            ("/tmp//x/", "/tmp/x"),
            ("/troupe/temp/x", "/troupe/temp/x"),
        ] {
            assert_eq!(layout.destination(path)?.to_str(), Some(wanted), "{path}");
        }
        for bad in ["/", "/*", "/proc/1", "/troupe", "../x", "a/../../b", "/workspace/../x", "a\nb"] {
            assert!(layout.destination(bad).is_err(), "{bad}");
        }
        Ok(())
    }
}
