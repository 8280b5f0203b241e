//! Validates a repository's registration, encrypts its secrets, and fills in omitted fields from the existing
//! registration.

use cluster_state::options::{
    self, DOCKER, LABELS, ROOTLESS_DOCKER, SHARES_ACTIONS, SHARES_ACTIONS_WITH, SUBMODULES,
};
use domain::{CloneCredential, ForgeAccess, Repo, RepoId, RepoName, Sealed, StatusApi, is_same_source};
use git::CloneUrl;
use secrets::Purpose;

use crate::dto::names::check_labels;
use crate::dto::{ChosenOptions, PutRepo, PutStatuses, STATUS_FORGES};
use crate::problem::{OrProblem as _, Problem};
use crate::services::Api;

const MAX_TOKEN_BYTES: usize = 4096;
/// Maximum size of a private SSH key.
const MAX_KEY_BYTES: usize = 16 * 1024;
const POLL_SECONDS: std::ops::RangeInclusive<u32> = 5..=86_400;

/// Combines the request with the existing registration, if there is one.
pub(crate) fn put_command(
    api: &Api,
    name: &RepoName,
    input: PutRepo,
    before: Option<&Repo>,
) -> Result<state_machine::PutRepo, Problem> {
    check_labels(&input.options.get(&LABELS).unwrap_or_default())
        .map_err(|why| Problem::invalid("labels", why))?;
    let url = CloneUrl::parse(&input.clone_url).map_err(|error| Problem::invalid("clone_url", error))?;
    let seal = |purpose: Purpose<'_>, text: &str| {
        seal(api, before.map_or(name.as_str(), Repo::sealing_name), purpose, text)
    };
    let poll_seconds = input.poll_seconds.or(before.map(|repo| *repo.poll_seconds)).unwrap_or(0);
    if poll_seconds != 0 && !POLL_SECONDS.contains(&poll_seconds) {
        return Err(Problem::invalid("poll_seconds", "expected 5 seconds to 24 hours, or 0"));
    }
    let webhook_secret = webhook_secret(&input, before, &seal)?;
    let clone = clone_credential(&url, &input, before, &seal)?;
    let status = match input.statuses.clone() {
        None => before.and_then(|repo| repo.access.status.clone()),
        Some(None) => None,
        Some(Some(input)) => {
            Some(status_api(input, before.and_then(|repo| repo.access.status.as_ref()), &seal)?)
        }
    };

    let same_source =
        before.filter(|repo| input.renamed || is_same_source(&repo.clone_url, &input.clone_url));
    let mut repo = api.queries(None).new_repo(name.clone(), url.redacted(), webhook_secret);
    repo.access = ForgeAccess { clone, status };
    *repo.poll_seconds = poll_seconds;
    if let Some(known) = same_source {
        repo.trust.clone_from(&known.trust);
    }
    repo.trust.forge_id = input.forge_id.or(repo.trust.forge_id);
    repo.trust.forge_owner_id = input.forge_owner_id.or(repo.trust.forge_owner_id);

    if let Some(before) = before {
        options::inherit(&mut repo, before, same_source.is_some());
    }
    choose_options(&mut repo, input.options, &url)?;

    Ok(state_machine::PutRepo {
        renamed: input.renamed.into(),
        expected_version: before.map(|repo| repo.version),
        ..state_machine::PutRepo::from_record(RepoId::from_parts(clock::now(), rand::random()), repo)
    })
}

