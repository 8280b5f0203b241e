//! The files and images that steps declare in `GITHUB_ARTIFACTS`, and that later steps find in `GITHUB_ARTIFACTS_LIST`.
//! The init keeps them, because it sees the files as the steps do. Rules: actions/runner `CreateArtifactsFileCommand.cs`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::{fmt, io};

use init_system::sys;
use serde_json::json;
use sha2::{Digest, Sha256};

const MAX_ARTIFACTS: usize = 500;

/// The artifacts of a job, by name.
#[derive(Default)]
pub struct DeclaredArtifacts(BTreeMap<String, Artifact>);

struct Artifact {
    name: String,
    digest: String,
    kind: &'static str,
}

#[derive(Debug)]
pub enum Error {
    Unreadable,
    Line { number: usize, problem: Problem },
}

#[derive(Debug)]
pub enum Problem {
    Syntax,
    File(io::Error),
    OtherDigest,
    TooMany,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Line { number, problem } = self else {
            return f.write_str("larger than 1 MiB, or not a regular file");
        };
        write!(f, "line {number}: ")?;
        match problem {
            Problem::Syntax => f.write_str("expected a path or IMAGE@sha256:DIGEST, without `=`"),
            Problem::File(error) => {
                write!(f, "cannot read the file: {error}; relative paths start at the workspace")
            }
            Problem::OtherDigest => f.write_str("this name is already declared with another digest"),
            Problem::TooMany => write!(f, "a job may declare at most {MAX_ARTIFACTS} artifacts"),
        }
    }
}

impl DeclaredArtifacts {
    /// Adds the lines that a step has written. Adds none if one of them names no artifact.
    pub fn add(&mut self, written: Option<&[u8]>, workspace: &Path) -> Result<(), Error> {
        let mut found = Vec::new();
        for (number, line) in (1..).zip(decode(written.ok_or(Error::Unreadable)?).lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                found.push((
                    number,
                    read_line(line, workspace).map_err(|problem| Error::Line { number, problem })?,
                ));
            }
        }
        for (number, artifact) in found {
            match self.0.get(&artifact.name) {
                Some(known) if known.digest == artifact.digest => {}
                Some(_) => return Err(Error::Line { number, problem: Problem::OtherDigest }),
                None if self.0.len() == MAX_ARTIFACTS => {
                    return Err(Error::Line { number, problem: Problem::TooMany });
                }
                None => drop(self.0.insert(artifact.name.clone(), artifact)),
            }
        }
        Ok(())
    }

    pub fn to_json(&self) -> String {
        let mut subjects = Vec::new();
        for Artifact { name, digest, kind } in self.0.values() {
            subjects.push(json!({ "name": name, "digest": digest, "kind": kind }));
        }
        json!({ "version": 1, "subjects": subjects }).to_string()
    }
}

/// Follows a byte-order mark, because Windows PowerShell writes UTF-16. The init cannot use `common::encoding`, whose
/// library needs procedural macros (docs/adr/0082).
fn decode(bytes: &[u8]) -> String {
    let units: Vec<u16> = match bytes.as_chunks().0 {
        [[0xff, 0xfe], rest @ ..] => rest.iter().copied().map(u16::from_le_bytes).collect(),
        [[0xfe, 0xff], rest @ ..] => rest.iter().copied().map(u16::from_be_bytes).collect(),
        _ => return String::from_utf8_lossy(bytes).trim_start_matches('\u{feff}').to_owned(),
    };
    String::from_utf16_lossy(&units)
}

fn read_line(line: &str, workspace: &Path) -> Result<Artifact, Problem> {
    let file = |path: &str| hash_file(&workspace.join(path)).map_err(Problem::File);
    match line.split_once("://") {
        _ if line.contains('=') => Err(Problem::Syntax),
        Some((scheme, path)) if scheme.eq_ignore_ascii_case("file") => file(path),
        Some((scheme, image)) if scheme.eq_ignore_ascii_case("oci") => {
            parse_image(image).ok_or(Problem::Syntax)
        }
        Some(_) => Err(Problem::Syntax),
        None => parse_image(line).map_or_else(|| file(line), Ok),
    }
}

fn parse_image(text: &str) -> Option<Artifact> {
    let (name, digest) = text.rsplit_once('@')?;
    let (algorithm, digits) = digest.split_once(':')?;
    let is_valid = !name.is_empty()
        && matches!((algorithm, digits.len()), ("sha256", 64) | ("sha384", 96) | ("sha512", 128))
        && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_valid.then(|| Artifact { name: name.to_owned(), digest: digest.to_ascii_lowercase(), kind: "oci" })
}

fn hash_file(path: &Path) -> io::Result<Artifact> {
    let file = sys::open_without_waiting(&path.canonicalize()?)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Artifact { name, digest: format!("sha256:{}", sha256_hex(file)?), kind: "file" })
}

fn sha256_hex(input: impl Read) -> io::Result<String> {
    let mut input = BufReader::with_capacity(64 << 10, input);
    let mut hasher = Sha256::new();
    while let length @ 1.. = input.fill_buf()?.len() {
        hasher.update(input.buffer());
        input.consume(length);
    }
    Ok(hex::encode(hasher.finalize()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_covers_input_that_is_longer_than_the_buffer() {
        let digest = sha256_hex(io::repeat(b'a').take(1_000_000)).unwrap();
        assert_eq!(digest, "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
    }

    #[test]
    fn file_may_be_utf16_in_either_byte_order() {
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = Vec::from_iter("\u{feff}out/é𝄞".encode_utf16().flat_map(to_bytes));
            assert_eq!(decode(&bytes), "out/é𝄞");
        }
    }

    #[test]
    fn wrong_line_is_named_and_adds_nothing() {
        let workspace = tempfile::tempdir().unwrap();
        let image = |name: &str, digit: &str| format!("{name}@sha256:{}\r\n", digit.repeat(64));
        let mut declared = DeclaredArtifacts::default();
        let twice = format!("\u{feff}# images\n\n{}OCI://{}", image("a\"b", "A"), image("a\"b", "a"));
        declared.add(Some(twice.as_bytes()), workspace.path()).unwrap();
        let subject = format!(r#"{{"digest":"sha256:{}","kind":"oci","name":"a\"b"}}"#, "a".repeat(64));
        for (text, words) in [
            (image("a\"b", "b"), "line 1: this name is already"),
            (image("new", "b") + "name=x", "line 2: expected"),
            ("oci://app@sha256:abc".to_owned(), "expected"),
            ("s3://bucket/app".to_owned(), "expected"),
            ("missing".to_owned(), "cannot read"),
            ("file://.".to_owned(), "not a regular file"),
        ] {
            let error = declared.add(Some(text.as_bytes()), workspace.path()).unwrap_err().to_string();
            assert!(error.contains(words), "{text}: {error}");
            assert_eq!(declared.to_json(), format!(r#"{{"subjects":[{subject}],"version":1}}"#));
        }
        let many = String::from_iter((0..MAX_ARTIFACTS).map(|number| image(&number.to_string(), "c")));
        let error = declared.add(Some(many.as_bytes()), workspace.path());
        assert!(matches!(error, Err(Error::Line { number: MAX_ARTIFACTS, problem: Problem::TooMany })));
    }
}
