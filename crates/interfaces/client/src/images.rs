//! `troupe image`: shows the runner images, and has them built again.

use clap::Subcommand;
use common::{size, text};

use super::pagination::ListFormat;
use super::{Client, Failure, output, table, times};
use api_model::dto::ImageView;
use api_model::operations::images::{ListImages, RefreshImages};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the images, with their builds and the tools that they lack.
    List,
    /// Build the images again; jobs keep the old ones until then.
    Refresh,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    match args.command.unwrap_or(Command::List) {
        Command::List => list(client, json).await?,
        Command::Refresh => {
            let answer = client.call(&RefreshImages {}).await?;
            let count = text::count(answer.parse()?.images, "image");
            output::print_result(&answer, &format!("{count} will be built again; see `troupe image`"), json)?;
        }
    }
    Ok(0)
}

async fn list(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&ListImages {}).await?;
    let columns = &["image", "arch", "for", "built", "size", "state"];
    let noun = "images yet; a node builds one when it starts, or when a job needs it";
    ListFormat { noun, columns, row: &row }.print(&answer, json)?;
    for ImageView { name, arch, built, failure, .. } in answer.parse()?.items.into_iter().filter(|_| !json) {
        if let Some(failure) = failure {
            output::notice(&table::sanitize(&format!("cannot build {name} for {arch}: {}", failure.reason)));
        }
        for missing in built.into_iter().flat_map(|built| built.missing) {
            output::notice(&table::sanitize(&format!("{name} for {arch} lacks {missing}")));
        }
    }
    Ok(())
}

fn row(ImageView { name, arch, pool, built, build, failure }: ImageView) -> Vec<String> {
    let state = match (build, failure) {
        (Some(build), _) => {
            format!("building on {} for {}: {}", build.node, times::age(Some(build.started_at)), build.step)
        }
        (None, Some(failure)) => format!("failed on {} {}", failure.node, times::relative(Some(failure.at))),
        (None, None) if built.is_some() => "ready".to_owned(),
        (None, None) => "not built".to_owned(),
    };
    vec![
        format!("{}{name}", container_options::RUNNER_IMAGE_PREFIX),
        arch,
        pool.map_or_else(|| "all nodes".to_owned(), |pool| format!("pool {pool}")),
        times::relative(built.as_ref().map(|built| built.built_at)),
        table::or_dash(built.map(|built| size::format(built.size)).as_deref()),
        state,
    ]
}