/// Stores the options of a request, and those that follow from them.
fn choose_options(repo: &mut Repo, mut chosen: ChosenOptions, url: &CloneUrl) -> Result<(), Problem> {
    if let Some(Some(submodules)) = chosen.get(&SUBMODULES) {
        let paths = submodules.iter().map(|text| submodule_path(text, url)).collect::<Result<_, _>>()?;
        chosen.set(&SUBMODULES, Some(paths));
    }

    let names_users = chosen.get(&SHARES_ACTIONS_WITH).flatten().is_some_and(|users| !users.is_empty());
    if names_users && chosen.get(&SHARES_ACTIONS).is_none() {
        chosen.set(&SHARES_ACTIONS, true);
    }

    let was_sharing = SHARES_ACTIONS.get(repo);
    for (row, value) in chosen.values() {
        row.set(repo, value);
    }

    if !was_sharing && SHARES_ACTIONS_WITH.get(repo).is_none() {
        let users = SHARES_ACTIONS_WITH.row.default_value().value(repo);
        SHARES_ACTIONS_WITH.row.set(repo, &users);
    }

    // `docker: false` turns all Docker off, unless somebody has chosen a rootless engine.
    let has_default_engine = ROOTLESS_DOCKER.row.choice(repo).is_null() && ROOTLESS_DOCKER.get(repo) != "off";
    if has_default_engine && chosen.get(&DOCKER) == Some(false) {
        ROOTLESS_DOCKER.row.set(repo, &"off".into());
    }
    Ok(())
}

fn webhook_secret(input: &PutRepo, before: Option<&Repo>, seal: Seal<'_>) -> Result<Sealed, Problem> {
    match (&input.webhook_secret, before) {
        (Some(secret), _) => {
            let bytes = secret.len();
            if !(8..=256).contains(&bytes) {
                return Err(Problem::invalid("webhook_secret", format!("{bytes} bytes, expected 8 to 256")));
            }
            forge::check_secret(secret).map_err(|why| Problem::invalid("webhook_secret", why))?;
            seal(Purpose::Webhooks, secret)
        }
        (None, Some(repo)) => Ok(repo.webhook_secret.clone()),
        // Nobody knows this secret, so the repository takes no webhooks.
        (None, None) if input.poll_seconds.is_some_and(|seconds| seconds > 0) => {
            seal(Purpose::Webhooks, &hex::encode(rand::random::<[u8; 32]>()))
        }
        (None, None) => Err(Problem::invalid("webhook_secret", "required for a new repository")),
    }
}

/// Accepts URLs as well as paths, because people copy them from `.gitmodules`.
fn submodule_path(text: &str, url: &CloneUrl) -> Result<String, Problem> {
    match url.submodule_url(text) {
        Some(other) if other.has_same_origin(url) => Ok(other.repository()),
        Some(other) => {
            let why = format!("{} is on another server, which never gets the credentials", other.redacted());
            Err(Problem::invalid("submodules", why))
        }
        None => Ok(text.trim_matches('/').trim_end_matches(".git").to_lowercase()),
    }
}

/// Encrypts a secret. Fails if this node has no key, or a key that the other nodes lack.
pub(super) fn seal(api: &Api, repo: &str, purpose: Purpose<'_>, text: &str) -> Result<Sealed, Problem> {
    api.check_can_seal()?;
    api.connector.seal(repo, purpose, text).or_problem()
}

