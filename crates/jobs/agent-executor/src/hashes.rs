//! Computes `hashFiles` from the files of another machine, with the rules and limits of [`storage::hashes`]. Blocking.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use machines::{Connection, FileKind, Files, RemoteFile};
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use attempt::machine::workspace::Workspace;
use storage::hashes::{HashError, HashPatterns, LIMITS};

pub(super) fn hash_files(
    connection: Arc<Connection>,
    workspace: &Workspace,
    patterns: &[String],
    stop: CancellationToken,
) -> Result<String, HashError> {
    let top = Path::new(&workspace.path);
    let patterns = HashPatterns::parse(patterns, top, workspace.system)?;
    let began = Instant::now();
    let check = move || LIMITS.check(began, &stop);
    let check_for_files = check.clone();
    let files = Files::new(connection, move || check_for_files().map_err(io::Error::other));
    let failed =
        |source| check().err().unwrap_or(HashError::File { action: "read", path: top.to_owned(), source });

    let is_wanted = |file: &RemoteFile| match file.followed_kind {
        FileKind::File => file.path.strip_prefix(top).is_ok_and(|path| patterns.selects(path)),
        FileKind::Directory => {
            file.kind == FileKind::Directory
                || file.path.strip_prefix(top).is_ok_and(|path| patterns.follows(path)) && !is_loop(file)
        }
        FileKind::Link | FileKind::Other => false,
    };
    let found = files.find(top, true, &is_wanted).map_err(failed)?;
    let regular = found.iter().filter(|file| file.followed_kind == FileKind::File);
    let mut paths = Vec::from_iter(regular.map(|file| file.path.as_path()));
    if paths.len() > LIMITS.files {
        return Err(HashError::TooManyFiles(LIMITS.files));
    } else if paths.is_empty() {
        return Ok(String::new());
    }
    paths.sort();

    let mut whole = Sha256::new();
    let mut total_bytes = 0_u64;
    let mut buffer = vec![0; 64 * 1024];
    let read = files.read_each(&paths, |_, size, from| {
        total_bytes = total_bytes.saturating_add(size);
        if total_bytes > LIMITS.bytes {
            return Err(io::Error::other(HashError::TooManyBytes(LIMITS.bytes)));
        }
        let mut one = Sha256::new();
        while let count @ 1.. = from.read(&mut buffer)? {
            one.update(&buffer[..count]);
        }
        whole.update(one.finalize());
        Ok(())
    });
    read.map_err(failed)?;
    Ok(hex::encode(whole.finalize()))
}

/// Returns whether a link leads to a directory that contains it.
fn is_loop(link: &RemoteFile) -> bool {
    link.path.starts_with(safe_fs::normalized(&link.path.with_file_name(&link.link_target)))
}
