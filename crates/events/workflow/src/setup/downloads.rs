//! Tells a download from a health check or the call of a hook. They use the same options, so the address must decide.

use super::arguments::{is_listed, operands, values_of};
use super::versions::{contains_version, is_digest};

/// The endings of archives, packages, scripts, signing keys and checksums.
const FILE_ENDINGS: &str = "7z AppImage apk asc bz2 deb gem gpg gz jar key list phar pub rpm sh sha256 tar tbz tgz txz whl xz zip zst";
/// The names of installers, without an ending.
const INSTALLERS: &str = "install installer install-poetry dotnet-install get-pip rustup-init";
/// Words in an address whose content is replaced, even if it has a version.
const MOVING_NAMES: &str = "latest nightly snapshot main master head heads current stable edge dev canary";

/// Returns whether curl or wget only fetches files from another machine, and keeps them.
pub(super) fn fetches_files(program: &str, arguments: &[String], is_captured: bool) -> bool {
    let names_output = |word: &String| match word.strip_prefix("--") {
        Some(name) => name == "output" || name == "remote-name",
        None => word.starts_with('-') && word.contains(['o', 'O']),
    };
    let prints = arguments.iter().any(|word| word.ends_with('-'));
    let keeps = is_captured || !prints && (program == "wget" || arguments.iter().any(names_output));
    keeps && fetches_only(program, arguments, is_file)
}

/// Returns whether curl or wget only fetches a script that installs something.
pub(super) fn fetches_installer(program: &str, arguments: &[String]) -> bool {
    matches!(program, "curl" | "wget") && fetches_only(program, arguments, is_installer)
}

/// Returns whether curl or wget only fetches files whose address has a digest, or the exact version of a release.
pub(super) fn fetches_release(program: &str, arguments: &[String]) -> bool {
    fetches_only(program, arguments, is_release)
}

/// `is_wanted` takes the host and the path of an address.
fn fetches_only(program: &str, arguments: &[String], is_wanted: fn(&str, &str) -> bool) -> bool {
    let is_plain = |word: &String| {
        !word.ends_with("/dev/null") && (!word.starts_with('-') || values_of(program, word).is_some())
    };
    let addresses = operands(program, arguments);
    arguments.iter().all(is_plain)
        && !addresses.is_empty()
        && addresses
            .iter()
            .all(|address| host_and_path(address).is_some_and(|(host, path)| is_wanted(host, path)))
}

/// Returns None for an address with a query, and for one of the job or its services, whose names have no dot.
fn host_and_path(address: &str) -> Option<(&str, &str)> {
    let (_, rest) = address.split_once("://").filter(|_| !address.contains('?'))?;
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_local = !host.contains('.')
        || host.contains("localhost")
        || host.starts_with("127.")
        || host.starts_with("0.");
    (!is_local).then_some((host, path))
}

fn is_file(_host: &str, path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, ending)| is_listed(FILE_ENDINGS, ending))
        || path.ends_with("/gpg")
        || ["/releases/download/", "/releases/latest/download/"].iter().any(|folder| path.contains(folder))
}

fn is_release(_host: &str, path: &str) -> bool {
    let path = path.to_ascii_lowercase();
    let words = || path.split(|c: char| !c.is_ascii_alphanumeric());
    let tag = path.split_once("/releases/download/").and_then(|(_, rest)| rest.split('/').next());

    let has_version = tag.map_or_else(|| contains_version(&path, 3), |tag| contains_version(tag, 2));
    words().any(is_digest) || has_version && !words().any(|word| is_listed(MOVING_NAMES, word))
}

fn is_installer(host: &str, path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    match name.trim_end_matches(".sh").trim_end_matches(".py") {
        "" => path.is_empty() && (host.starts_with("install.") || host.starts_with("sh.rustup.")),
        // NodeSource names its scripts like `setup_22.x`.
        name if name.starts_with("setup_") => name.ends_with(".x"),
        name => is_listed(INSTALLERS, name) || name.ends_with("-installer"),
    }
}
