//! The groups of lines in a log.

use web::html::log::{Line, Mark};
use web::internals::log::grouped;

#[test]
fn group_is_unfolded_if_it_has_an_error_or_the_focus_or_no_end() {
    let texts = "::group::a|x|::GROUP::b|bad|::endgroup::|x|::group::c|x|::endgroup::| ::group::d|x";
    let line = |(text, number): (&str, u64)| Line {
        number,
        at: 0,
        mark: (text == "bad").then_some(Mark::Error),
        bytes: text.into(),
        matches: Vec::new(),
    };
    let page = grouped("?", &Vec::from_iter(texts.split('|').zip(1..).map(line)), Some(9)).into_string();
    let unfolded = page.split("<details").skip(1).map(|group| group.starts_with(" open"));
    assert_eq!(Vec::from_iter(unfolded), [false, true, true, true]);
    assert!(page.contains(r#"</details><div class="line" id="L6""#), "{page}");
    assert!(page.contains(r#"class="line chosen" id="L8""#), "{page}");
}
