//! `troupe settings`: exports the stored settings, compares them with a file, and applies it.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_model::dto::stored_settings::{SettingAction, SettingChangeView, SettingsReport, WantedSettings};
use api_model::operations::stored_settings::{ApplySettings, ExportSettings};
use api_model::{Code, Problem};
use common::text::count;
use serde_json::{Map, Value};

use super::toml_file::TomlFile;
use super::{Client, Failure, input, output};

/// The node answers only at the end, and calls the forge for each new repository.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3600);
/// A longer list would bury what `apply` has changed.
const MAX_UNLISTED: usize = 5;
const HEADER: &str = "# The stored settings of a Troupe cluster, without secrets.
# Compare them with `troupe settings diff FILE`, and store them with `troupe settings apply FILE`.
";

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the stored settings as TOML, without secrets.
    Export {
        /// Include the names and limits of the secrets for jobs, so that `apply` reports missing ones.
        #[arg(long)]
        secret_names: bool,
    },
    /// Show what applying a file would change.
    Diff {
        #[command(flatten)]
        source: SourceArgs,
        /// Exit with 1 if the cluster and the file differ.
        #[arg(long)]
        exit_code: bool,
    },
    /// Store the settings of a file; a file with an error changes nothing.
    Apply {
        #[command(flatten)]
        source: SourceArgs,
        /// Allow changes that lift a protection, such as an environment's approval.
        #[arg(long)]
        lift_protections: bool,
        /// Apply the rest if a secret, a person, a provider, the mail server or a forge's repository is missing.
        #[arg(long)]
        skip_missing: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// File with settings in TOML or JSON; - reads standard input.
    file: PathBuf,
    /// Take the secrets that the cluster lacks from this file, which has the same tables.
    #[arg(long, value_name = "FILE")]
    secrets: Option<PathBuf>,
    /// Also replace the stored secrets with those of --secrets.
    #[arg(long, requires = "secrets")]
    replace_secrets: bool,
    /// Remove the tables, variables, optional keys and grants that the file leaves out.
    #[arg(long)]
    prune: bool,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Export { secret_names } => export(client, secret_names, json).await?,
        Command::Diff { source, exit_code } => {
            let report = Source::read(&source)?.send(client).await?;
            print_report(&report, "would change", json)?;
            let is_equal =
                report.changes.is_empty() && report.unlisted.is_empty() && report.missing.is_empty();
            return Ok(u8::from(exit_code && !is_equal));
        }
        Command::Apply { source, lift_protections, skip_missing } => {
            let mut source = Source::read(&source)?;
            source.wanted = WantedSettings { lift_protections, skip_missing, ..source.wanted };
            // The node refuses these cases too, but it knows neither the lines nor the flags.
            source.check(&source.send(client).await?)?;
            source.wanted.dry_run = false;
            let mut report = source.send(client).await?;
            if !json && report.unlisted.len() > MAX_UNLISTED {
                let number = std::mem::take(&mut report.unlisted).len();
                output::notice(&format!(
                    "kept {number} settings that are not in the file; `troupe settings diff` lists them"
                ));
            }
            print_report(&report, "changed", json)?;
        }
    }
    Ok(0)
}

async fn export(client: &Client, secret_names: bool, json: bool) -> Result<(), Failure> {
    let export = client.get(&ExportSettings { secret_names: Some(secret_names) }).await?;
    if json {
        output::print_json(&export.settings)?;
    } else {
        let text = toml::to_string(&export.settings).map_err(|error| client.bad_answer(error))?;
        if std::io::IsTerminal::is_terminal(&std::io::stdout()) {
            format!("{HEADER}\n{text}").lines().try_for_each(output::print)?;
        } else {
            write!(output::Results, "{HEADER}\n{text}")?;
        }
    }
    output::warn(&export.warnings);
    if export.unnamed_secrets > 0 {
        let secrets = count(export.unnamed_secrets as usize, "secret");
        output::notice(&format!("left out {secrets} for jobs; --secret-names adds their names and limits"));
    }
    Ok(())
}

/// The request, and the files that it was read from.
struct Source {
    wanted: WantedSettings,
    files: Vec<(PathBuf, TomlFile)>,
}

