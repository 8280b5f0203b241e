//! The inputs of `actions/checkout`.

use attempt::internals::action_inputs::ActionInputs;
use attempt::internals::checkout::{CheckoutRequest, SubmoduleDepth, relative_to_workspace};
use attempt::internals::step_errors::CheckoutError;

fn request(with: &[(&str, &str)]) -> Result<CheckoutRequest, CheckoutError> {
    let with = with.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    CheckoutRequest::from_inputs(&ActionInputs(with), ["app", "team/app"])
}

#[test]
fn odd_depths_and_flags_mean_what_they_mean_to_the_published_action() -> Result<(), CheckoutError> {
    for (text, depth) in [("-1", 0), ("all", 0), ("2.5", 2)] {
        assert_eq!(request(&[("fetch-depth", text)])?.depth, depth, "{text}");
    }
    let odd = request(&[("clean", "yes"), ("lfs", "1"), ("submodules", "yes"), ("persist-credentials", "")])?;
    assert_eq!(
        (odd.clean, odd.lfs, odd.submodules, odd.persist),
        (false, false, SubmoduleDepth::None, false)
    );
    Ok(())
}

#[test]
fn inputs_are_known_or_refused_by_name() -> Result<(), CheckoutError> {
    let all = [
        ("path", "sub"),
        ("ref", "v1"),
        ("fetch-depth", "0"),
        ("repository", "Team/App"),
        ("clean", "false"),
        ("submodules", "Recursive"),
        ("lfs", "true"),
        ("fetch-tags", "true"),
        ("sparse-checkout", " src \n\n!docs\n"),
        ("sparse-checkout-cone-mode", "false"),
        ("token", "x"),
    ];
    let found = request(&all)?;
    assert_eq!((found.path.as_str(), found.git_ref.as_str(), found.depth), ("sub", "v1", 0));
    assert_eq!(found.persisted_credentials().token, "x");
    assert!(!found.clean && request(&[])?.clean);
    assert_eq!(
        (found.submodules, found.lfs, found.tags, found.cone),
        (SubmoduleDepth::All, true, true, false)
    );
    assert_eq!(found.sparse, ["src", "!docs"]);
    assert_eq!(
        ["", "/w/a", "./b/../a/"].map(|path| relative_to_workspace("/w", path).ok()),
        ["", "a", "a"].map(|it| Some(it.to_owned()))
    );
    assert!(["..", "/wide", "a/../../b"].iter().all(|path| relative_to_workspace("/w", path).is_err()));
    for (bad, name) in [
        (("repository", "other/../app"), "repository"),
        (("sparse-checkout", "src\n--stdin"), "sparse-checkout"),
    ] {
        let why = request(&[bad]).expect_err("it was taken").to_string();
        assert!(why.starts_with(name), "{why}");
    }
    Ok(())
}