type Seal<'a> = &'a dyn Fn(Purpose<'_>, &str) -> Result<Sealed, Problem>;

fn clone_credential(
    url: &CloneUrl,
    input: &PutRepo,
    before: Option<&Repo>,
    seal: Seal<'_>,
) -> Result<CloneCredential, Problem> {
    let written = url.embedded_token();
    let token = match (&input.token, &written) {
        (Some(Some(_)), Some(_)) => {
            return Err(Problem::invalid(
                "token",
                "the clone URL also has a user or password; give only one of them",
            ));
        }
        (Some(Some(token)), None) => Some(token),
        (_, written) => written.as_ref(),
    };
    let key = input.ssh_key.as_ref().and_then(Option::as_ref);
    match (token, key) {
        (Some(_), Some(_)) => {
            Err(Problem::invalid("ssh_key", "there is also a token; give only one of them"))
        }
        (Some(token), None) => {
            check_token("token", token)?;
            url.clone()
                .with_token(token)
                .map_err(|error| Problem::invalid("token", format!("the clone URL: {error}")))?;
            Ok(CloneCredential::Token(seal(Purpose::Fetching, token)?))
        }
        (None, Some(key)) => {
            check_key(key)?;
            url.clone()
                .with_key(key)
                .map_err(|error| Problem::invalid("ssh_key", format!("the clone URL: {error}")))?;
            Ok(CloneCredential::Key(seal(Purpose::Fetching, key)?))
        }
        (None, None) => existing_credential(url, input, before),
    }
}

/// Keeps the existing credential, unless the request removes it. Fails if the clone URL's server has changed,
/// because a credential must only be sent to the server that it was given for.
fn existing_credential(
    url: &CloneUrl,
    input: &PutRepo,
    before: Option<&Repo>,
) -> Result<CloneCredential, Problem> {
    let Some(repo) = before else { return Ok(CloneCredential::Nobody) };
    let field = match &repo.access.clone {
        CloneCredential::Token(_) if input.token.is_none() => "token",
        CloneCredential::Key(_) if input.ssh_key.is_none() => "ssh_key",
        _ => return Ok(CloneCredential::Nobody),
    };
    let same = CloneUrl::parse(&repo.clone_url).is_ok_and(|old| old.has_same_origin(url));
    if !same {
        let why = "the new clone URL leads to another server: send this again, or null to remove it";
        return Err(Problem::invalid(field, why));
    }
    Ok(repo.access.clone.clone())
}

fn status_api(input: PutStatuses, before: Option<&StatusApi>, seal: Seal<'_>) -> Result<StatusApi, Problem> {
    let PutStatuses { forge, api_url, token } = input;
    if !STATUS_FORGES.contains(&forge.as_str()) {
        let why = format!("expected one of {}", STATUS_FORGES.join(", "));
        return Err(Problem::invalid("statuses.forge", why));
    }
    let api_url = parse_base_url("statuses.api_url", &api_url)?;
    let token = match (token, before) {
        (Some(token), _) => {
            check_token("statuses.token", &token)?;
            seal(Purpose::Statuses, &token)?
        }
        // A token must only be sent to the API that it was given for.
        (None, Some(before)) if before.api_url == api_url && before.forge == forge => before.token.clone(),
        (None, _) => {
            let why = "required, because no token is stored for this forge and API";
            return Err(Problem::invalid("statuses.token", why));
        }
    };
    Ok(StatusApi { forge, api_url, token })
}

/// Returns the URL without a `/` at its end.
pub(crate) fn parse_base_url(field: &str, text: &str) -> Result<String, Problem> {
    let parsed = url::Url::parse(text).ok().filter(|url| {
        let web = matches!(url.scheme(), "https" | "http") && url.has_host();
        let plain = url.username().is_empty() && url.password().is_none();
        web && plain && url.query().is_none() && url.fragment().is_none()
    });
    let why = "expected an http or https URL of at most 1024 bytes, without user, password, ? and #";
    let url = parsed.filter(|_| text.len() <= 1024).ok_or_else(|| Problem::invalid(field, why))?;
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

pub(super) fn check_token(field: &'static str, token: &str) -> Result<(), Problem> {
    let is_allowed = |c: char| !c.is_control() && !c.is_whitespace();
    if !(1..=MAX_TOKEN_BYTES).contains(&token.len()) || !token.chars().all(is_allowed) {
        let why = format!("expected 1 to {MAX_TOKEN_BYTES} bytes without spaces or control characters");
        return Err(Problem::invalid(field, why));
    }
    Ok(())
}

fn check_key(key: &str) -> Result<(), Problem> {
    let key = key.trim();
    let framed = key.starts_with("-----BEGIN ") && key.ends_with("-----");
    if key.len() > MAX_KEY_BYTES || !framed || key.contains('\0') {
        let why = format!("expected a private key as ssh-keygen writes it, at most {MAX_KEY_BYTES} bytes");
        return Err(Problem::invalid("ssh_key", why));
    }
    Ok(())
}