impl Source {
    fn read(args: &SourceArgs) -> Result<Self, Failure> {
        let wanted = WantedSettings {
            prune: args.prune,
            replace_secrets: args.replace_secrets,
            dry_run: true,
            ..WantedSettings::default()
        };
        let mut source = Self { wanted, files: Vec::new() };
        source.wanted.settings = source.add(&args.file, TomlFile::read(&args.file)?)?;
        if let Some(path) = &args.secrets {
            source.wanted.secrets = source.add(path, TomlFile::read(path)?.with_secrets())?;
        }
        Ok(source)
    }

    fn add(&mut self, path: &Path, file: TomlFile) -> Result<Map<String, Value>, Failure> {
        let tables: Map<String, Value> = file.parse().map_err(|why| input::invalid_file(path, why))?;
        // A failed command earlier in a pipeline would otherwise let --prune remove everything.
        if tables.is_empty() {
            return Err(input::invalid_file(path, "it has no settings"));
        }
        self.files.push((path.to_owned(), file));
        Ok(tables)
    }

    async fn send(&self, client: &Client) -> Result<SettingsReport, Failure> {
        match client.with_read_timeout(APPLY_TIMEOUT)?.call_with(&ApplySettings {}, &self.wanted).await {
            Err(Failure::Problem(problem)) => {
                let place = self.place_of(problem.field.as_deref().unwrap_or_default());
                let outcome = if self.wanted.dry_run { "\nnothing was changed" } else { "" };
                Err(Problem { detail: format!("{place}{}{outcome}", problem.detail), ..problem }.into())
            }
            answer => answer?.parse(),
        }
    }

    /// Names the file and line that come closest to a dotted key.
    fn place_of(&self, key: &str) -> String {
        let found = self.files.iter().rev().filter_map(|(path, file)| Some((path, file.find_key(key)?)));
        let closest = found.max_by_key(|(_, place)| place.depth);
        closest.map(|(path, place)| format!("{}, line {}: ", path.display(), place.line)).unwrap_or_default()
    }

    fn check(&self, expected: &SettingsReport) -> Result<(), Problem> {
        if !self.wanted.skip_missing && !expected.missing.is_empty() {
            let mut detail = "nothing was changed, because something is missing:".to_owned();
            for one in &expected.missing {
                detail += &format!("\n{}{}: {}", self.place_of(&one.key), one.key, one.reason);
            }
            detail += "\nhint: --skip-missing applies the rest; if a secret is missing, give it as KEY = \"VALUE\" in --secrets FILE";
            return Err(Problem::new(Code::Conflict, detail));
        }
        if !self.wanted.lift_protections && !expected.lifted_protections.is_empty() {
            let all = expected.lifted_protections.join("\n");
            let detail = format!(
                "nothing was changed, because this lifts a protection:\n{all}\nhint: allow it with --lift-protections"
            );
            return Err(Problem::new(Code::LiftsProtection, detail));
        }
        Ok(())
    }
}

fn print_report(report: &SettingsReport, verb: &str, json: bool) -> Result<(), Failure> {
    if json {
        return output::print_json(report);
    }
    report.changes.iter().try_for_each(print_change)?;
    for key in &report.unlisted {
        output::print(&format!("? {key} is not in the file; --prune removes it"))?;
    }
    for one in &report.missing {
        output::print(&format!("! {}: {}", one.key, one.reason))?;
    }
    for sentence in &report.lifted_protections {
        output::print(&format!("! this lifts a protection: {sentence}"))?;
    }
    output::warn(&report.warnings);
    match report.changes.len() {
        0 => output::print(&format!("nothing {verb}")),
        number => output::print(&format!("{} {verb}", count(number, "setting"))),
    }
}

fn print_change(change: &SettingChangeView) -> Result<(), Failure> {
    let mark = match change.action {
        SettingAction::Added => '+',
        SettingAction::Changed => '~',
        SettingAction::Removed => return output::print(&format!("- {}", change.key)),
    };
    output::print(&format!("{mark} {}", change.key))?;
    let show = |value: &Value| if value.is_null() { "(not set)".to_owned() } else { value.to_string() };
    for field in &change.fields {
        output::print(&match change.action {
            SettingAction::Added => format!("    {} = {}", field.name, field.new),
            _ => format!("    {}: {} -> {}", field.name, show(&field.old), show(&field.new)),
        })?;
    }
    change.secrets.iter().try_for_each(|name| output::print(&format!("    {name}: a new secret")))
}
