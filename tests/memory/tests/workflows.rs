//! Workflow files, from their bytes to their runs and triggers.

use domain::{Event, EventKind, NewRun, RunId};
use workflow::contexts::RunFacts;
use workflow::model::Files;
use workflow::{ExpansionInput, RunIdsAndEncoding, Spec};

use crate::property::{Bound, KIB, MIB, Random, each, long_expression, rounds};

const BOUND: Bound = Bound { multiple: 300, fixed: 256 * MIB };
const JOB: &str = "{runs-on: x, steps: [{run: x}]}";

/// Every path but the lock has the same file, as in a repository where all of them are one object.
struct Everywhere<'a>(&'a str);

impl Files for Everywhere<'_> {
    fn file(&self, path: &str) -> Option<Vec<u8>> {
        (!path.ends_with("/actions.lock")).then(|| self.0.into())
    }
}

struct Json;

impl RunIdsAndEncoding for Json {
    fn run_id(&mut self) -> RunId {
        RunId(1)
    }

    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, workflow::EncodeError> {
        let encoded = match spec {
            Spec::Job(spec) => serde_json::to_vec(spec),
            Spec::Group(spec) => serde_json::to_vec(spec),
            Spec::Undecided(spec) => serde_json::to_vec(spec),
        };
        encoded.map_err(|error| workflow::EncodeError::Encoder(error.into()))
    }
}

/// The run of a push. `used` is every action or workflow that the workflow uses.
fn run_of(name: &str, workflow: &str, used: &str) -> NewRun {
    let files = [("w.yml".to_owned(), format!("on: push\n{workflow}").into_bytes())];
    let event = Event { git_ref: "refs/heads/main".to_owned(), ..Event::new(EventKind::Push) };
    let facts = RunFacts::default();
    let used_files = Everywhere(used);
    let occasion = ExpansionInput {
        event: &event,
        only_path: "",
        facts: &facts,
        files: &used_files,
        changed: &|_| None,
    };
    let input = workflow.len() + used.len();
    let mut runs = BOUND.check(name, input, || workflow::expand(&files, &occasion, &mut Json));
    assert_eq!(runs.len(), 1, "{name}");
    runs.remove(0)
}

/// The push must become a failed run whose error has these words.
fn refused(name: &str, workflow: &str, used: &str, words: &str) {
    let error = run_of(name, workflow, used).error.unwrap_or_default();
    assert!(error.contains(words), "{name}: {error:.600}");
}

fn aliases(random: &mut Random, anchored: &str) -> String {
    format!("env:\n  A: &t {anchored}\n{}", each(random.near(4000), |n| format!("  B{n}: *t\n")))
}

#[test]
fn aliases_count_with_their_bytes() {
    const WORDS: &str = "more than 2 MiB of text";
    rounds(|random| {
        let text = random.text(900 * KIB);
        let jobs = format!("jobs: {{a: {JOB}}}");
        let env = aliases(random, &text);
        refused("a long text", &format!("{env}{jobs}"), "", WORDS);
        let key = aliases(random, &format!("{{? {text} : 1}}"));
        refused("a long key", &format!("{key}{jobs}"), "", WORDS);
        let depth = random.between(30, 45);
        let nested = format!("{}[&t {text}, *t]{}", each(depth, |n| format!("&a{n} [")), "]".repeat(depth));
        refused(
            "anchors inside each other",
            &format!("env: {nested}\n{jobs}"),
            "",
            "values with anchors take",
        );
        let action = format!("runs:\n  using: composite\n  steps: []\n{env}");
        refused("in an action", "jobs: {a: {runs-on: x, steps: [{uses: ./a}]}}", &action, WORDS);
        let called = format!("on: workflow_call\n{env}{jobs}");
        refused("in a called workflow", "jobs: {a: {uses: ./.github/workflows/a.yml}}", &called, WORDS);
    });
}

#[test]
fn many_small_values_stay_within_the_multiple() {
    rounds(|random| {
        // The parser reads all tokens of a list ahead if the list could be a key.
        let list = format!("env: [[{}]]", "a,".repeat(random.near(200 * KIB)));
        refused("a list that could be a key", &list, "", "more than 20000 values");
        refused(
            "lists inside each other",
            &format!("env: {}", "[".repeat(random.near(500 * KIB))),
            "",
            "w.yml:2",
        );
        refused("empty lines", &format!("{}a: [\n[\n]]", "\n".repeat(random.near(200 * KIB))), "", "w.yml:");
        let operands = "1<".repeat(random.near(10_000));
        let expressions = each(20, |n| format!("  A{n}: ${{{{ {operands}1 }}}}\n"));
        run_of("long expressions", &format!("env:\n{expressions}jobs: {{a: {JOB}}}"), "");
    });
}

