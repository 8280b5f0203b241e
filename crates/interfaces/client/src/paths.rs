//! Translates between the paths of this machine and those of repositories and artifacts.

use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use globset::GlobBuilder;

/// Returns a path as git, statements and URLs write it.
pub fn with_slashes(path: &Path) -> String {
    path.to_string_lossy().replace(MAIN_SEPARATOR, "/")
}

/// Returns whether Windows takes this for the name of one ordinary file. It takes others for paths, drives, streams
/// or devices, and drops dots and spaces at the end.
pub fn is_plain_on_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end_matches(' ').to_ascii_uppercase();
    let is_port =
        matches!(stem.trim_end_matches(char::is_numeric), "COM" | "LPT") && stem.chars().count() == 4;
    let is_device = is_port || matches!(&*stem, "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$");
    !is_device && !name.ends_with(['.', ' ']) && !name.contains(|c| c < ' ' || "<>:\"/\\|?*".contains(c))
}

/// Expands `*` and `?` in file names on Windows, whose shells leave that to the program. A pattern that matches
/// nothing stays, so that reading it fails.
pub fn expand_wildcards(paths: &[PathBuf]) -> Vec<PathBuf> {
    if !cfg!(windows) {
        return paths.to_vec();
    }
    paths.iter().flat_map(|path| matching_files(path).unwrap_or_else(|| vec![path.clone()])).collect()
}

pub fn matching_files(pattern: &Path) -> Option<Vec<PathBuf>> {
    let name = pattern.file_name()?.to_str().filter(|name| name.contains(['*', '?']))?;
    let glob = GlobBuilder::new(name).case_insensitive(true).build().ok()?.compile_matcher();
    let names = pattern.with_file_name(".").read_dir().ok()?.flatten().map(|entry| entry.file_name());
    let mut found =
        Vec::from_iter(names.filter(|name| glob.is_match(name)).map(|name| pattern.with_file_name(name)));
    found.sort();
    (!found.is_empty()).then_some(found)
}
