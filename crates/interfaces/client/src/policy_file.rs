//! Reads the queue policy from a TOML or JSON file. Errors point to the offending line.

use std::path::Path;

use super::toml_file::TomlFile;
use super::{Failure, input};
use api_model::dto::QueuePolicy;

/// Reads and validates a policy file. The path `-` means stdin.
pub fn read(path: &Path) -> Result<QueuePolicy, Failure> {
    parse(&TomlFile::read(path)?).map_err(|why| input::invalid_file(path, why))
}

pub fn parse(file: &TomlFile) -> Result<QueuePolicy, String> {
    // Reject empty input. Otherwise a failed command earlier in a shell pipeline would reset all limits.
    if file.is_blank() {
        return Err(
            "it has no settings; to restore the defaults: echo '{}' | troupe queue policy set -".to_owned()
        );
    }
    let policy: QueuePolicy = file.parse()?;
    policy.to_policy().map_err(|error| {
        let place = error.key().and_then(|key| file.find_key(&key));
        file.explain(place.map(|place| place.line), &error.to_string())
    })?;
    Ok(policy)
}
