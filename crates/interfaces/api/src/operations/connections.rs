//! Lists, adds, changes, checks and removes the connections to forges and identity providers.

use std::sync::Arc;

use domain::{Connection, ConnectionKind, ConnectionSettings, Sealed};
use forge::Forge;
use forge_api::{ForgeApi, default_api_url, default_web_url, ends_with_api_path, github};
use forge_sync::{ConnectionSecrets, Server};
use secrets::Purpose;

use super::registration::{check_token, parse_base_url};
use crate::call::Call;
use crate::conversions;
use crate::dto::{self, ConnectionCheckView, ConnectionRemoved, ConnectionView, PutConnectionReply};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::Queries;
use crate::services::Api;
pub use api_model::operations::connections::{
    CheckConnection, ListConnections, PutConnection, RemoveConnection,
};

const MAX_WAIT_FOR_ADDRESSES: std::time::Duration = std::time::Duration::from_secs(5);
/// GitHub allows an App this many callback URLs.
const MAX_CALLBACKS: usize = 10;

endpoint!(ListConnections => list_connections);

async fn list_connections(call: &Call<'_, ListConnections>) -> Result<Page<ConnectionView>, Problem> {
    Ok(Page::complete(call.queries().connection_views()))
}

endpoint!(PutConnection => put_connection);

async fn put_connection(call: &mut Call<'_, PutConnection>) -> Result<PutConnectionReply, Problem> {
    let name: Arc<str> = call.request.path_values.get("connection").into();
    domain::check_connection_name(&name)?;
    let input = call.body().await?;
    call.api.store.linearizable().await.or_problem()?;
    // The leader's change replaces the secret that the check below uses.
    wait_for_addresses(call.api, &name).await;
    let before = call.queries().connection(&name).cloned();
    let server = prepare(call.api, &name, input, before.as_ref(), true).await?;
    let warnings = warnings(call.api, &call.queries(), &server).await;
    let command = state_machine::PutConnection {
        name: Arc::clone(&name),
        settings: Arc::clone(&server.settings),
        expected_version: before.as_ref().map(|before| before.version),
    };
    call.commit(command.into()).await?;
    wait_for_addresses(call.api, &name).await;

    let app_url = &server.settings.app_url;
    Ok(PutConnectionReply {
        name: name.to_string(),
        existed: before.is_some(),
        callback_url: call.api.connector.callback_url(&name),
        install_url: (!app_url.is_empty()).then(|| format!("{app_url}/installations/new")),
        warnings,
    })
}

/// Gives the leader a moment to tell the forge the cluster's addresses. If it needs longer, health shows that.
async fn wait_for_addresses(api: &Api, name: &Arc<str>) {
    let is_done = || {
        let entrances = api.connector.entrances();
        api.queries(None).connection(name).is_none_or(|known| {
            *known.settings.sign_in_urls == entrances && known.webhooks.changing.is_empty()
        })
    };
    if is_done() {
        return;
    }
    let own_application = async { api.connector.server(name).await?.own_application().await };
    if !own_application.await.is_ok_and(|application| application.is_some()) {
        return;
    }

    let mut applied = api.store.applied();
    drop(tokio::time::timeout(MAX_WAIT_FOR_ADDRESSES, applied.wait_for(|_| is_done())).await);
}

