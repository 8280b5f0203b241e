//! Notes what a running attempt uses, in a file that the job cannot reach and that outlasts a restart of the node.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::error::with_context;
use domain::Material;

use traced::blocking;

/// The file is not synced, because a crash of the machine also ends the job.
#[derive(Debug, Clone)]
pub struct MaterialLog(PathBuf);

impl MaterialLog {
    pub const FILE: &str = "materials";

    #[must_use]
    pub fn new(attempt_directory: &Path) -> Self {
        Self(attempt_directory.join(Self::FILE))
    }

    /// Call before the job gets the material.
    pub async fn add(&self, material: Material) -> io::Result<()> {
        // The line break comes first, to end a line that a full disk has cut off.
        let path = self.0.clone();
        let line = format!("\n{}", serde_json::to_string(&material)?);
        let written = blocking(move || {
            File::options().create(true).append(true).open(path)?.write_all(line.as_bytes())
        })
        .await;
        written.map_err(|error| {
            io::Error::new(error.kind(), with_context("cannot record what the job uses", error))
        })
    }

    /// Skips lines that were cut off: the job never got their materials.
    pub async fn read(&self) -> io::Result<Vec<Material>> {
        let path = self.0.clone();
        let bytes = match blocking(move || fs::read(path)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        Ok(bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
    }
}
