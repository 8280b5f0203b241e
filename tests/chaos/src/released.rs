//! The binary of a released commit. This build must work with it in one cluster, and must open its data.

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
/// The release whose nodes must work in one cluster with this build. `.config/nextest.toml` has it built first.
pub const PREVIOUS: &str = FIFTH;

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
