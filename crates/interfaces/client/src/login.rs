//! `troupe login`, `logout` and `whoami`: sign in to a cluster, sign out, and show who is signed in.

use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};

use domain::CaMark;
use serde_json::json;

use super::api_client::Reply;
use super::cluster_options::ClusterOptions;
use super::host::LocalPeerArgs;
use super::saved_logins::{self, SavedLogin, SavedLogins};
use super::{Client, Failure, Host, input, output, roles, system, table, times, tokens};
use api_model::Code;
use api_model::dto::MeView;
use api_model::operations::account::{GetMe, RevokeOwnToken};
use api_model::tokens::{hash, login_code, new_secret};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MAX_WAIT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Addresses of the cluster's nodes, separated by commas [default: --addr, or the last login].
    #[arg(value_name = "URL", value_delimiter = ',')]
    urls: Vec<String>,
    /// Read an existing token from the standard input, instead of confirming a code in the browser.
    #[arg(long, conflicts_with = "local")]
    with_token: bool,
    #[command(flatten)]
    peer: LocalPeerArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum AuthCommand {
    /// Do the same as `troupe whoami`.
    Status,
}

pub async fn login<H: Host>(options: ClusterOptions<'_>, args: &Args, json: bool) -> Result<u8, Failure> {
    let options =
        if args.urls.is_empty() { options } else { ClusterOptions { addrs: &args.urls, ..options } };
    // Fail before the person confirms a token that cannot be stored.
    saved_logins::folder()?;
    let mut addrs = options.base_urls()?;
    let mut ca_cert = options.ca.map(std::path::absolute).transpose()?;
    if args.peer.local {
        // TROUPE_ADDR may name another cluster, which must not get the token.
        let addrs = if args.urls.is_empty() { Vec::new() } else { addrs };
        H::sign_in(&args.peer, addrs, ca_cert, json).await?;
        warn_of_given_token(options);
        return Ok(0);
    }
    let mut ca_mark = options.ca_mark()?;
    let mut peers = Vec::new();
    let mut earlier = None;
    let mut earlier_mark = None;
    if let Some(before) = options.saved_login()? {
        earlier = before.client(options.ca).ok();
        ca_cert = ca_cert.or(before.ca_cert.filter(|_| ca_mark.is_none()));
        ca_mark = ca_mark.or(before.ca_mark);
        earlier_mark = CaMark::in_token(&before.token);
        if addrs.is_empty() {
            addrs = before.addrs;
            peers = before.peers;
        }
    }
    let mark = ca_mark.or(earlier_mark);
    let token = if args.with_token { read_token()? } else { new_secret(mark.unwrap_or_default()) };
    let login = SavedLogin { addrs, peers, token, ca_cert, ca_mark };
    let client = login.client(None)?;
    let answer =
        if args.with_token { client.call(&GetMe {}).await? } else { confirm_in_browser(&client).await? };
    let me = answer.parse()?;
    let named = client.addrs()[..login.addrs.len().max(1)].to_vec();
    SavedLogins::remember(SavedLogin { addrs: named, ..login })?;
    SavedLogins::record_peers(client.token(), &client.cluster_urls())?;
    let until = me.token.expires_at.map(|end| format!(" until {}", common::text::rfc3339(end)));
    let done = format!("signed in to {} as {}{}", client.addr(), me.name, until.unwrap_or_default());
    output::print_result(&answer, &done, json)?;
    if let Some(earlier) = earlier
        && let Ok(Some(replaced)) = try_token(&earlier).await
        && let Ok(replaced) = replaced.parse()
        && replaced.name != me.name
    {
        let way_back = if replaced.person.is_none() {
            "; on a peer, `troupe login --local` makes you an administrator again"
        } else {
            ""
        };
        output::notice(&format!("this replaces your login as {}{way_back}", replaced.name));
    }
    warn_of_given_token(options);
    Ok(0)
}

fn warn_of_given_token(options: ClusterOptions<'_>) {
    if options.token.is_some() {
        output::notice("commands use this login only without TROUPE_TOKEN and --token");
    }
}

