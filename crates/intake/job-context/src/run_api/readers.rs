//! Finds the signs that a job asks GitHub's API about runs, jobs or artifacts (docs/adr/0075).

use std::collections::{BTreeMap, BTreeSet};

use domain::{Action, DeferredAction, JobSpec, StepSpec, Variables};

/// Paths of the API. Like the next list, they are compared in lower case and without `_`.
const PATHS: [&str; 5] =
    ["actions/runs", "actions/jobs", "actions/artifacts", "actions/workflows/", "actions/cache"];
/// Beginnings of the methods of octokit, PyGithub and go-github.
const METHODS: [&str; 9] = [
    ".actions.list",
    ".actions.getjob",
    ".actions.download",
    ".actions.cancel",
    ".actions.rerun",
    ".getworkflow",
    ".getartifact",
    ".listworkflowrun",
    ".listjobsforworkflowrun",
];
/// Parts of the names of published actions that read runs.
const ACTIONS: [&str; 16] = [
    "workflow",
    "download-artifact",
    "last-successful",
    "nx-set-shas",
    "skip-duplicate",
    "actions--context",
    "actions-timeline",
    "job-id",
    "jobid",
    "turnstyle",
    "wait-other-jobs",
    "wait-for-jobs",
    "8398a7/action-slack",
    "otel-cicd",
    "otel-export-trace",
    "coverage-comment",
];
/// Inputs with which an action is told about a run, without `-` and `_`.
const INPUTS: [&str; 4] = ["runid", "workflowid", "workflowrunid", "artifact"];
const SCRIPT_ENDINGS: [&str; 10] =
    [".sh", ".bash", ".py", ".js", ".mjs", ".cjs", ".ts", ".go", ".rb", ".ps1"];

/// What a job's definition shows.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RunReadSigns {
    pub reads_runs: bool,
    /// The paths of the scripts that get a token. Their text may show more.
    pub scripts: BTreeSet<String>,
}

impl RunReadSigns {
    /// `permissions` are those that the workflow file states.
    #[must_use]
    pub fn find(spec: &JobSpec, permissions: &BTreeMap<String, String>) -> Self {
        // `read-all` and `write-all` say nothing about the job. Hardly any other job has these two permissions.
        let has_all = permissions.contains_key("discussions") && permissions.contains_key("pages");
        let mut signs =
            Self { reads_runs: permissions.contains_key("actions") && !has_all, ..Self::default() };
        let has_token = signs.add_text(&as_text(&spec.env), false);
        signs.add_steps(&spec.steps, has_token);
        signs
    }

    fn add_steps(&mut self, steps: &[StepSpec], inherits_token: bool) {
        for step in steps {
            let (text, source) = match &step.action {
                Action::Run { script, .. } => (script.clone(), None),
                Action::Docker { with, .. } => (as_text(with), None),
                Action::Composite { inputs, source, .. } => (as_text(inputs), (**source).as_ref()),
                Action::Program(program) => {
                    self.reads_runs |= program.inputs.iter().any(|(name, value)| {
                        !value.is_empty()
                            && INPUTS.contains(&name.to_lowercase().replace(['-', '_'], "").as_str())
                    });
                    let own_file =
                        program.source.is_none().then(|| format!("{}/{}", program.path, program.main));
                    (as_text(&program.inputs) + &own_file.unwrap_or_default(), program.source.as_ref())
                }
                Action::Native { with, .. } => {
                    // The published action runs for inputs that the built-in one lacks.
                    let may_be_published =
                        matches!(step.late.as_deref(), Some(DeferredAction::Published { .. }));
                    self.reads_runs |= may_be_published && with.iter().any(|(name, _)| name == "run-id");
                    continue;
                }
                Action::Wait { .. } => continue,
            };
            let name = source.map(|source| source.repository.to_lowercase()).unwrap_or_default();
            self.reads_runs |= ACTIONS.iter().any(|part| name.contains(part));
            let has_token = self.add_text(&(as_text(&step.env) + &text), inherits_token);
            if let Action::Composite { steps, .. } = &step.action {
                self.add_steps(steps, has_token);
            }
        }
    }

    /// Returns whether the programs that the text names get a token.
    fn add_text(&mut self, text: &str, inherits_token: bool) -> bool {
        self.reads_runs |= text_reads_runs(text);
        let has_token = inherits_token || text.to_lowercase().contains("token");
        if has_token {
            let words = text.split(|c: char| !c.is_alphanumeric() && !"./-_".contains(c));
            let files = words.filter(|word| {
                !word.contains("..") && SCRIPT_ENDINGS.iter().any(|ending| word.ends_with(ending))
            });
            self.scripts.extend(files.map(|file| {
                file.trim_start_matches("GITHUB_WORKSPACE")
                    .trim_start_matches('/')
                    .trim_start_matches("./")
                    .to_owned()
            }));
        }
        has_token
    }
}

fn as_text(variables: &Variables) -> String {
    variables.iter().flat_map(|(name, value)| [name, "=", value, "\n"]).collect()
}

/// Returns whether a script or an input asks about runs. A link to a run's page does not.
#[must_use]
pub fn text_reads_runs(text: &str) -> bool {
    text.to_lowercase().replace('_', "").lines().any(|line| {
        let is_link = !line.contains("repos/") && (line.contains("serverurl") || line.contains("https://"));
        METHODS.iter().any(|method| line.contains(method))
            || !is_link && PATHS.iter().any(|path| line.contains(path))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_about_runs_are_told_from_other_requests_and_from_links() {
        for (text, expected) in [
            ("curl $GITHUB_API_URL/repos/$GITHUB_REPOSITORY/actions/runs", true),
            ("github.paginate(github.rest.actions.listJobsForWorkflowRun, run)", true),
            ("repo.get_workflow_run(id).jobs()", true),
            ("client.Actions.ListRepositoryWorkflowRuns(ctx, owner, name, nil)", true),
            (
                "echo ${{ github.server_url }}/${{ github.repository }}/actions/runs/${{ github.run_id }}",
                false,
            ),
            ("curl $GITHUB_API_URL/repos/$GITHUB_REPOSITORY/releases", false),
        ] {
            assert_eq!(text_reads_runs(text), expected, "{text}");
        }
    }
}