/// Builds the settings to store, and checks them with their server. Unless `may_change_forge` is set, they lack an OAuth
/// application that would have to be created.
pub(crate) async fn prepare(
    api: &Api,
    name: &str,
    input: dto::PutConnection,
    before: Option<&Connection>,
    may_change_forge: bool,
) -> Result<Server, Problem> {
    let connector = &api.connector;
    api.check_can_seal()?;
    let mut settings = merge_settings(&input, before.map(|before| &*before.settings))?;
    // Lost secrets can be replaced, so do not fail if the old ones cannot be opened.
    let mut secrets = connector.server(name).await.map(|server| server.secrets).unwrap_or_default();
    // Fail now if the node has no key. The next step may create an application in the forge.
    connector.seal_json(Purpose::Connection(name), &secrets).or_problem()?;
    let old_credentials = serde_json::json!([settings.client_id, secrets]);
    let declared = input.sign_in_urls.clone();
    let is_made_here = input.client_id.is_none();
    complete_credentials(api, name, input, &mut settings, &mut secrets, may_change_forge).await?;
    if let Some(urls) = declared {
        *settings.sign_in_urls =
            urls.iter().map(|url| parse_base_url("sign_in_urls", url.trim())).collect::<Result<_, _>>()?;
    } else if before.is_none_or(|before| before.settings.client_id != settings.client_id)
        && api.queries(None).release().has(domain::Capability::PeerUrls)
    {
        *settings.sign_in_urls =
            if is_made_here { sign_in_urls(api, settings.kind) } else { vec![connector.base_url()] };
    }

    // Sealing the same credentials again would show in the audit log as a change of them.
    settings.secrets =
        match before.filter(|_| old_credentials == serde_json::json!([settings.client_id, secrets])) {
            Some(before) => before.settings.secrets.clone(),
            None => connector.seal_json(Purpose::Connection(name), &secrets).or_problem()?,
        };
    let mut server = connector.server_with(name, Arc::new(settings), secrets).await.or_problem()?;
    let app_url = server.check().await.or_problem()?.unwrap_or_default();
    Arc::make_mut(&mut server.settings).app_url = app_url;
    if !server.settings.client_id.is_empty()
        && let Err(error) = server.provider().check().await
    {
        // The leader gives an application of Troupe's own the new addresses.
        let wanted = callback_urls(api, server.settings.kind, name);
        if server.own_application().await.or_problem()?.is_none_or(|own| own.redirect_uris == wanted) {
            return Err(error).or_problem();
        }
    }
    Ok(server)
}

/// Returns the cluster's URLs that a new application allows.
fn sign_in_urls(api: &Api, kind: ConnectionKind) -> Vec<String> {
    let mut urls = api.connector.entrances();
    if Forge::from_connection(kind).is_some_and(Forge::connects_as_app) {
        urls.truncate(MAX_CALLBACKS);
    }
    urls
}

fn callback_urls(api: &Api, kind: ConnectionKind, name: &str) -> Vec<String> {
    sign_in_urls(api, kind).iter().map(|url| forge_sync::callback_url(url, name)).collect()
}

pub(crate) async fn warnings(api: &Api, queries: &Queries, server: &Server) -> Vec<String> {
    let mut warnings = Vec::from_iter(private_address_warning(api, queries, server));
    warnings.extend(server.organization_problems().await);
    warnings.extend(queries.lockout_warning(&server.name, &server.settings));
    warnings
}

/// By default, these forges refuse to send webhooks to a private address, and their API does not show the setting.
fn private_address_warning(api: &Api, queries: &Queries, server: &Server) -> Option<String> {
    let is_private = |url: &String| match url::Url::parse(url).ok().as_ref().and_then(url::Url::host) {
        Some(url::Host::Ipv4(address)) => address.is_private(),
        Some(url::Host::Ipv6(address)) => address.is_unique_local(),
        _ => false,
    };

    let is_new = queries.connection(&server.name).is_none();
    let advice = server
        .private_address_advice()
        .filter(|_| is_new && api.connector.entrances().iter().any(is_private))?;
    Some(format!("the forge may refuse to send webhooks: since {advice}"))
}

