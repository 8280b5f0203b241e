//! `troupe role`: lists, gives and takes the roles that do not come from a forge.

use clap::Subcommand;

use super::pagination::ListFormat;
use super::{Client, Failure, output, table, tokens};
use api_model::dto::{self, PutRoleReply, RoleName, RoleView};
use api_model::operations::people::{ListRoles, PutRole, RemoveRole};

const WHO_HELP: &str = "Person's name or id, or group:NAME for an organisation, team or group; if several \
    connections have the name, CONNECTION:NAME or group:CONNECTION:NAME";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the roles that administrators have given; those from a forge are not listed.
    List,
    /// Give a role to a person or group, or add repositories to it.
    Add(GiveArgs),
    /// Replace the repositories of a role that a person or group has.
    Edit(GiveArgs),
    /// Take a role from a person or group.
    Remove {
        /// Role to take.
        role: RoleName,
        #[arg(help = WHO_HELP)]
        who: String,
    },
}

#[derive(Debug, clap::Args)]
pub struct GiveArgs {
    /// Role to give.
    role: RoleName,
    #[arg(help = WHO_HELP)]
    who: String,
    /// Repository that a viewer, developer or maintainer has the role for, or a prefix such as 'acme/*'; can
    /// be repeated.
    #[arg(long = "repo", value_name = "REPO")]
    repos: Vec<String>,
    /// Give the role for ad hoc jobs, in addition to the repositories of --repo.
    #[arg(long)]
    ad_hoc: bool,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List => {
            let row = |one: RoleView| {
                let grant = table::or_dash(Some(&tokens::describe_grant(&one.repos, one.ad_hoc)));
                vec![one.who, one.role.as_str().to_owned(), grant]
            };
            let format = ListFormat { noun: "roles", columns: &["who", "role", "for"], row: &row };
            format.print(&client.call(&ListRoles {}).await?, json)?;
        }
        Command::Add(args) => give(client, args, true, json).await?,
        Command::Edit(args) => give(client, args, false, json).await?,
        Command::Remove { role, who } => {
            let answer = client.call(&RemoveRole { role: role.as_str().to_owned(), who }).await?;
            let done = format!("{} no longer has the role {}", answer.parse()?.who, role.as_str());
            output::print_result(&answer, &done, json)?;
        }
    }
    Ok(0)
}

async fn give(client: &Client, args: GiveArgs, add: bool, json: bool) -> Result<(), Failure> {
    let GiveArgs { role, who, repos, ad_hoc } = args;
    let body = dto::PutRole { repos, ad_hoc, add, must_exist: !add };
    let answer = client.call_with(&PutRole { role: role.as_str().to_owned(), who }, &body).await?;

    let PutRoleReply { who, warnings } = answer.parse()?;
    let given = RoleView { who, role, repos: body.repos, ad_hoc };
    output::print_result(&answer, &format!("{} has the role {}", given.who, describe(&given)), json)?;
    output::warn(&warnings);
    Ok(())
}

/// Formats a role as `operator` or `viewer for acme/*`.
pub fn describe(role: &RoleView) -> String {
    let name = role.role.as_str();
    let grant = tokens::describe_grant(&role.repos, role.ad_hoc);
    if grant.is_empty() { name.to_owned() } else { format!("{name} for {grant}") }
}
