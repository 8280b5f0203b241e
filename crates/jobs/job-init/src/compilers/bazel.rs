//! Gives Bazel the build cache as its remote cache, through the user's `.bazelrc`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::COMPILED;
use super::step::{Step, settings_in};

const OWN_SETTINGS: [&str; 4] = ["remote_cache", "remote_executor", "disk_cache", "cache_test_results"];
/// Bazel's keys omit the versions of these programs.
const SYSTEM_TOOLS: [&str; 7] = ["cc", "gcc", "clang", "java", "python", "python3", "node"];

pub(super) fn is_used(step: &Step) -> bool {
    !step.files_named(&["MODULE.bazel", "WORKSPACE", "WORKSPACE.bazel"]).is_empty()
}

pub(super) fn connect(step: &Step) -> io::Result<()> {
    // Each step decides anew, so the user's file only imports this one.
    let options = step.temp.join("troupe.bazelrc");
    let of_user = step.in_home(".bazelrc").filter(|_| step.leaves_to_init("bazel", &[]) && is_used(step));
    let Some(of_user) = of_user.filter(|of_user| !has_own_settings(step, of_user, &options)) else {
        return fs::remove_file(options);
    };
    let url = &step.url;
    let toolchain = step.toolchain_key(&SYSTEM_TOOLS);
    let may_save = step.may_save();
    // Bazel 7 skips the download of intermediate outputs, which later steps may need.
    let lines = format!(
        "build --remote_cache={url}/{COMPILED}/bazel/{toolchain} --remote_upload_local_results={may_save}\n\
         build --remote_download_outputs=all\n\
         test --nocache_test_results\n"
    );
    fs::write(&options, lines)?;
    let import = format!("try-import {}\n", options.display());
    let own = if of_user.exists() { fs::read_to_string(&of_user)? } else { String::new() };
    if own.contains(&import) { Ok(()) } else { fs::write(of_user, import + &own) }
}

/// Ignores the file `generated`, which [`connect`] writes.
fn has_own_settings(step: &Step, of_user: &Path, generated: &Path) -> bool {
    let of_project = step.files_named(&["*bazelrc", "bazel.rc"]);
    let mut files = with_imports(of_project.into_iter().chain([of_user.into(), "/etc/bazel.bazelrc".into()]));
    files.remove(generated);
    let settings = settings_in(files);
    OWN_SETTINGS.iter().any(|name| settings.contains(name))
}

/// Adds the files that these import. Takes the directory of each given file for `%workspace%`.
fn with_imports(files: impl Iterator<Item = PathBuf>) -> BTreeSet<PathBuf> {
    let mut open = Vec::from_iter(files.map(|file| (file.with_file_name(""), file)));
    let mut all = BTreeSet::new();
    while let Some((workspace, file)) = open.pop() {
        let text = fs::read_to_string(&file).unwrap_or_default();
        for line in all.insert(file).then_some(&text).into_iter().flat_map(|text| text.lines()) {
            let words = Vec::from_iter(line.split_whitespace());
            if let [command, .., path] = words[..]
                && command.trim_start_matches("try-").starts_with("import")
            {
                let path = path.trim_matches(['"', '\'']).trim_start_matches("%workspace%/");
                open.push((workspace.clone(), workspace.join(path)));
            }
        }
    }
    all
}
