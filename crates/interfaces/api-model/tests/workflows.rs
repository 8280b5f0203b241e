//! The warnings about disabling a workflow.

use api_model::dto::WorkflowView;

#[test]
fn disabling_warns_of_enabled_workflows_with_the_same_name() {
    let workflow = |path: &str, name: &str, disabled| WorkflowView {
        result: None,
        path: path.to_owned(),
        name: name.to_owned(),
        events: Vec::new(),
        schedules: Vec::new(),
        dispatch: false,
        inputs: Vec::new(),
        inputs_omitted: false,
        disabled,
    };
    let all =
        [workflow("a.yml", "CI", true), workflow("b.yml", "ci", false), workflow("c.yml", "Docs", false)];
    assert_eq!(
        WorkflowView::shared_status_warnings(&all, "a.yml"),
        ["b.yml has the same name, so their status can now pass without a.yml"]
    );
}
