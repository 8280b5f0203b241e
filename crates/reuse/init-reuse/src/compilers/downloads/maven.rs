//! The releases in Maven's local repository. Maven asks again what a range, `LATEST` or a snapshot means.

use std::path::Path;

use super::{Basis, Destination, Files, Store, has_ending, may_have_build_file};

/// Lists the files beside it as `FILE>REPOSITORY=`. What a job has installed has no repository.
const ORIGINS: &str = "_remote.repositories";

pub(super) const RELEASES: Store = Store {
    tool: "maven-downloads",
    project_files: &["pom.xml"],
    basis: Basis::ProjectFiles,
    directory: |step| step.in_home(".m2/repository"),
    // Maven copies from a repository in the project, where a file can change under the same version.
    is_excluded: |step| {
        may_have_build_file(&step.workspace, &["/pom.xml", "settings.xml"], names_local_repository)
    },
    select: |destination, files: &mut Files| files.retain(|(path, _)| is_release(destination, path)),
};

/// The URL may come from a property, and `project.baseUri` is the project's own `file:` URL.
fn names_local_repository(pom: &str) -> bool {
    ["<url>file:", "file:/", "file:$", "baseUri}"].iter().any(|sign| pom.contains(sign))
}

fn is_release(destination: &Destination, path: &Path) -> bool {
    let origins = destination.read(&path.with_file_name(ORIGINS));
    let is_snapshot = path.parent().is_some_and(|version| has_ending(version, &["-SNAPSHOT"]));
    if is_snapshot || origins.lines().any(|line| line.ends_with(">=")) {
        return false;
    }

    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_listed = origins.lines().any(|line| line.split_once('>').is_some_and(|(file, _)| file == name));
    name == ORIGINS || is_listed && !is_edited(destination, path)
}

/// Maven has stored the repository's checksum beside the file, if the repository has one.
fn is_edited(destination: &Destination, path: &Path) -> bool {
    let published = destination.read(Path::new(&format!("{}.sha1", path.display()))).to_ascii_lowercase();
    !published.is_empty() && !destination.sha1(path).is_some_and(|sum| published.contains(&sum))
}

#[cfg(test)]
mod tests {
    use super::super::tests::kept;
    use super::*;

    #[test]
    fn only_unchanged_releases_are_kept() {
        let sum_of_x = b"11f6ad8ec52a2984abaafd7c3b516503785c2072  a.jar";
        let files: [(&str, &[u8]); 14] = [
            ("a/1/_remote.repositories", b"a.jar>central=\nedited.jar>central=\n"),
            ("a/1/a.jar", b"x"),
            ("a/1/a.jar.sha1", sum_of_x),
            ("a/1/edited.jar", b"y"),
            ("a/1/edited.jar.sha1", sum_of_x),
            ("a/1/copied.jar", b"x"),
            ("a/1/missing.jar.lastUpdated", b"x"),
            ("a/1/maven-metadata-central.xml", b"x"),
            ("a/maven-metadata-central.xml", b"x"),
            ("a/resolver-status.properties", b"x"),
            ("a/2-SNAPSHOT/_remote.repositories", b"a.jar>central=\n"),
            ("a/2-SNAPSHOT/a.jar", b"x"),
            ("own/1/_remote.repositories", b"a.jar>=\n"),
            ("own/1/a.jar", b"x"),
        ];

        assert_eq!(kept(&RELEASES, "", &[], &files), ["a/1/_remote.repositories", "a/1/a.jar"]);
    }

    #[test]
    fn repository_in_the_project_is_recognized() {
        for url in ["file:lib", "\n  file://${basedir}/lib", " file:${basedir}/lib", "${project.baseUri}lib"]
        {
            assert!(names_local_repository(&format!("<url>{url}</url>")), "{url}");
        }
        assert!(!names_local_repository("<url>https://example.com/profile:a</url>"));
    }
}
