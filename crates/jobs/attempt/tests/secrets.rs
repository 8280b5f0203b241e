//! Masking secrets in messages.

use attempt::internals::secrets::mask_secrets;

#[test]
fn secrets_are_replaced_once_also_if_they_overlap_or_are_stars() {
    let mut secrets = ["", "äb", "bc", "b"].map(str::to_owned).to_vec();
    secrets.extend(vec!["*".to_owned(); 40]);
    assert_eq!(mask_secrets("b: xäbcy ö", &secrets), "***: x***y ö");
}
