//! Remembers which checkouts hold a token, so that a renewed one can take its place.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::disk::stored;
use crate::machine::files::JobFile;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GitLogin {
    /// Relative to the workspace.
    pub(super) checkout: String,
    /// The name of the file in the temporary directory, if the token is not in the checkout itself.
    pub(super) token_file: Option<String>,
    /// The user's name and a colon.
    pub(super) prefix: String,
}

impl GitLogin {
    /// `root` is the attempt's directory. Blocking.
    pub(crate) fn read_all(root: &Path) -> io::Result<Vec<Self>> {
        Ok(stored::read(root, stored::GIT_LOGINS)?.unwrap_or_default())
    }

    /// Blocking.
    pub(super) fn store(self, root: &Path) -> io::Result<()> {
        let mut all = Self::read_all(root)?;
        if all.contains(&self) {
            return Ok(());
        }
        all.push(self);
        stored::write(root, stored::GIT_LOGINS, &all)
    }

    /// Returns a token as the header in git's configuration has it.
    pub(crate) fn encode(&self, token: &str) -> String {
        STANDARD.encode(format!("{}{token}", self.prefix))
    }

    pub(crate) fn file(&self) -> JobFile {
        match &self.token_file {
            Some(name) => JobFile::Temporary(name.clone()),
            None => JobFile::InWorkspace(Path::new(&self.checkout).join(".git/config")),
        }
    }
}
