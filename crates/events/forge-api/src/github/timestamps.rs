//! Parses the times in GitHub's answers.

use serde::{Deserialize, Deserializer};

pub(super) fn unix_seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let time = chrono::DateTime::parse_from_rfc3339(&String::deserialize(deserializer)?);
    u64::try_from(time.map_err(serde::de::Error::custom)?.timestamp()).map_err(serde::de::Error::custom)
}
