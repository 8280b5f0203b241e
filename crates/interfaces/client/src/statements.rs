//! `troupe provenance`: finds the runs that built a file, and prints statements and their keys.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use domain::AttemptId;

use super::api_client::ApiRequest;
use super::pagination::{self, Limit};
use super::resolve::TargetArgs;
use super::target::{Target, list_candidates};
use super::{Client, Failure, input, output, run_view, table, times};
use api_model::dto::{FileOriginView, parse_sha256};
use api_model::operations::artifacts::ListRunArtifacts;
use api_model::operations::statements::{FindFile, GetStatement, ListProvenanceKeys, RotateProvenanceKey};
use api_model::{Code, Problem};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the runs that built a file, newest first; the exit code is 1 if there are none.
    Find {
        /// The file, or its SHA-256.
        file: PathBuf,
        #[command(flatten)]
        limit: Limit,
    },
    /// Print the signed statement about an artifact. For a run that is gone, give the attempt that `find` prints.
    Get {
        #[command(flatten)]
        target: TargetArgs,
        /// Name of the artifact; "" for the files of `x-troupe.artifacts` [default: the only one].
        #[arg(long)]
        name: Option<String>,
    },
    /// Print the public keys that verify statements, newest first.
    Key,
    /// Sign further statements with a new key.
    Rotate,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Find { file, limit } => return find(client, &file, limit, json).await,
        Command::Get { target, name } => {
            let (attempt, name) = select_artifact(client, &target, name).await?;
            let get = GetStatement {
                job: attempt.job.to_string(),
                number: attempt.number,
                name: Some(name).filter(|name| !name.is_empty()),
            };
            let text = client.send(&ApiRequest::new(&get)).await?.text().await;
            output::print(&text.map_err(|error| client.broken_connection(error))?)?;
        }
        Command::Key if json => output::print_json(&client.call(&ListProvenanceKeys {}).await?)?,
        Command::Key => {
            let keys = client.get(&ListProvenanceKeys {}).await?.items;
            if keys.is_empty() {
                return Err(Problem::new(Code::NotFound, "there is no key yet; the first artifact creates one, and so does `troupe provenance rotate`").into());
            }
            // PEM allows text between its blocks (RFC 7468, section 2).
            for key in keys {
                write!(
                    output::Results,
                    "Key {}, since {}\n{}",
                    key.id,
                    common::text::rfc3339(key.created_at),
                    key.pem
                )?;
            }
        }
        Command::Rotate => {
            let answer = client.call(&RotateProvenanceKey {}).await?;
            let done = format!(
                "key {} signs from now on; give `troupe provenance key` to those who verify",
                answer.parse()?.id
            );
            output::print_result(&answer, &done, json)?;
        }
    }
    Ok(0)
}

async fn find(client: &Client, file: &Path, limit: Limit, json: bool) -> Result<u8, Failure> {
    let sha256 = match file.to_str().and_then(parse_sha256) {
        _ if file.exists() => input::hash_file(file)?,
        Some(digest) => hex::encode(digest),
        None => {
            return Err(input::invalid_file(
                file,
                "it is neither a file nor a SHA-256 of 64 hexadecimal digits",
            ));
        }
    };
    let answer =
        pagination::fetch(client, limit, |limit, cursor| FindFile { sha256: sha256.clone(), limit, cursor })
            .await?;
    let page = answer.parse()?;
    let row = |one: &FileOriginView| {
        vec![
            format!("{}#{}", one.repo, one.run_number),
            one.job.clone(),
            one.git_ref.trim_start_matches("refs/heads/").to_owned(),
            run_view::short_commit(&one.commit).to_owned(),
            one.artifact.clone(),
            one.path.clone(),
            times::relative(Some(one.built_at)),
            one.attempt.clone(),
            one.remarks(),
        ]
    };
    if json {
        output::print_json(&answer)?;
    } else if page.items.is_empty() {
        output::notice(&format!(
            "found no artifact with the file {sha256}; files inside archives are not searched"
        ));
    } else {
        table::print(
            &["run", "job", "ref", "commit", "artifact", "path", "built", "attempt", "remarks"],
            page.items.iter().map(row),
        )?;
        page.next.inspect(|_| output::notice("there are more; raise --limit"));
    }
    Ok(page.items.is_empty().into())
}

async fn select_artifact(
    client: &Client,
    target: &TargetArgs,
    name: Option<String>,
) -> Result<(AttemptId, String), Failure> {
    let (target, number) = target.resolve(client).await?;
    if let (Target::Job(job), Some(number), Some(name)) = (target, number, &name) {
        return Ok((AttemptId { job, number }, name.clone()));
    }
    let run = run_view::fetch(client, target.run()).await.inspect_err(|_| {
        output::notice(
            "for a run that is gone, give the attempt and --name as `troupe provenance find` prints them",
        );
    })?;
    let jobs = target.jobs(&run)?;
    let mut all = client.get(&ListRunArtifacts { run: run.id.clone() }).await?.items;
    all.retain(|one| jobs.iter().any(|(_, job)| job.id == one.job));
    let candidates = list_candidates(all.iter().map(|one| format!("{} --name {:?}", one.job, one.name)));
    all.retain(|one| name.as_ref().is_none_or(|name| *name == one.name));
    match (&all[..], &jobs[..], name) {
        ([one], ..) => {
            let attempt: AttemptId = client.parse_id(&one.attempt)?;
            Ok((AttemptId { number: number.unwrap_or(attempt.number), ..attempt }, one.name.clone()))
        }
        // The artifact may have expired before its statement.
        ([], [(job, view)], Some(name)) => Ok((AttemptId { job: *job, number: view.attempts }, name)),
        ([], ..) => Err(Problem::new(
            Code::NotFound,
            format!("found no such artifact; for an expired one, give its job and --name{candidates}"),
        )
        .into()),
        _ => Err(Problem::invalid("--name", format!("choose one artifact:{candidates}")).into()),
    }
}
