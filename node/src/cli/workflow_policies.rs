//! `troupe policy`: lists, sets and removes the policies for workflows.

use clap::Subcommand;

use super::dispatches::parse_assignment;
use super::pagination::ListFormat;
use super::{Client, Failure, output};
use api::dto::{WorkflowLimits, WorkflowPolicyView};
use api::operations::workflow_policies::{ListWorkflowPolicies, PutWorkflowPolicy, RemoveWorkflowPolicy};

const REPOS_HELP: &str = "Name of a repository, a prefix such as 'acme/*', or '*' for all";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the policies.
    List,
    /// Set or replace a policy; what no option limits is allowed, unless you add --keep.
    Set {
        #[arg(help = REPOS_HELP)]
        repos: String,
        /// Allow only these events, separated by commas.
        #[arg(long, value_name = "EVENT", value_delimiter = ',')]
        events: Option<Vec<String>>,
        /// Allow only the actions and workflows of these repositories, such as 'actions/*,docker/login-action';
        /// without a value, only the built-in actions.
        #[arg(long, value_name = "REPO", value_delimiter = ',', num_args = 0..=1)]
        actions: Option<Vec<String>>,
        /// Allow those only by a commit id, or through actions.lock.
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
        pinned: Option<bool>,
        /// Allow only these permissions, such as contents=read,id-token=write; without a value, none.
        #[arg(long, value_name = "NAME=LEVEL", value_delimiter = ',', num_args = 0..=1, value_parser = parse_assignment)]
        permissions: Option<Vec<(String, String)>>,
        /// Only warn of what the policy would refuse.
        #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
        report_only: Option<bool>,
        /// Keep the rules that no option names.
        #[arg(long)]
        keep: bool,
    },
    /// Remove a policy.
    Remove {
        #[arg(help = REPOS_HELP)]
        repos: String,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List => {
            let columns = &["repos", "mode", "events", "actions", "pinned", "permissions"];
            ListFormat { noun: "policies", columns, row: &WorkflowPolicyView::into_row }
                .print(&client.call(&ListWorkflowPolicies {}).await?, json)?;
        }
        Command::Set { repos, events, actions, pinned, permissions, report_only, keep } => {
            let all = if keep { client.get(&ListWorkflowPolicies {}).await?.items } else { Vec::new() };
            let kept =
                all.into_iter().find(|policy| policy.repos == repos).map(limits_of).unwrap_or_default();
            let limits = WorkflowLimits {
                events: events.or(kept.events),
                actions: actions.or(kept.actions),
                pinned: pinned.unwrap_or(kept.pinned),
                permissions: permissions.map(|all| all.into_iter().collect()).or(kept.permissions),
                report_only: report_only.unwrap_or(kept.report_only),
            };
            let done = format!(
                "the policy for {repos} {}",
                if limits.report_only { "reports" } else { "is enforced" }
            );
            let answer = client.call_with(&PutWorkflowPolicy { repos }, &limits).await?;
            output::print_result(&answer, &done, json)?;
            output::warn(&answer.parse()?.warnings);
        }
        Command::Remove { repos } => {
            let done = format!("the policy for {repos} is removed");
            output::print_result(&client.call(&RemoveWorkflowPolicy { repos }).await?, &done, json)?;
        }
    }
    Ok(0)
}

fn limits_of(
    WorkflowPolicyView { events, actions, pinned, permissions, report_only, .. }: WorkflowPolicyView,
) -> WorkflowLimits {
    WorkflowLimits { events, actions, pinned, permissions, report_only }
}
