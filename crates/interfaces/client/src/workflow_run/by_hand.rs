//! Tells `gh workflow run`, which is a dispatch, from a run of the working tree.

use std::path::Path;

use super::Args;
use crate::dispatches::{self, DispatchArgs};
use crate::{Failure, input};

/// The options that only a run of the working tree has.
const OF_WORKING_TREE: [&str; 11] = [
    "cluster",
    "event",
    "input",
    "secret",
    "secret_file",
    "var",
    "job",
    "label",
    "docker",
    "artifacts",
    "config",
];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options that dispatch the pushed workflow instead, as gh does")]
pub struct DispatchOptions {
    /// Branch or tag to run it for [default: the repository's default branch].
    #[arg(long = "ref", short = 'r', value_name = "REF", conflicts_with_all = OF_WORKING_TREE)]
    git_ref: Option<String>,
    /// Input of the workflow; can be repeated.
    #[arg(long, short = 'f', value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment, conflicts_with_all = OF_WORKING_TREE)]
    raw_field: Vec<(String, String)>,
    /// Input of the workflow, where @FILE stands for the file's text; can be repeated.
    #[arg(long, short = 'F', value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment, conflicts_with_all = OF_WORKING_TREE)]
    field: Vec<(String, String)>,
}

/// Returns None for a run of the working tree. Only gh's own options make a dispatch: it may deploy, so a mistyped path
/// must not cause one.
pub fn to_dispatch(args: &Args, json: bool) -> Result<Option<DispatchArgs>, Failure> {
    let DispatchOptions { git_ref, raw_field, field } = &args.dispatch;
    let workflow = args.file.display().to_string();
    let refuse = |why: String| Err(Failure::WrongInput { why });
    if git_ref.is_none() && raw_field.is_empty() && field.is_empty() {
        let quoted = if workflow.contains(' ') { format!("{workflow:?}") } else { workflow.clone() };
        let repo = args.repo.as_ref().map(|repo| format!("{repo} ")).unwrap_or_default();
        // With --json, gh reads the inputs from the standard input.
        let inputs = if json { " -f NAME=VALUE\ninputs are never read from the standard input" } else { "" };
        let advice = if args.cluster {
            format!("give its path, such as .github/workflows/{workflow}")
        } else {
            format!("to start the pushed workflow, as gh does: troupe dispatch {repo}{quoted}{inputs}")
        };
        return match args.repo {
            Some(_) if !args.cluster => refuse(format!("--repo needs --cluster or --ref\n{advice}")),
            _ if args.file.parent() == Some(Path::new("")) && workflow != "-" && !args.file.exists() => {
                refuse(format!(
                    "cannot read {workflow}: there is no such file to run with the working tree\n{advice}"
                ))
            }
            _ => Ok(None),
        };
    }
    if json {
        return refuse(
            "--json reads no inputs here\ngive them as -f NAME=VALUE; `troupe dispatch --json` prints JSON"
                .to_owned(),
        );
    }
    let mut inputs = raw_field.clone();
    for (name, value) in field {
        inputs.push((name.clone(), input::text_or_file(value)?));
    }
    Ok(Some(DispatchArgs {
        repo: args.repo.clone().into(),
        workflow,
        git_ref: git_ref.clone(),
        input: inputs,
    }))
}