/// Combines the request with the existing settings, and checks the result. Leaves the credentials out.
pub(crate) fn merge_settings(
    input: &dto::PutConnection,
    before: Option<&ConnectionSettings>,
) -> Result<ConnectionSettings, Problem> {
    let required = |field| Problem::invalid(field, "required for a new connection");
    let kind = input
        .kind
        .map(ConnectionKind::from)
        .or(before.map(|before| before.kind))
        .ok_or_else(|| required("kind"))?;
    let given = |field, text: &Option<String>| {
        text.as_deref().map(|text| parse_base_url(field, text.trim())).transpose()
    };
    let forge = Forge::from_connection(kind);
    let default_url = forge.and_then(default_web_url).map(str::to_owned);
    let url = given("url", &input.url)?
        .or(before.map(|before| before.url.clone()))
        .or(default_url)
        .ok_or_else(|| required("url"))?;
    if forge.is_some() && ends_with_api_path(&url) {
        return Err(Problem::invalid("url", "give the forge's own address, without the path of its API"));
    }
    let api_url = given("api_url", &input.api_url)?.or(before.map(|before| before.api_url.clone()));
    let api_url =
        forge.and_then(|forge| api_url.or_else(|| default_api_url(forge, &url))).unwrap_or_default();
    let list = |given: &Option<Vec<String>>, known: Option<&Vec<String>>| {
        let names = given.as_ref().or(known).into_iter().flatten();
        Vec::from_iter(names.map(|name| name.trim().trim_start_matches('@').to_lowercase()))
    };
    let usual_claim = sign_in::default_groups_claim(&url);
    let settings = ConnectionSettings {
        kind,
        url,
        api_url,
        client_id: before.map(|before| before.client_id.clone()).unwrap_or_default(),
        secrets: Sealed::default(),
        groups: list(&input.groups, before.map(|before| &before.groups)),
        enable_all: list(&input.enable_all, before.map(|before| &before.enable_all)),
        groups_claim: input
            .groups_claim
            .clone()
            .or(before.map(|before| before.groups_claim.clone()))
            .unwrap_or_else(|| usual_claim.to_owned()),
        scopes: input.scopes.clone().or(before.map(|before| before.scopes.clone())).unwrap_or_default(),
        app_url: String::new(),
        sign_in_urls: before.map(|before| before.sign_in_urls.clone()).unwrap_or_default(),
        has_forge_names: input
            .forge_names
            .or(before.map(|before| *before.has_forge_names))
            .unwrap_or(false)
            .into(),
    };
    settings.check()?;
    before.map(|before| before.check_same_server(&settings)).transpose()?;
    Ok(settings)
}

/// Adds the request's credentials. Gets those from the forge that it can create: a GitHub App from its manifest, and
/// an OAuth application with the token.
async fn complete_credentials(
    api: &Api,
    name: &str,
    input: dto::PutConnection,
    settings: &mut ConnectionSettings,
    secrets: &mut ConnectionSecrets,
    may_change_forge: bool,
) -> Result<(), Problem> {
    let client = api.connector.client().await.or_problem()?;
    let forge = Forge::from_connection(settings.kind);
    let is_app = forge.is_some_and(Forge::connects_as_app);
    let has_token = forge.is_some() && !is_app;
    if let Some(code) = &input.manifest_code {
        if !is_app {
            return Err(Problem::invalid("manifest_code", "only GitHub has manifests"));
        }
        let app = github::convert_manifest(&client, &settings.api_url, code).await.or_problem()?;
        settings.client_id = app.client_id;
        secrets.client_secret = app.client_secret;
        secrets.private_key = app.private_key;
        secrets.webhook_secret = app.webhook_secret;
    }
    let can_create_application = has_token && input.client_id.is_none() && settings.client_id.is_empty();
    for (field, given, stored, is_used, is_required) in [
        ("token", input.token, &mut secrets.token, has_token, has_token),
        ("client_id", input.client_id, &mut settings.client_id, true, !can_create_application),
        (
            "client_secret",
            input.client_secret,
            &mut secrets.client_secret,
            !can_create_application,
            !can_create_application,
        ),
        ("private_key", input.private_key, &mut secrets.private_key, is_app, is_app),
        ("webhook_secret", input.webhook_secret, &mut secrets.webhook_secret, is_app, is_app),
    ] {
        match given.as_deref().map(str::trim) {
            Some(_) if !is_used && field == "client_secret" => {
                return Err(Problem::invalid("client_id", "required with client_secret"));
            }
            Some(_) if !is_used => return Err(Problem::invalid(field, "this kind of connection has none")),
            Some(text) if field == "private_key" => text.clone_into(stored),
            Some(text) => check_token(field, text).map(|()| text.clone_into(stored))?,
            None if is_required && stored.is_empty() => {
                return Err(Problem::invalid(field, "required for this connection"));
            }
            None => {}
        }
    }
    if let Some(forge) = forge.filter(|_| can_create_application && may_change_forge) {
        let forge = ForgeApi { client: &client, forge, api_url: &settings.api_url, token: &secrets.token };
        // Try the token first, so that a wrong one is not blamed on the application.
        forge.account().await.or_problem()?;
        let callback = api.connector.callback_url(name);
        (settings.client_id, secrets.client_secret) = forge
            .create_oauth_application(&callback_urls(api, settings.kind, name))
            .await
            .map_err(|error| {
                let how = format!(
                    "or create one with the redirect URL {callback}, and give its client id and secret"
                );
                Problem::new(
                    Code::Conflict,
                    format!("cannot create the OAuth application: {error}; fix that, {how}"),
                )
            })?;
    }
    Ok(())
}

