//! `troupe policy`: lists, sets and removes the policies for workflows.

use clap::Subcommand;

use super::dispatches::parse_assignment;
use super::pagination::ListFormat;
use super::{Client, Failure, output};
use api_model::dto::{WorkflowLimits, WorkflowPolicyView};
use api_model::operations::workflow_policies::{
    ListWorkflowPolicies, PutWorkflowPolicy, RemoveWorkflowPolicy,
};

const REPOS_HELP: &str = "Name of a repository, a prefix such as 'acme/*', or '*' for all";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the policies.
    List,
    /// Set or replace a policy; what no option limits is allowed, unless you add --keep.
    Set(SetArgs),
    /// Change the limits of a policy that you name, and keep the others.
    #[command(mut_arg("keep", |keep| keep.hide(true)))]
    Edit(SetArgs),
    /// Show a policy.
    Show {
        #[arg(help = REPOS_HELP)]
        repos: String,
    },
    /// Remove a policy.
    Remove {
        #[arg(help = REPOS_HELP)]
        repos: String,
    },
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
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
}

const FORMAT: ListFormat<'_, WorkflowPolicyView> = ListFormat {
    noun: "policies",
    columns: &["repos", "mode", "events", "actions", "pinned", "permissions"],
    row: &WorkflowPolicyView::into_row,
};

async fn find_limits(client: &Client, repos: &str) -> Result<Option<WorkflowLimits>, Failure> {
    let all = client.get(&ListWorkflowPolicies {}).await?.items;
    Ok(all.into_iter().find(|policy| policy.repos == repos).map(limits_of))
}

/// `kept` gives the limits that no option names.
async fn set(client: &Client, args: SetArgs, kept: WorkflowLimits, json: bool) -> Result<(), Failure> {
    let SetArgs { repos, events, actions, pinned, permissions, report_only, .. } = args;
    let limits = WorkflowLimits {
        events: events.or(kept.events),
        actions: actions.or(kept.actions),
        pinned: pinned.unwrap_or(kept.pinned),
        permissions: permissions.map(|all| all.into_iter().collect()).or(kept.permissions),
        report_only: report_only.unwrap_or(kept.report_only),
    };
    let done =
        format!("the policy for {repos} {}", if limits.report_only { "reports" } else { "is enforced" });
    let answer = client.call_with(&PutWorkflowPolicy { repos }, &limits).await?;
    output::print_result(&answer, &done, json)?;
    output::warn(&answer.parse()?.warnings);
    Ok(())
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List => FORMAT.print(&client.call(&ListWorkflowPolicies {}).await?, json)?,
        Command::Show { repos } => {
            FORMAT.print_one(&client.call(&ListWorkflowPolicies {}).await?, &["repos"], &repos, json)?
        }
        Command::Set(args) => {
            let kept = if args.keep { find_limits(client, &args.repos).await? } else { None };
            set(client, args, kept.unwrap_or_default(), json).await?;
        }
        Command::Edit(args) => {
            let Some(kept) = find_limits(client, &args.repos).await? else {
                let which = format!("for {}; add it with `troupe policy set`", args.repos);
                return Err(api_model::Problem::not_found("policy", &which).into());
            };
            set(client, args, kept, json).await?;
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
