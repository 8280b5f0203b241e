//! When changing files are worth a new snapshot.

use shortcuts::churn::{ChangedFiles, Churn};

fn miss(churn: &mut Churn, commit: &str, files: u8) -> bool {
    churn.record_miss(ChangedFiles { commit: commit.to_owned(), digest: [files; 32] })
}

#[test]
fn second_change_in_a_row_is_built_only_once_another_commit_has_it() {
    let mut churn = Churn::default();
    let pushes = [("a", 1), ("a", 1), ("b", 2), ("b", 2), ("c", 3), ("d", 2)];
    let built = pushes.map(|(commit, files)| miss(&mut churn, commit, files));
    assert_eq!(built, [true, true, false, false, false, true]);
    churn.record_hit();
    assert!(miss(&mut churn, "e", 4));
}
