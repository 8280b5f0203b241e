//! The hosts to which workflows and jobs limit themselves.

use domain::NetworkRule;

use super::{job, pushed};
use crate::support::{Tree, lint};

const STEPS: &str = "runs-on: x, steps: [{run: x}]";

#[test]
fn job_has_its_own_list_and_those_of_all_files_and_jobs_above_it() {
    let called = format!(
        "on: workflow_call\nx-troupe: {{network: [called]}}\njobs:\n  a: {{{STEPS}, x-troupe: {{network: []}}}}\n  \
         late: {{{STEPS}, needs: a, if: needs.a.outputs.go}}"
    );
    let caller = "on: push\nx-troupe: {network: [Top, call, top]}\njobs:\n  c: {uses: ./w/called.yml, x-troupe: {network: [call]}}";
    let run = pushed(caller, &Tree::of(&[("w/called.yml", &called)]));
    let text = |rule: &NetworkRule| Vec::from_iter(rule.list.hosts.iter().map(ToString::to_string)).join(" ");
    let lists = |key| Vec::from_iter(run.network_rules_of(job(&run, key)).blocking().map(text));
    assert_eq!(lists("c/a"), ["called", "", "call top", "call"]);
    assert_eq!(lists("c/late"), ["called", "call top", "call"]);
}

#[test]
fn mistake_is_reported_once_at_its_place() {
    for (keys, expected) in [
        ("network: [a.test, 'https://b.test']", "3:21: x-troupe.network: cannot use"),
        ("network: none", "3:12: x-troupe.network is a single value, expected a list"),
        ("network: ['${{ vars.HOST }}']", "3:13: expressions are not supported"),
        ("priority: 1", "3:3: \"priority\" is not supported in a workflow's x-troupe"),
    ] {
        let text = format!("on: push\nx-troupe:\n  {keys}\njobs: {{a: {{{STEPS}}}, b: {{{STEPS}}}}}");
        let errors = lint(text.as_bytes()).expect_err(keys);
        assert!(matches!(&errors[..], [only] if only.to_string().starts_with(expected)), "{errors:?}");
    }
}

#[test]
fn job_that_tries_to_widen_its_workflows_list_gets_a_warning() {
    let text = format!(
        "on: push\nx-troupe: {{network: [a]}}\njobs: {{j: {{{STEPS}, x-troupe: {{network: ['a:80', b]}}}}}}"
    );
    let warnings = pushed(&text, &Tree::default()).warnings.0;
    assert!(matches!(&warnings[..], [only] if only.contains("does not allow b,")), "{warnings:?}");
}
