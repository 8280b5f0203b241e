//! Which workflows a pull request drops. tests/verdict plays the changes of own branches.

use domain::{Event, EventKind};

#[test]
fn fork_drops_a_workflow_that_it_leaves_to_pushes() {
    let files = |on: &str| {
        let text = format!("on: {on}\njobs: {{ test: {{ runs-on: linux, steps: [run: 'true'] }} }}");
        [(".github/workflows/ci.yml".to_owned(), text.into_bytes())]
    };
    for from_fork in [false, true] {
        let event = Event {
            git_ref: "refs/pull/7/head".to_owned(),
            base_ref: "refs/heads/main".to_owned(),
            payload: r#"{"action":"opened","pull_request":{"head":{"ref":"topic"}}}"#.to_owned(),
            from_fork,
            ..Event::new(EventKind::PullRequest)
        };
        let dropped = workflow::dropped_workflows(&files("pull_request"), &files("push"), &event, None);
        assert_eq!(dropped.len(), usize::from(from_fork));
    }
}
