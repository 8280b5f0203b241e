//! Forms of `on` that only editors refuse. GitHub runs such files, so here they run with a warning.

use domain::{Event, EventKind};
use workflow::events::{TriggerEvent, matches_trigger};
use workflow::{NoFiles, fill_dispatch_inputs, triggers, warnings};

use crate::support::{Tree, event, lint, run_of};

fn file(on: &str) -> String {
    format!("on: {on}\njobs: {{a: {{runs-on: x, steps: [{{run: make}}]}}}}\n")
}

#[test]
fn relaxed_forms_are_accepted_with_a_warning() {
    for (on, wanted) in [
        ("{pull_request: {types: [opened, synchronized]}}", "starts no runs. Did you mean \"synchronize\"?"),
        ("{merge_group: {types: [checks_requested, destroyed]}}", "\"destroyed\" does not start runs here"),
        ("{push: {branch: main}}", "no filter `branch`, so it is ignored. Did you mean \"branches\"?"),
        ("{workflow_dispatch: {branches: [main]}}", "this event has no key `branches`"),
        ("{create: {tags: ['release-*']}, push: }", "no filter `tags`"),
        ("{pull_request: {tags-ignore: ['release-*']}}", "no filter `tags-ignore`"),
        ("{status: {anything: {at: [all]}}}", "no filter `anything`"),
        ("{schedule: [{cron: '0 0 * * *', timzone: UTC}]}", "Did you mean \"timezone\"?"),
        ("{workflow_dispatch: {inputs: {a: {require: true}}}}", "Did you mean \"required\"?"),
        ("{workflow_dispatch: {inputs: {a: {type: bolean}}}}", "Did you mean \"boolean\"?"),
        ("{workflow_dispatch: {inputs: {a: {type: choice}}}}", "has no `options`"),
        ("{workflow_dispatch: {inputs: {a: {options: [x]}}}}", "`options` is ignored"),
        ("{workflow_dispatch: {inputs: {a: {type: boolean, default: 'no'}}}}", "counts as false"),
        ("[push, member]", "does not start runs"),
    ] {
        let text = file(on);
        assert_eq!(lint(text.as_bytes()).err(), None, "{on}");
        let found = warnings(text.as_bytes(), &NoFiles);
        assert!(matches!(&found[..], [one] if one.message.contains(wanted)), "{on}: {found:?}");
    }
}

#[test]
fn forms_with_a_plain_meaning_give_no_warning() {
    for on in [
        "{push: {branches: , paths: }}",
        "{pull_request: {types: }}",
        "{create: {}}",
        "{repository_dispatch: {types: built}}",
        "{workflow_dispatch: {inputs: }}",
        "{workflow_dispatch: {inputs: {a: , b: {default: 3}, c: {type: boolean, default: 'true'}}}}",
        "{workflow_call: {inputs: {a: {type: string, default: 3}}}}",
    ] {
        let text = file(on);
        assert_eq!(
            (lint(text.as_bytes()).err(), warnings(text.as_bytes(), &NoFiles)),
            (None, vec![]),
            "{on}"
        );
    }
}

#[test]
fn what_the_relaxed_forms_refuse_stays_refused() {
    for on in [
        "pusch",
        "{push: [main]}",
        "{push: {branches: {a: b}}}",
        "{schedule: [{crone: '0 0 * * *'}]}",
        "{workflow_call: {input: {}}}",
        "{workflow_call: {inputs: {a: {type: boolean, default: 'true'}}}}",
    ] {
        assert!(lint(file(on).as_bytes()).is_err(), "{on}");
    }
}

#[test]
fn ignored_and_empty_filters_let_every_push_through() {
    let push = event(EventKind::Push, "refs/heads/other");
    let run = run_of(&file("{push: {branch: main, branches: }}"), &push, &Tree::default());
    assert_eq!((run.error, run.jobs.len(), run.warnings.len()), (None, 1, 1));
}

#[test]
fn undocumented_type_matches_only_itself() {
    let text = file("{issue_comment: {types: [created, pinned]}}");
    let trigger = &lint(text.as_bytes()).unwrap().on[0];
    let matches = |action| {
        matches_trigger(trigger, &TriggerEvent { event: "issue_comment", action, ..TriggerEvent::default() })
            .unwrap()
    };
    assert_eq!(["created", "pinned", "edited"].map(matches), [true, true, false]);
    let stored = triggers(&[("ci.yml".to_owned(), text.into_bytes())], "refs/heads/main");
    assert!(stored.events.as_deref().unwrap().contains(&(EventKind::IssueComment, String::new())));
}

#[test]
fn relaxed_inputs_get_their_defaults() {
    let inputs =
        "{a: , b: {default: 3}, c: {type: boolean, default: 'True'}, d: {type: boolean, default: 'no'}}";
    let text = file(&format!("{{workflow_dispatch: {{inputs: {inputs}}}}}"));
    let dispatch = Event { payload: "{}".to_owned(), ..Event::new(EventKind::WorkflowDispatch) };
    let payload: serde_json::Value =
        serde_json::from_str(&fill_dispatch_inputs(dispatch, text.as_bytes()).payload).unwrap();
    assert_eq!(payload["inputs"], serde_json::json!({ "a": "", "b": "3", "c": "true", "d": "false" }));
}
