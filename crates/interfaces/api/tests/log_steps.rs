//! Selecting a step of a log by its number or name.

use api::internals::logs::find_step;

#[test]
fn step_is_found_by_number_name_or_unique_part() {
    let names = ["Build", "Build docs 9", "Übung", "2024"].map(str::to_owned);
    for (selector, index) in [("2", 1), (" build ", 0), ("DOCS", 1), ("übung", 2), ("2024", 3)] {
        assert_eq!(find_step(&names, selector), Ok(index), "{selector}");
    }
    for selector in ["0", "9", "-1", "", "test"] {
        assert!(
            find_step(&names, selector)
                .unwrap_err()
                .to_string()
                .contains(r#"no step; the job has 1 "Build", 2"#),
            "{selector}"
        );
    }
    assert!(
        find_step(&names, "bui")
            .unwrap_err()
            .to_string()
            .ends_with(r#"give a number: 1 "Build", 2 "Build docs 9""#)
    );
}
