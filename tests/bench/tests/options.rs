//! The options of `troupe bench` that are lists of numbers.

use bench::options::{MAX_STAGES, NumberList, parse_list};

#[test]
fn lists_are_within_bounds() {
    assert_eq!(parse_list("1, 64,4096", 1, 4096), Ok(NumberList(vec![1, 64, 4096])));

    let refusal = |part: &str| Err(format!("{part:?} is not a number from 1 to 4096"));
    for bad in ["", "0", "4097", "-1", "1;2", "99999999999999999999"] {
        assert_eq!(parse_list(bad, 1, 4096), refusal(bad));
    }
    assert_eq!(parse_list("1,,2", 1, 4096), refusal(""));

    let many = vec!["1"; MAX_STAGES + 1].join(",");
    assert!(parse_list(&many, 1, 2).is_err_and(|why| why.contains("17 numbers")));
}
