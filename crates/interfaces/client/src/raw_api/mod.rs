//! `troupe api`: sends any request to the cluster's API, and prints the answer.

mod endpoint;
pub(crate) mod parameters;

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;

use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use reqwest::{Method, Response};
use serde_json::Value;

use super::api_client::ApiRequest;
use super::logs::screen::TerminalFilter;
use super::{Client, Failure, input, output};
use api_model::Problem;
use parameters::Parameters;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Path in Troupe's API, such as v1/runs. {owner}/{repo} and {branch} stand for those of the checkout.
    endpoint: String,
    /// HTTP method [default: POST with fields or --input, otherwise GET].
    #[arg(long, short = 'X', value_parser = |name: &str| name.to_uppercase().parse::<Method>())]
    method: Option<Method>,
    #[command(flatten)]
    parameters: Parameters,
    /// Send this file as the body, and the fields in the query; `-` is the standard input.
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Add a header; can be repeated.
    #[arg(long, short = 'H', value_name = "NAME:VALUE", value_parser = parse_header)]
    header: Vec<(HeaderName, String)>,
    /// Print the status and the headers, too.
    #[arg(long, short)]
    include: bool,
    /// Print all pages of a list.
    #[arg(long)]
    paginate: bool,
    /// Print the pages as one array.
    #[arg(long, requires = "paginate", conflicts_with = "silent")]
    slurp: bool,
    /// Do not print the body.
    #[arg(long)]
    silent: bool,
}

fn parse_header(text: &str) -> Result<(HeaderName, String), String> {
    let (name, value) = text.split_once(':').ok_or("expected NAME:VALUE")?;
    let name = name.trim().parse::<HeaderName>().map_err(|error| error.to_string())?;
    HeaderValue::from_str(value).map_err(|error| error.to_string())?;
    // A proxy would take the token to the server that `Host` names.
    if name == HOST || name == AUTHORIZATION {
        return Err("use --addr and --token instead".to_owned());
    }
    Ok((name, value.trim().to_owned()))
}

pub async fn run(client: &Client, args: Args) -> Result<u8, Failure> {
    let path = endpoint::to_path(&args.endpoint, client.addrs())?;
    let mut path = endpoint::fill_placeholders(client, &path, endpoint::escape).await?;
    let fields = args.parameters.read(client).await?;
    let mut body = args.input.as_deref().map(input::read_text).transpose()?;
    let has_content = body.is_some() || !fields.is_empty();
    let method = args.method.clone().unwrap_or(if has_content { Method::POST } else { Method::GET });
    if args.paginate && method != Method::GET {
        return Err(Problem::invalid("--paginate", "works only with -X GET").into());
    }
    // A removal ignores its body, and without its filter would remove too much.
    if [Method::GET, Method::HEAD, Method::DELETE].contains(&method) || body.is_some() {
        path = fields.iter().fold(path, |path, (name, value)| endpoint::with_parameter(&path, name, value));
    } else {
        body = Some(Value::Object(fields).to_string());
    }
    let mut pages = Vec::new();
    loop {
        let request = ApiRequest::raw(method.clone(), path.clone(), body.clone());
        let request =
            args.header.iter().fold(request, |request, (name, value)| request.header(name.as_str(), value));
        let Some(page) = receive(client, client.send_unchecked(&request).await?, &args).await? else { break };
        let next = page["next"].clone();
        if args.slurp {
            pages.push(page);
        } else if !args.silent {
            output::print_json(&page)?;
        }
        if !args.paginate || next.is_null() || output::is_closed() {
            break;
        }
        path = endpoint::with_parameter(&path, "cursor", &next);
    }
    if args.slurp {
        output::print_json(&pages)?;
    }
    Ok(0)
}

/// Returns a successful answer in JSON. Prints any other body itself.
async fn receive(client: &Client, response: Response, args: &Args) -> Result<Option<Value>, Failure> {
    if args.include {
        output::print(&format!("{:?} {}", response.version(), response.status()))?;
        for (name, value) in response.headers() {
            output::print(&format!("{name}: {}", String::from_utf8_lossy(value.as_bytes())))?;
        }
        output::print("")?;
    }
    let checked = client.check_status(response).await;
    if let Err(Failure::Problem(problem)) = &checked
        && !args.silent
    {
        output::print(&serde_json::json!(problem).to_string())?;
    }
    let response = checked?;
    let is_json = response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    if is_json && args.method != Some(Method::HEAD) {
        return client.read(response).await?.parse().map(Some);
    }
    if output::has_filter() {
        return Err(Problem::invalid("--jq", "the answer is not JSON").into());
    }
    if !args.silent {
        copy_body(client, response).await.or_else(Failure::ignore_closed_pipe)?;
    }
    Ok(None)
}

async fn copy_body(client: &Client, mut response: Response) -> Result<(), Failure> {
    let mut out = std::io::stdout();
    let mut screen = out.is_terminal().then(TerminalFilter::default);
    while let Some(bytes) = response.chunk().await.map_err(|error| client.broken_connection(error))? {
        match &mut screen {
            Some(screen) => out.write_all(screen.push(&bytes).as_bytes())?,
            None => out.write_all(&bytes)?,
        }
        out.flush()?;
    }
    Ok(out.write_all(screen.as_mut().map(TerminalFilter::end).unwrap_or_default().as_bytes())?)
}
