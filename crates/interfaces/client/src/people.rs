//! `troupe person`: lists and removes the people who have signed in.

use clap::Subcommand;

use super::failure::EXIT_REFUSED;
use super::pagination::{self, Limit, ListFormat};
use super::{Client, Failure, confirm_removal, output, roles, table, times};
use api_model::dto::PersonView;
use api_model::operations::people::{ListPeople, RemovePerson};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the people who have signed in.
    List {
        /// Show only people whose name contains this text; case does not matter.
        #[arg(long, value_name = "TEXT")]
        search: Option<String>,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show a person with their groups and roles.
    Show {
        /// Name or id of the person.
        who: String,
    },
    /// Remove a person with their tokens, sessions and roles. Asks first on a terminal.
    Remove {
        /// Person's name or id; if several connections have the name, CONNECTION:NAME.
        who: String,
        /// Remove them without asking.
        #[arg(long, short)]
        yes: bool,
    },
}

const FORMAT: ListFormat<'_, PersonView> = ListFormat {
    noun: "people",
    columns: &["id", "name", "connection", "groups", "roles", "forge repos", "signed in", "blocked"],
    row: &row,
};

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List { search, limit } => {
            let request = |limit, cursor| ListPeople { limit, cursor, search: search.clone() };
            FORMAT.print(&pagination::fetch(client, limit, request).await?, json)?;
        }
        Command::Show { who } => {
            let search = who.parse::<domain::PersonId>().is_err().then(|| who.trim().to_owned());
            let request = |limit, cursor| ListPeople { limit, cursor, search: search.clone() };
            FORMAT.print_one(
                &pagination::fetch(client, Limit::ALL, request).await?,
                &["name", "id"],
                &who,
                json,
            )?;
        }
        Command::Remove { who, yes } => {
            let loss = format!("this removes {who} with their tokens, sessions and roles");
            if !yes && !json && !confirm_removal::confirm_loss(&loss)? {
                return Ok(EXIT_REFUSED);
            }
            let answer = client.call(&RemovePerson { who }).await?;
            let who = answer.parse()?.removed;
            let done = format!("{who} is removed, but can sign in again while the connection admits them");
            output::print_result(&answer, &done, json)?;
        }
    }
    Ok(0)
}

fn row(person: PersonView) -> Vec<String> {
    vec![
        person.id,
        person.name,
        person.connection,
        table::or_dash(Some(&person.groups.join(","))),
        table::or_dash(Some(&Vec::from_iter(person.roles.iter().map(roles::describe)).join("; "))),
        person.forge_repos.to_string(),
        times::relative(Some(person.signed_in_at)),
        table::or_dash(person.blocked.as_deref()),
    ]
}