fn read_token() -> Result<String, Failure> {
    if std::io::stdin().is_terminal() {
        output::notice(&format!("paste the token, then press {}", system::END_OF_INPUT));
    }
    let token = input::read_secret(std::io::stdin(), Path::new("-"))?.trim().to_owned();
    if token.is_empty() {
        return Err(
            api_model::Problem::invalid("--with-token", "expected a token on the standard input").into()
        );
    }
    Ok(token)
}

/// Waits until the person has made the client's secret a token. The link has only the secret's hash, so the
/// browser and its history never see the secret.
async fn confirm_in_browser(client: &Client) -> Result<Reply<MeView>, Failure> {
    // Show no link for a node that is unreachable.
    try_token(client).await?;
    let hash = hash(client.token());
    let query = [("key", hex::encode(hash)), ("name", system::host_name())];
    let link = client.page_url("/account/login", &query);
    output::notice(&format!(
        "to sign in, open this link:\n{link}\nand type this code there: {}",
        login_code(&hash)
    ));
    let started = Instant::now();
    while started.elapsed() < MAX_WAIT {
        tokio::time::sleep(POLL_INTERVAL).await;
        match try_token(client).await {
            Ok(Some(me)) => return Ok(me),
            Err(failure) if !failure.is_temporary() => return Err(failure),
            _ => {}
        }
    }
    Err(Failure::LoginTimeout)
}

/// Returns `None` if the cluster does not accept the client's token.
async fn try_token(client: &Client) -> Result<Option<Reply<MeView>>, Failure> {
    match client.call(&GetMe {}).await {
        Err(failure) if failure.has_code(Code::Unauthorized) => Ok(None),
        answer => answer.map(Some),
    }
}

pub async fn logout(options: ClusterOptions<'_>, json: bool) -> Result<u8, Failure> {
    let login = options.saved_login()?.ok_or(Failure::NoLogin)?;
    let revoked = revoke(&login, options.ca).await;
    // Forget it in any case. Otherwise a cluster that is gone would be remembered for ever.
    SavedLogins::forget(&login)?;
    let revoked = revoked.inspect_err(|_| {
        output::notice("forgot the token, but cannot revoke it; revoke it on your account's page");
    })?;
    let result = if revoked { "revoked and forgotten" } else { "forgotten" };
    let done = format!("signed out of {}; the token is {result}", login.addrs.join(","));
    output::print_result(&json!({ "addrs": login.addrs, "revoked": revoked }), &done, json)?;
    Ok(0)
}

/// Revokes a person's token and returns true. Leaves a service token valid, because others may use it.
async fn revoke(login: &SavedLogin, ca: Option<&Path>) -> Result<bool, Failure> {
    let client = login.client(ca)?;
    let me = try_token(&client).await?.map(|answer| answer.parse()).transpose()?;
    let Some(me) = me.filter(|me| me.person.is_some()) else { return Ok(false) };
    let revoked = client.call(&RevokeOwnToken { token: me.token.id }).await?;
    super::tokens::name_stopped_schedules(&revoked.parse()?);
    Ok(true)
}

pub async fn whoami(client: &Client, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&GetMe {}).await?;
    if json {
        return output::print_json(&answer).map(|()| 0);
    }
    let MeView { name, token, person, .. } = answer.parse()?;
    let is_person = person.is_some();
    let mut fields = vec![("name", name), ("cluster", client.addr().to_owned())];
    if let Some(person) = person {
        fields.extend([
            ("connection", person.connection),
            ("groups", person.groups.join(", ")),
            ("roles", Vec::from_iter(person.roles.iter().map(roles::describe)).join("\n")),
            ("forge repos", person.forge_repos.to_string()),
        ]);
    }
    fields.extend([
        ("token", format!("{} ({})", token.id, token.name)),
        ("right", token.right.as_str().to_owned()),
        ("limited to", tokens::describe_grant(token.repos.as_deref().unwrap_or_default(), token.ad_hoc)),
        ("expires", token.expires_at.map_or("never".to_owned(), |end| times::relative(Some(end)))),
    ]);
    table::print_fields(&fields)?;

    if is_person {
        output::notice(
            "the token's right is only a limit: your access in the forge decides your role in each repository",
        );
    }
    Ok(0)
}
