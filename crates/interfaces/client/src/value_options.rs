//! What `troupe secret` and `troupe variable` share: whose values they are, where they come from, and gh's fields.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::settings_owner::SettingsOwner;
use super::{Client, Failure, checkout_repo, env_file, hidden_input, input, output};
use api_model::Problem;

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// Name the repository or the prefix with this option instead of the argument.
    #[arg(long = "repo", short = 'R', value_name = "REPO")]
    repo_option: Option<SettingsOwner>,
    /// Use the prefix 'ORG/*'.
    #[arg(long, short, conflicts_with = "repo_option", value_parser = |name: &str| format!("{name}/*").parse::<SettingsOwner>())]
    org: Option<SettingsOwner>,
    /// Use this environment's secrets or variables. Only its jobs get them, after any required approval.
    #[arg(long, short, visible_alias = "env", value_name = "NAME")]
    pub environment: Option<String>,
    // gh also keeps secrets for Dependabot and Codespaces.
    #[arg(long = "app", short = 'a', value_name = "APP", hide = true, value_parser = ["actions"])]
    _app: Option<String>,
}

impl Scope {
    /// Returns the repository or the prefix: from the argument, an option or the checkout.
    pub async fn owner(&self, client: &Client, argument: Option<SettingsOwner>) -> Result<String, Failure> {
        let option = self.repo_option.as_ref().or(self.org.as_ref());
        if argument.is_some() && option.is_some() {
            return Err(Problem::invalid("REPO", "it is given twice, as an argument and as an option").into());
        }
        checkout_repo::name_or_default(client, option.or(argument.as_ref())).await
    }

    /// Describes the scope for messages: `REPO` or "the environment NAME of REPO".
    pub fn describe(&self, repo: &str) -> String {
        match &self.environment {
            None => repo.to_owned(),
            Some(name) => format!("the environment {name} of {repo}"),
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct Source {
    /// Use this value; other users of this machine can see it in the process list.
    #[arg(long, short, value_name = "VALUE", allow_hyphen_values = true)]
    pub body: Option<String>,
    /// Set all names of this file, which has NAME=VALUE on each line; `-` is the standard input.
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with_all = ["body", "name"])]
    pub env_file: Option<PathBuf>,
    /// Confirm with `all` that every repository of --org gets the value, also a public one.
    #[arg(long, short, requires = "org")]
    visibility: Option<String>,
}

/// What a `set` command stores.
pub struct Assignments {
    pub repo: String,
    pub values: BTreeMap<String, String>,
}

impl Source {
    /// `words` are `[REPO] NAME`, or with a file `[REPO]`. clap can leave out only the argument before the last, so they
    /// are told apart here.
    pub async fn read(
        &self,
        client: &Client,
        scope: &Scope,
        mut words: Vec<String>,
    ) -> Result<Assignments, Failure> {
        // By default, gh keeps an organisation's values from its public repositories.
        if scope.org.is_some() && self.visibility.as_deref() != Some("all") {
            let why = "every repository would get the value, also a public one\n\
                       confirm that with --visibility all, or set it in each with --repo OWNER/NAME";
            return Err(Problem::invalid("--org", why).into());
        }
        let name = if self.env_file.is_none() { words.pop() } else { None };
        let owner = words
            .pop()
            .map(|word| word.parse())
            .transpose()
            .map_err(|error| Problem::invalid("REPO", error))?;
        let repo = scope.owner(client, owner).await?;
        let values = match (name, &self.env_file) {
            (Some(name), _) => BTreeMap::from([(
                name.to_ascii_uppercase(),
                self.body.clone().map_or_else(read_standard_input, Ok)?,
            )]),
            (None, Some(path)) => read_env_file(path)?,
            (None, None) => {
                return Err(Problem::invalid("NAME", "required, unless --env-file is given").into());
            }
        };
        Ok(Assignments { repo, values })
    }

    /// Says where a file's values have stopped being stored.
    pub fn report_stop(&self, name: &str) {
        if self.env_file.is_some() {
            output::notice(&format!("stopped at {name}; the names that sort after it are not set"));
        }
    }
}

fn read_standard_input() -> Result<String, Failure> {
    let path = Path::new("-");
    let value = if std::io::stdin().is_terminal() {
        output::notice("paste the value, which is not shown, then press Ctrl-D");
        let typed =
            hidden_input::read().map_err(|source| Failure::ReadInput { path: path.to_owned(), source })?;
        input::read_secret(typed.as_slice(), path)?
    } else {
        input::read_secret(std::io::stdin(), path)?
    };
    if value.is_empty() {
        return Err(
            Problem::invalid("value", "is empty, expected it on the standard input or in --body").into()
        );
    }
    Ok(value)
}

/// The last value of a name counts. Templates leave values empty, and those must not replace stored ones.
fn read_env_file(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let parsed =
        env_file::parse(&input::read_text(path)?).map_err(|error| input::invalid_file(path, error))?;
    let mut values = BTreeMap::from_iter(parsed);
    let begins_name = |rest: &str| rest.starts_with(|first: char| first == '{' || first.is_ascii_uppercase());
    for (name, value) in &values {
        if value.is_empty() {
            output::warn([format!("{name} has no value, and is left out")]);
        } else if value.split('$').skip(1).any(begins_name) {
            output::warn([format!("{name} is taken as it is written: Troupe does not expand $NAME")]);
        } else if value.starts_with(['"', '\'']) {
            output::warn([format!("the value of {name} begins with a quote; check that the file closes it")]);
        }
    }
    values.retain(|_, value| !value.is_empty());
    if values.is_empty() {
        return Err(input::invalid_file(path, "found no line with NAME=VALUE"));
    }
    Ok(values)
}

pub const SECRET_FIELDS: [&str; 5] =
    ["name", "numSelectedRepos", "selectedReposURL", "updatedAt", "visibility"];
pub const VARIABLE_FIELDS: [&str; 7] =
    ["createdAt", "name", "numSelectedRepos", "selectedReposURL", "updatedAt", "value", "visibility"];

/// An invented time would mislead a script that looks for old secrets.
pub fn refuse_times(fields: &[String]) -> Result<(), Problem> {
    let why = "secrets and variables have no times here\nto see when they were changed: troupe audit";
    fields
        .iter()
        .find(|field| field.ends_with("At"))
        .map_or(Ok(()), |field| Err(Problem::invalid(field, why)))
}

/// Returns gh's fields of a secret or a variable.
pub fn describe(owner: &str, name: &str, value: Option<&str>) -> Value {
    let visibility = if owner.ends_with('*') { "all" } else { "" };
    json!({ "name": name, "value": value, "visibility": visibility, "numSelectedRepos": 0, "selectedReposURL": "" })
}