/// The form that a browser posts to GitHub to create the App for a new connection.
pub struct ManifestForm {
    pub action: String,
    /// The action for a personal account, if GitHub does not tell whether the owner is one.
    pub personal_action: Option<String>,
    /// False if GitHub cannot have the cluster's address for the webhook.
    pub gets_webhooks: bool,
    /// The value of the field `manifest`.
    pub manifest: String,
}

/// Checks the settings of a GitHub connection, and builds the form that creates its App. GitHub then sends the
/// browser to `redirect_path` with `state` and a code. Pass that code to [`PutConnection`].
pub async fn manifest_form(
    api: &Api,
    name: &str,
    input: &dto::PutConnection,
    owner: Option<&str>,
    (redirect_path, state): (&str, &str),
) -> Result<ManifestForm, Problem> {
    domain::check_connection_name(name)?;
    let settings = merge_settings(input, None)?;
    let base = api.connector.base_url();
    let title = github::app_name(owner);
    let webhook = format!("{base}/v1/connections/{name}/webhook");
    // Anybody who reads the code in that redirect can fetch the App's key.
    let redirect = format!("{}{redirect_path}", api.connector.encrypted_url());
    let accepted = github::accepted_webhook_url(&settings.api_url, &webhook);
    let manifest =
        github::manifest(&title, &base, &accepted, &redirect, &callback_urls(api, settings.kind, name));
    let client = api.connector.client().await.or_problem()?;
    let kind = match owner {
        Some(owner) => github::account_kind(&client, &settings.api_url, owner).await.ok(),
        None => Some(github::AccountKind::User),
    };
    let organization = owner.filter(|_| kind != Some(github::AccountKind::User));
    Ok(ManifestForm {
        personal_action: kind.is_none().then(|| github::manifest_form_url(&settings.url, None, state)),
        gets_webhooks: accepted == webhook,
        action: github::manifest_form_url(&settings.url, organization, state),
        manifest: manifest.to_string(),
    })
}

endpoint!(RemoveConnection => remove_connection);

async fn remove_connection(call: &Call<'_, RemoveConnection>) -> Result<ConnectionRemoved, Problem> {
    let name = call.request.path_values.get("connection");
    call.commit(state_machine::RemoveConnection { name: name.into() }.into()).await?;
    Ok(ConnectionRemoved { removed: name.to_owned() })
}

endpoint!(CheckConnection => check_connection);

async fn check_connection(call: &Call<'_, CheckConnection>) -> Result<Page<ConnectionCheckView>, Problem> {
    call.api.store.linearizable().await.or_problem()?;
    let server = call.api.connector.server(call.request.path_values.get("connection")).await.or_problem()?;
    let repo: Option<domain::RepoName> = call.params().repo.parse()?;
    let results =
        Box::pin(server.check_all(&call.api.mirrors, repo.as_ref().map(domain::RepoName::as_str))).await;
    Ok(Page::complete(results.into_iter().map(conversions::connection_check_view).collect()))
}
