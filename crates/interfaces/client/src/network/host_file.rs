//! Reads the hosts of `troupe network allow --file`.

use domain::{HostRule, InvalidHostRule};

#[derive(Debug, thiserror::Error)]
pub enum HostFileError {
    #[error("line {line}: {error}")]
    Host { line: usize, error: InvalidHostRule },
    #[error("line {line}: expected a comma between hosts, or # before a comment")]
    SeveralWords { line: usize },
    /// The command that was to fill the file may have failed, and an empty list would refuse every host.
    #[error("it has no hosts")]
    Empty,
}

/// Takes hosts on lines of their own or between commas. Also takes the quotes and dashes of a list that was copied from
/// YAML or a spreadsheet.
pub fn parse(text: &str) -> Result<Vec<String>, HostFileError> {
    let mut hosts = Vec::new();
    for (line, content) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        // Files that were joined have byte-order marks in the middle.
        let content = content.split('#').next().unwrap_or_default().trim_start_matches('\u{feff}').trim();
        let cells = content.strip_prefix("- ").unwrap_or(content).split(',');
        for cell in cells.map(|cell| cell.trim().trim_matches(['"', '\''])).filter(|cell| !cell.is_empty()) {
            // Every word of a remark would pass for the name of a host.
            if cell.contains(char::is_whitespace) {
                return Err(HostFileError::SeveralWords { line });
            }
            hosts.push(
                cell.parse::<HostRule>().map_err(|error| HostFileError::Host { line, error })?.to_string(),
            );
        }
    }
    if hosts.is_empty() { Err(HostFileError::Empty) } else { Ok(hosts) }
}
