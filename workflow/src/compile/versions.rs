//! Finds the major version of a built-in action from the ref that a workflow names.

use domain::Native;

/// The first digits of the commits of all releases of `actions/download-artifact` before version 5. Workflows that name
/// a commit have the version only in a comment.
const DOWNLOAD_BEFORE_5: &str = "158ca71f7c 18f0f591fb 1ac47ba4b6 1de1dea89c 246d7188e7 381af06b42 3be87be14a \
    4a7a711286 65a9edc588 6b208ae046 7a1cd3216c 80d2d4023c 87c55149d9 8caf195ad4 95815c38cf 9782bd6a98 9bc31d5ccc \
    9c19ed7fe5 a9bc5e6ef2 ad191675b4 b14cf4c926 b3cedea9be c3f5d00c87 c850b930e6 cbed621e49 cc20338598 d3f86a106a \
    eaceaf801f f023be2c48 f144d3c391 f44cd7b40b f8e41fbffe fa0a91b85d fb598a63ae";

/// See `version` of [`domain::Action::Native`]. A branch or an unknown commit counts as the newest version.
pub(super) fn behaviour(what: Native, git_ref: &str) -> u16 {
    let major = git_ref.strip_prefix('v').and_then(|rest| rest.split(['.', '-']).next()?.parse::<u16>().ok());
    if matches!(what, Native::UploadArtifact | Native::DownloadArtifact)
        && major.is_some_and(|major| major < 4)
    {
        return 3;
    }
    let is_old = major.is_some_and(|major| major < 5)
        || DOWNLOAD_BEFORE_5.split_whitespace().any(|commit| git_ref.starts_with(commit));
    if what == Native::DownloadArtifact && !is_old { 5 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_commits_and_branches_have_a_version() {
        let old = ["v3", "v4.3.0", "v3-node20", "d3f86a106a0bac45b974a628896c90dbdf5c8093"];
        assert_eq!(old.map(|git_ref| behaviour(Native::DownloadArtifact, git_ref)), [3, 0, 3, 0]);
        let new = ["v5", "v10.1", "main", "0123456789012345678901234567890123456789"];
        assert_eq!(new.map(|git_ref| behaviour(Native::DownloadArtifact, git_ref)), [5; 4]);
        assert_eq!(behaviour(Native::Checkout, "v7"), 0);
    }
}
