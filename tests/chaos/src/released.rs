//! The released commits. This build must open the data of all, and work in one cluster with the last.

use std::path::PathBuf;

use crate::binary::script;

/// Release 0.1. All later builds must open its data.
pub const FIRST: &str = "c35efc2cc1506ec44ffb6b003d674fc90f920abc";
/// Release 0.2. All later builds must open its data.
pub const SECOND: &str = "df3c77eb89b8a41a02889fd429e8c2a01cc028fd";
/// Release 0.3. All later builds must open its data.
pub const THIRD: &str = "d635165521cfe89912b8fd0d0e7d88566640c9db";
/// Release 0.4. All later builds must open its data.
pub const FOURTH: &str = "7b8d41575ba94e331815fa2edf3bbf7a0c002d2b";
/// Release 0.5. All later builds must open its data.
pub const FIFTH: &str = "ff9bbf516912985f4313b850b245ea818eea8b7b";
/// Release 0.6. All later builds must open its data.
pub const SIXTH: &str = "2caab410b9415bdebd87419f7a0ff847b5e4d623";
/// The release whose nodes must work in one cluster with this build. `.config/nextest.toml` has it built first.
pub const PREVIOUS: &str = SIXTH;

/// The release of this build, as the API names it.
pub const CURRENT: &str = concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"));

/// Returns the path of the binary. Builds it if necessary (`scripts/dev/released-binary.sh`). The error says why
/// it is not available.
pub fn binary(commit: &str) -> Result<PathBuf, String> {
    let output = script("released-binary.sh", &[commit]);
    let words = String::from_utf8_lossy(&output.stderr);
    match output.status.code() {
        Some(0) => Ok(String::from_utf8(output.stdout).unwrap().trim().into()),
        Some(3) => Err(words.trim().to_owned()),
        other => panic!("scripts/dev/released-binary.sh failed with {other:?}: {words}"),
    }
}
