//! The directories of an attempt.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use attempt::internals::directories::{AttemptDirectory, PauseRecord, clear, list_prepared};
use attempt::internals::stored::VARIABLES;
use domain::{AttemptId, Fence, JobId, RunId};
use job_protocol::permit::Permit;
use storage::trash::Trash;

const PERMIT: Permit = Permit { until_ms: 5, paused_ms: 0 };
const ATTEMPT: AttemptId = AttemptId { job: JobId { run: RunId(9), index: 3 }, number: 2 };

fn entries(path: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(path)?.map(|e| Ok(e?.file_name().to_string_lossy().into_owned()));
    let mut names: Vec<String> = names.collect::<io::Result<_>>()?;
    names.sort();
    Ok(names)
}

#[test]
fn prepared_attempts_are_listed_and_cleared_except_for_the_log() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    assert!(list_prepared(&root.path().join("none"))?.is_empty());
    let all = AttemptDirectory::new(root.path().join("a"));
    all.prepare(ATTEMPT, Fence(7), b"plan", PERMIT, "{}")?;
    fs::write(all.root.join("log"), "kept")?;
    fs::write(all.workspace.join("left"), "over")?;
    fs::write(all.root.join(VARIABLES), "[]")?;
    assert!(!all.init_has_started());
    assert_eq!(all.read_pause_record(), PauseRecord::default());
    let record = PauseRecord { since: Duration::from_millis(7), total: Duration::from_secs(3600) };
    all.write_pause_record(record)?;
    assert_eq!(all.read_pause_record(), record);
    assert_eq!(list_prepared(root.path())?, [(ATTEMPT, Fence(7))]);
    // Preparing again removes everything of the first try.
    all.prepare(ATTEMPT, Fence(7), b"plan", PERMIT, "{}")?;
    assert!(entries(&all.workspace)?.is_empty());
    let trash = Trash::new(root.path(), containers::eviction::Budget::default());
    clear(&all.root, Fence(6), &trash)?;
    assert!(all.control.exists(), "an older fence must not clear it");
    clear(&all.root, Fence(7), &trash)?;
    clear(&all.root, Fence(7), &trash)?;
    assert_eq!(entries(&all.root)?, ["log"]);
    Ok(())
}

#[test]
fn init_is_told_and_a_link_in_place_of_the_fifo_is_not_followed() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let all = AttemptDirectory::new(root.path().join("a"));
    all.prepare(ATTEMPT, Fence(7), b"plan", PERMIT, "{}")?;
    let path = all.control.join("control");
    let mut reader = File::options().read(true).write(true).open(&path)?;
    all.send_to_init("host 0 1")?;
    let mut line = [0; 9];
    reader.read_exact(&mut line)?;
    assert_eq!(&line, b"host 0 1\n");
    let victim = root.path().join("victim");
    fs::write(&victim, "untouched")?;
    fs::remove_file(&path)?;
    std::os::unix::fs::symlink(&victim, &path)?;
    assert!(all.send_to_init("cancel").is_err());
    fs::remove_file(&path)?;
    fs::write(&path, "")?;
    assert!(all.send_to_init("cancel").is_err());
    assert_eq!(fs::read_to_string(&victim)?, "untouched");
    Ok(())
}

#[test]
fn attempt_directory_is_private_even_if_it_existed() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let root = dir.path().join("attempt");
    fs::create_dir(&root)?;
    fs::set_permissions(&root, Permissions::from_mode(0o755))?;
    let directories = AttemptDirectory::new(root.clone());
    directories.create_root()?;
    assert_eq!(fs::metadata(&root)?.permissions().mode() & 0o777, 0o700);
    Ok(())
}
