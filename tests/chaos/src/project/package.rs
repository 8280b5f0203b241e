//! Downloads the source of lz4, as Debian packages it, from this machine's package source.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::text;

const PACKAGE: &str = "lz4";

/// Unpacks the source with Debian's patches and returns its folder in `dir`. Needs a Debian system whose
/// package source can be reached.
pub fn source(dir: &Path) -> PathBuf {
    // The first package source of this machine also has the sources.
    let line = "deb-src $(SITE) $(RELEASE) $(COMPONENT)";
    let known = said(dir, "apt-get", &["indextargets", "--format", line, "Created-By: Packages"]);
    let first = known.lines().next().expect("a package source for apt is needed (see /etc/apt)");
    let list = dir.join("sources.list");
    let lists = dir.join("lists");
    fs::write(&list, format!("{first}\n")).unwrap();
    fs::create_dir_all(lists.join("partial")).unwrap();
    let list = format!("Dir::Etc::SourceList={}", text(&list));
    let lists = format!("Dir::State::Lists={}", text(&lists));
    let own = ["-q", "-o", &list, "-o", &lists, "-o", "Dir::Etc::SourceParts=/dev/null"];
    said(dir, "apt-get", &[&own[..], &["update"]].concat());
    said(dir, "apt-get", &[&own[..], &["source", "--download-only", PACKAGE]].concat());
    let mut files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let described = files.find(|path| path.extension().is_some_and(|end| end == "dsc"));
    said(dir, "dpkg-source", &["-x", text(&described.expect("a source package")), "source"]);
    dir.join("source")
}

/// Runs a program, which must succeed, and returns its output.
pub fn said(dir: &Path, program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).current_dir(dir).output().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {args:?}: {complaint}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
