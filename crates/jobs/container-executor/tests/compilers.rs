//! Which compilers' caches and downloads a job gets.

use container_executor::reuse::compilers::own_downloads::{
    AUTOMATIC_NPM_CACHE, DIRECTORIES, PIP, PNPM, tools_of_action, tools_of_cache,
};
use container_executor::reuse::compilers::{COMPILERS, searchable, steps_with_files, tools_left_by};
use domain::{Action, ActionHook, BuiltinAction, Program, Runtime, StepSpec};

#[test]
fn tool_is_left_alone_if_the_job_is_offline_or_creates_its_folder() {
    let cases: [(&[&str], &[&str]); 6] = [
        (&["GOPROXY", "off"], &["go-downloads"]),
        (&["export GOPROXY='off'"], &["go-downloads"]),
        (&["cd app && mkdir ~/.npm", "bash"], &["npm-downloads"]),
        (&["ln -s /mnt \"$HOME/.cache\""], &["go", "pip-downloads"]),
        (&["mkdir -p ~/.cache"], &[]),
        (&["mkdir .npm; mv tool ~; mv tool ~/.cargo/bin"], &[]),
    ];

    for (texts, expected) in cases {
        let left = tools_left_by(&searchable(texts));
        let alone: Vec<&str> =
            COMPILERS.iter().map(|(name, _)| *name).filter(|name| !left.contains(name)).collect();
        assert_eq!(alone, expected, "{texts:?}");
    }
}

#[test]
fn cache_covers_the_directories_that_may_be_in_it() {
    assert_eq!(tools_of_cache("~/.cache/**", ""), ["go", PIP]);
    assert_eq!(tools_of_cache("/home/runner/.cargo\n~/go", ""), ["cargo-downloads", "go-downloads"]);
    assert_eq!(tools_of_cache("own", "cargo_home=own"), ["cargo-downloads"]);

    for all in ["~", "${{ steps.find.outputs.folder }}"] {
        assert_eq!(tools_of_cache(all, "").len(), DIRECTORIES.len(), "{all}");
    }
    for none in ["~/.cache/browsers", "build/${{ matrix.os }}", "${{ github.workspace }}/out"] {
        assert!(tools_of_cache(none, "").is_empty(), "{none}");
    }
}

#[test]
fn automatic_cache_of_setup_node_is_recognized() {
    let tools = |git_ref: &str, value: &str| {
        let inputs = [("package-manager-cache".to_owned(), value.to_owned())];
        tools_of_action("actions/setup-node", git_ref, &inputs)
    };

    assert_eq!(tools("v6.1.0", "true"), [AUTOMATIC_NPM_CACHE]);
    assert_eq!(tools("v5", "true"), [AUTOMATIC_NPM_CACHE, PNPM]);
    assert!(tools("v6", "false").is_empty());
}

#[test]
fn actions_before_the_checkout_have_no_files() {
    let no_hook = || ActionHook { program: String::new(), condition: String::new() };
    let program = Program {
        source: None,
        path: String::new(),
        inputs: Vec::new(),
        runtime: Runtime::Node { version: 24 },
        pre: no_hook(),
        main: "main.js".to_owned(),
        post: no_hook(),
    };
    let action = Action::Program(Box::new(program));
    let checkout = Action::Native { what: BuiltinAction::Checkout, with: Vec::new(), version: 4.into() };
    let script = StepSpec::default().action;
    let count = |actions: &[&Action]| {
        let step = |action: &&Action| StepSpec { action: (*action).clone(), ..StepSpec::default() };
        steps_with_files(&actions.iter().map(step).collect::<Vec<_>>()).len()
    };

    assert_eq!(count(&[&action, &checkout, &script]), 2);
    assert_eq!(count(&[&checkout, &action, &script]), 3);
    assert_eq!(count(&[&script, &action, &checkout]), 3);
}