#[test]
fn copies_of_actions_and_defaults_are_limited() {
    const WORDS: &str = "the steps of the job take more than 8 MiB";
    rounds(|random| {
        let text = random.text(900 * KIB);
        let count = random.near(256);
        let job = |steps: String| format!("jobs: {{a: {{runs-on: x, steps: [{steps}]}}}}");
        let uses = job("{uses: ./a},".repeat(count));
        let script = format!("runs: {{using: composite, steps: [{{shell: sh, run: {text}}}]}}");
        refused("a long script", &uses, &script, WORDS);
        let input = format!("inputs: {{a: {{default: {text}}}}}\nruns: {{using: node20, main: a.js}}");
        refused("a long default of an input", &uses, &input, WORDS);
        let arguments =
            format!("runs: {{using: docker, image: a, args: [{}]}}", "a,".repeat(random.near(19_000)));
        refused("many arguments", &uses, &arguments, WORDS);
        let shell = format!("defaults: {{run: {{shell: {text}}}}}\n{}", job("{run: x},".repeat(count)));
        refused("a long default shell", &shell, "", WORDS);
    });
}

#[test]
fn parsed_files_of_a_commit_are_limited() {
    rounds(|random| {
        let text = random.text(100 * KIB);
        let count = random.between(200, 256);
        let inputs = each(18, |n| format!("  b{n}: {{description: *t}}\n"));
        let action = format!("name: &t {text}\ninputs:\n{inputs}runs: {{using: node20, main: a.js}}");
        let steps = each(count, |n| format!("{{uses: ./a{n}}},"));
        let workflow = format!("jobs: {{a: {{runs-on: x, steps: [{steps}]}}}}");
        refused("many actions with aliases", &workflow, &action, "64 MiB when they are parsed");
    });
}

#[test]
fn matrices_do_not_multiply_long_texts() {
    rounds(|random| {
        let text = random.text(900 * KIB);
        let long = long_expression();
        let numbers = |count| each(count, |n| format!("{n},"));
        let job = |matrix: &str, rest: &str| {
            format!(
                "jobs:\n  a:\n    strategy:\n      matrix:\n        {matrix}\n    {rest}\n    steps: [{{run: x}}]"
            )
        };
        let wide = format!("n: [{}]", numbers(random.near(250)));
        let plain = "runs-on: x";
        let too_large = "the combinations of the matrix take more than 8 MiB";
        refused("a long value", &job(&format!("{wide}\n        v: [{text}]"), plain), "", too_large);
        refused(
            "a long key",
            &job(&format!("{wide}\n        ? {text}\n        : [1]"), plain),
            "",
            too_large,
        );
        let include = format!("{wide}\n        include: [{{? {text} : 1}}]");
        refused("a long key that is included", &job(&include, plain), "", too_large);
        let vectors = each(random.near(4000), |n| format!("\n        v{n}: [1]"));
        let many = format!("a: [{}]\n        b: [{0}]{vectors}", numbers(140));
        refused("many vectors", &job(&many, plain), "", "the limit is 256");
        let computed = format!("v:\n          - &e {long}\n{}", "          - *e\n".repeat(random.near(4000)));
        refused("computed values", &job(&computed, plain), "", "give more than 8 MiB");
        let names = "names and labels of this job take more than 1 MiB";
        refused("a long name", &job(&wide, &format!("{plain}\n    name: {text}")), "", names);
        let labels = format!("runs-on:\n      - &e {long}\n{}", "      - *e\n".repeat(random.near(4000)));
        refused("computed labels", &job(&wide, &labels), "", names);
        for key in ["concurrency", "environment"] {
            refused(key, &job(&wide, &format!("{plain}\n    {key}: {long}")), "", "the run takes");
        }
        let called = format!(
            "on: workflow_call\njobs: {{b: {{if: false, name: {text}, runs-on: x, steps: [{{run: x}}]}}}}"
        );
        let calls = format!(
            "jobs: {{a: {{strategy: {{matrix: {{n: [{}]}}}}, uses: ./.github/workflows/a.yml}}}}",
            numbers(100)
        );
        refused("calls of a workflow with a long name", &calls, &called, "the run takes");
    });
}

#[test]
fn parsed_json_counts_in_an_expression() {
    rounds(|random| {
        let pattern = "{0}".repeat(random.between(30, 35));
        let list =
            (0..3).fold(r#"'{"a":0},'"#.to_owned(), |inner, _| format!("format('{pattern}', {inner})"));
        let parsed = format!(", fromJSON(format('[{{0}}0]', {list}))").repeat(random.between(30, 45));
        let workflow = format!("run-name: |-\n  ${{{{ format(''{parsed}) }}}}\njobs: {{a: {JOB}}}");
        refused("many lists of small objects", &workflow, "", "maximum allowed memory");
    });
}

#[test]
fn triggers_of_many_files_are_limited() {
    rounds(|random| {
        let text = random.text(20 * KIB);
        let aliases = "*t,".repeat(45);
        let on = format!(
            "{{workflow_run: {{workflows: [&t {text}, {aliases}]}}, \
             workflow_dispatch: {{inputs: {{a: {{type: choice, options: [{aliases}]}}}}}}}}"
        );
        let file = format!("on: {on}\njobs: {{a: {JOB}}}");
        let files = vec![("w.yml".to_owned(), file.clone().into_bytes()); 100];
        let bound = Bound { fixed: 32 * MIB, ..BOUND };
        let triggers =
            bound.check("long names and options", file.len(), || workflow::triggers(&files, "main"));
        assert!(!triggers.follows.is_empty() && triggers.workflows.iter().all(|one| one.inputs_omitted));
    });
}
