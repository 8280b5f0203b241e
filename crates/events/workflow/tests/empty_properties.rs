//! Warnings about properties that have a value only on GitHub.

use crate::support::Tree;

#[test]
fn property_that_no_run_has_is_named_in_workflows_conditions_and_actions() {
    let text = "on: push\njobs:\n  a:\n    runs-on: x\n    steps:
      - { if: github.Retention_Days > 1, run: 'echo github.path ${{ github.event.path }}' }
      - uses: $/tool";
    let action = "runs: {using: composite, steps: [{shell: sh, run: 'cat ${{ github.env }}'}]}";
    let warnings = workflow::warnings(text.as_bytes(), &Tree::of(&[("tool/action.yml", action)]));
    assert_eq!(
        Vec::from_iter(warnings.iter().map(ToString::to_string)),
        [
            "3:3: in tool/action.yml:1:51: github.env is always empty here; use $GITHUB_ENV",
            "6:15: github.retention_days is always empty here; write the number of days",
        ]
    );
}
