//! Makes the built-in actions behave like old versions of the published actions when a step asks for one.

use domain::{BuiltinAction, Variables};

/// An action's major and minor version.
type Version = (u16, u16);

const NEWEST: Version = (u16::MAX, u16::MAX);

/// Commit id prefixes of old releases, grouped by the last version with the same behaviour. A workflow that
/// pins an action to a commit states the version only in a YAML comment, so it must be looked up here.
const COMMITS: [(BuiltinAction, Version, &str); 7] = [
    (BuiltinAction::Checkout, (1, 2), "0b496e91ec 50fbc622fc af513c7a01"),
    (
        BuiltinAction::Checkout,
        (5, 1),
        "01aecccf73 0717577d45 08c6903cd8 08eba0b27e 0ad4b8fada 11bd71901b 11d5960a32 1d96c772d1 1e204e9a92 \
         1e31de5234 2036a08e25 24cb908017 2541b1294d 28c7f3d2b5 34e114876b 44c2b7a8a4 5a4ac9002d 692973e3d9 \
         722adc63f1 755da8c3cf 7884fcad6b 83b7061638 86f86b36ef 8ade135a41 8e5e7e5ab8 8f4b7f8486 93cb6efe18 \
         93ea575cb5 9bb56186c3 a12a3943b4 a37ce91208 a5ac7e51b4 a6747255bd a81bbbf829 aabbfeb2ce ac59398561 \
         b4483adec3 b4ffde65f4 c85c95e3d7 d632683dd7 dc323e67f1 dcd71f6466 e2f20e631a ec3a7ce113 ee0669bd1c \
         eef61447b9 f25a3a9f25 f43a0e5ff2 fbc6f3992d",
    ),
    (
        BuiltinAction::DownloadArtifact,
        (3, 1),
        "158ca71f7c 18f0f591fb 1ac47ba4b6 1de1dea89c 246d7188e7 381af06b42 3be87be14a 4a7a711286 80d2d4023c \
         9782bd6a98 9bc31d5ccc a9bc5e6ef2 ad191675b4 b3cedea9be c3f5d00c87 cbed621e49 f023be2c48 f144d3c391 \
         f8e41fbffe fb598a63ae",
    ),
    (
        BuiltinAction::DownloadArtifact,
        (4, 3),
        "65a9edc588 6b208ae046 7a1cd3216c 87c55149d9 8caf195ad4 95815c38cf 9c19ed7fe5 b14cf4c926 c850b930e6 \
         cc20338598 d3f86a106a eaceaf801f f44cd7b40b fa0a91b85d",
    ),
    (
        BuiltinAction::UploadArtifact,
        (3, 1),
        "0b7f8abb15 268d754764 27121b0bdf 27bce4eee7 3446296876 3cea537223 58740802ef 5f948bc1f0 6673cd052c \
         726a6dcd01 82c141cc51 83fd05a356 97b7dace6c a8a3f3ad30 c8879bf5ae da838ae959 e448a9b857 ebad382c09 \
         ee69f02b3d",
    ),
    (BuiltinAction::UploadArtifact, (3, 2), "672174a5ba 9ee08a3b00 c24449f33c ff15f0306b"),
    (
        BuiltinAction::UploadArtifact,
        (4, 3),
        "0b2256b8c0 1746f4ab65 1eb3cb2b3e 26f96dfa69 5d5d22a312 65462800fd 694cdabd8b 834a144ee9 89ef406dd8 \
         c7d193f32e",
    ),
];

/// Maps a ref to an action version. A branch or an unknown commit counts as the newest version, and a tag
/// such as `v4` counts as the newest release of that major version.
fn resolve_version(what: BuiltinAction, git_ref: &str) -> Version {
    let mut numbers = git_ref.strip_prefix('v').unwrap_or_default().split(['.', '-']).map(str::parse);
    if let Some(Ok(major)) = numbers.next() {
        return (major, numbers.next().and_then(Result::ok).unwrap_or(NEWEST.1));
    }
    let has_it = |commits: &str| commits.split_whitespace().any(|commit| git_ref.starts_with(commit));
    COMMITS.iter().find(|(of, _, commits)| *of == what && has_it(commits)).map_or(NEWEST, |found| found.1)
}

/// Returns the `version` field of [`domain::Action::Native`] for this action and ref.
pub(super) fn behaviour_version(what: BuiltinAction, git_ref: &str) -> u16 {
    match (what, resolve_version(what, git_ref).0) {
        (BuiltinAction::UploadArtifact | BuiltinAction::DownloadArtifact, ..=3) => 3,
        (BuiltinAction::DownloadArtifact, 5..) => 5,
        (BuiltinAction::Checkout, 6..) => 6,
        _ => 0,
    }
}

/// Adds the input whose default was different in the requested version, unless the step sets that input.
pub(super) fn add_defaults(what: BuiltinAction, git_ref: &str, with: &mut Variables) {
    let given = |name: &str| with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    let (name, value) = match (what, resolve_version(what, git_ref), given("name")) {
        (BuiltinAction::Checkout, (1, _), _) => ("fetch-depth", "0"),
        (BuiltinAction::UploadArtifact, (..=2, _) | (3, ..=1) | (4, ..=3), _) => {
            ("include-hidden-files", "true")
        }
        (BuiltinAction::DownloadArtifact, (1, _), Some((_, artifact))) => ("path", artifact.as_str()),
        _ => return,
    };
    if given(name).is_none() {
        with.insert(0, (name.to_owned(), value.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_commits_and_branches_have_a_version() {
        let old = ["v3", "v4.3.0", "v3-node20", "d3f86a106a0bac45b974a628896c90dbdf5c8093"];
        assert_eq!(
            old.map(|git_ref| behaviour_version(BuiltinAction::DownloadArtifact, git_ref)),
            [3, 0, 3, 0]
        );
        let new = ["v5", "v10.1", "main", "0123456789012345678901234567890123456789"];
        assert_eq!(new.map(|git_ref| behaviour_version(BuiltinAction::DownloadArtifact, git_ref)), [5; 4]);
        let checkouts = ["v5", "11bd71901bbe5b1630ceea73d27597364c9af683", "v6.0.1", "v7", "main"];
        assert_eq!(
            checkouts.map(|git_ref| behaviour_version(BuiltinAction::Checkout, git_ref)),
            [0, 0, 6, 6, 6]
        );
    }

    #[test]
    fn old_versions_have_their_own_defaults() {
        let added = |what, git_ref, given: &str| {
            let mut with = vec![(given.to_owned(), "x".to_owned())];
            add_defaults(what, git_ref, &mut with);
            with.pop();
            with.pop().map(|(name, value)| format!("{name}={value}"))
        };
        let has_hidden = |git_ref| added(BuiltinAction::UploadArtifact, git_ref, "path").is_some();
        assert_eq!(
            ["v2", "v3.1.3", "v4.3.6", "5d5d22a31266ced268874388b861e4b58bb5c2f3"].map(has_hidden),
            [true; 4]
        );
        assert_eq!(["v3", "v4", "v4.4.0", "main"].map(has_hidden), [false; 4]);
        assert_eq!(added(BuiltinAction::Checkout, "v1", "ref").as_deref(), Some("fetch-depth=0"));
        assert_eq!(added(BuiltinAction::Checkout, "v1", "Fetch-Depth"), None);
        assert_eq!(added(BuiltinAction::DownloadArtifact, "v1", "name").as_deref(), Some("path=x"));
    }
}
