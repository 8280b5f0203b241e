//! Checks whether sign-in and webhooks survive as many losses as the voters do. Does no I/O.

use domain::settings::PUBLIC_URL;
use domain::{Capability, Connection};
use forge::Forge;

use super::assessment::Severity::Notice;
use super::assessment::{Facts, Finding, join_names};

pub(super) fn access(facts: &Facts) -> Vec<Finding> {
    let state = &facts.state;
    let public_url = state.agreed_setting(&PUBLIC_URL).filter(|url| !url.is_empty());
    if let Some(url) = public_url.filter(|url| state.peer_at(url).is_none()) {
        return state
            .connections
            .iter()
            .filter_map(|(name, one)| unknown_public_url(name, one, &url))
            .collect();
    }
    if facts.tolerated_failures() == 0 || !state.release.has(Capability::PeerUrls) {
        return Vec::new();
    }

    let mut findings = Vec::new();
    for (name, connection) in state.connections.iter() {
        findings.extend(sign_in(facts, name, connection));
        findings.extend(webhooks(facts, name, connection));
    }
    findings.extend(repos_without_connection(facts));
    findings
}

/// Returns the peers that answer at these URLs, if the loss of them all would leave a majority.
fn too_few_peers<'a>(facts: &'a Facts, urls: &[String]) -> Option<Vec<&'a str>> {
    let ids = Vec::from_iter(urls.iter().filter_map(|url| facts.state.peer_at(url)));
    let peers = facts.members.iter().filter(|member| member.answers && ids.contains(&member.id));
    let names = Vec::from_iter(peers.map(|member| member.name.as_str()));
    (names.len() <= facts.tolerated_failures()).then_some(names)
}

fn sign_in(facts: &Facts, name: &str, connection: &Connection) -> Option<Finding> {
    let problem = match too_few_peers(facts, &connection.settings.sign_in_urls)?.as_slice() {
        [] => format!("sign-in with {name} may work on only one peer"),
        peers => format!("sign-in with {name} depends on {}", join_names(peers)),
    };

    Some(Finding::new(Notice, problem, advise_urls(name, &facts.state.peer_urls())))
}

fn unknown_public_url(name: &str, connection: &Connection, url: &str) -> Option<Finding> {
    let allowed = &connection.settings.sign_in_urls;
    if allowed.is_empty() || allowed.iter().any(|known| known == url) {
        return None;
    }

    let problem = format!("sign-in with {name} is not known to work at {url}");
    Some(Finding::new(Notice, problem, advise_urls(name, &[url.to_owned()])))
}

fn advise_urls(name: &str, urls: &[String]) -> String {
    let callbacks = Vec::from_iter(urls.iter().map(|url| forge_sync::callback_url(url, name)));
    format!(
        "allow the redirect URLs {} in its application, then run `troupe connection add {name} --sign-in-url {}`",
        callbacks.join(", "),
        urls.join(" --sign-in-url ")
    )
}

/// The leader fetches the webhooks that an App has missed, and moves them to another peer.
fn webhooks(facts: &Facts, name: &str, connection: &Connection) -> Option<Finding> {
    Forge::from_connection(connection.settings.kind).filter(|forge| !forge.connects_as_app())?;
    too_few_peers(facts, &connection.webhooks.current)?;

    let problem = format!("the webhooks of {name} do not reach all peers yet");
    Some(Finding::new(
        Notice,
        problem,
        "wait until the leader has changed them; the check `connections` names errors",
    ))
}

fn repos_without_connection(facts: &Facts) -> Option<Finding> {
    let state = &facts.state;
    let needing = state.repos.iter().filter(|(id, repo)| {
        let status = state.repo_status(**id);
        status.link.is_none() && status.inactivity.is_none() && *repo.poll_seconds == 0
    });
    let names = Vec::from_iter(needing.map(|(_, repo)| repo.name.as_str()));

    let problem =
        format!("the webhooks of {} were added by hand, and may reach only one peer", join_names(&names));
    let advice = "enable the repositories through a connection, poll them with `troupe repo edit NAME --poll 1m`, or set \
                  http.public_url to a load balancer";
    (!names.is_empty()).then(|| Finding::new(Notice, problem, advice))
}
