//! The command, variables and command files of a container step.

use std::fs;

use attempt::machine::step::RawInputs;
use container_executor::container_step::{
    create_command_files, environment, parse_command, read_command_files, split_arguments,
};
use job_protocol::wire::{COMMAND_FILES, MAX_FILE};
use workflow::steps::Args;

fn with(all: &[(&str, &str)]) -> RawInputs {
    all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn container_step_command_and_environment_come_from_the_step() {
    let words = |words: &[&str]| Some(words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>());
    let text = |args: &str| Args::Text(args.to_owned());
    let found = parse_command("/bin/sh", text("-c \"echo 'a b'\" x"));
    assert_eq!(found, (words(&["/bin/sh"]), words(&["-c", "echo 'a b'", "x"])));
    assert_eq!(parse_command("", text(" ")), (None, None));
    assert_eq!(parse_command("", Args::List(Vec::new())), (None, Some(Vec::new())));
    let found = split_arguments(r#" it's v1\.2 "" a\"b \\"c d" "e""f" "open end"#);
    assert_eq!(found, ["it's", r"v1\.2", "", "a\"b", r"\c d", "e\"f", "open end"]);
    let step_env =
        [("A", "0"), ("B", "2"), ("A", "1")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let env = environment(&step_env, &with(&[("my input", "x")]));
    assert_eq!(env.iter().filter(|(name, _)| name == "A").count(), 1);
    let has = |name: &str, value: &str| env.contains(&(name.to_owned(), value.to_owned()));
    assert!(has("A", "1") && has("INPUT_MY_INPUT", "x") && has("GITHUB_ENV", "/github/file_commands/env"));
}

#[test]
fn files_are_read_through_no_link_and_not_without_end() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let files = dir.path().join("files");
    create_command_files(&files)?;
    fs::write(files.join("output"), "a=b")?;
    fs::remove_file(files.join("state"))?;
    let (read, bad) = read_command_files(&files)?;
    assert_eq!((read[0].as_slice(), bad), (&b"a=b"[..], 0));
    fs::write(dir.path().join("secret"), "x")?;
    std::os::unix::fs::symlink(dir.path().join("secret"), files.join("state"))?;
    fs::write(files.join("summary"), vec![b'x'; MAX_FILE + 1])?;
    let (read, bad) = read_command_files(&files)?;
    let bad =
        COMMAND_FILES.iter().enumerate().filter(|(at, _)| bad & (1 << at) != 0).map(|(_, (_, name))| *name);
    assert_eq!(bad.collect::<Vec<_>>(), ["GITHUB_STEP_SUMMARY", "GITHUB_STATE"]);
    assert!(read[1..].iter().all(Vec::is_empty), "nothing of them is taken");
    create_command_files(&files)?;
    assert_eq!(read_command_files(&files)?, (<[Vec<u8>; 5]>::default(), 0));
    Ok(())
}
