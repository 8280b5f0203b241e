//! Lists the files of the image's definition, so that the binary carries them.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs, io};

const DEFINITION: &str = "../../../config/runner-image";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={DEFINITION}");
    let mut names = Vec::new();
    for entry in fs::read_dir(DEFINITION)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    let mut list = String::new();
    for name in names {
        let path = format!("/{DEFINITION}/{name}");
        let _ =
            writeln!(list, r#"({name:?}, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), {path:?}))),"#);
    }
    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("cargo did not set OUT_DIR"))?;
    fs::write(PathBuf::from(out).join("definition.rs"), format!("&[\n{list}]\n"))
}
