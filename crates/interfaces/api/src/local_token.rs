//! Creates a token for root on a peer's machine, who presents none (docs/adr/0057). No HTTP request leads here.

use clock::now;
use domain::{CaMark, Capability, NodeId, TokenId};
use raft_store::{Bearer, Store};
use state_machine::{CreateLocalToken, CreateToken, RecordAction};

use crate::auth;
use crate::dto::{CreatedToken, NewToken};
use crate::operations::tokens::check;
use crate::problem::{Code, OrProblem as _, Problem, expect_done};

/// Returns the secret only once the token and its audit record are committed, and this node accepts the token.
///
/// # Errors
/// Fails without a leader, and for a token that is limited or is for joining.
pub async fn create(
    store: &Store,
    node: NodeId,
    mark: CaMark,
    input: NewToken,
) -> Result<CreatedToken, Problem> {
    check(&input)?;
    let right =
        input.right.api_right().ok_or_else(|| Problem::invalid("right", "expected read, submit or admin"))?;
    if input.repos.is_some() || input.ad_hoc {
        return Err(Problem::invalid("repos", "a local token is for the whole cluster"));
    }
    store.linearizable().await.map_err(|_| no_leader())?;
    let id = TokenId::from_parts(now(), rand::random());
    let secret = auth::new_secret(mark);
    let token = CreateToken {
        id,
        name: input.name,
        hash: auth::hash(&secret),
        right,
        expires_at: input.expires_in_seconds.map(|seconds| now().plus_millis(seconds.saturating_mul(1000))),
        grant: None.into(),
    };
    if store.state().release.is_supported() {
        expect_done(store.propose(CreateLocalToken { node, token }.into()).await.or_problem()?.reply)?;
    } else {
        create_during_upgrade(store, node, token, &secret).await?;
    }
    store.linearizable().await.or_problem()?;
    Ok(CreatedToken { id: id.to_string(), token: secret, warnings: Vec::new() })
}

fn no_leader() -> Problem {
    let why = "cannot create a token, because this node finds no leader\nstart a majority of the peers; if it is gone \
               for good, stop this node and run `troupe cluster recover` first";
    Problem::new(Code::Unavailable, why)
}

/// A lost node of an earlier release holds the cluster at that release until a token removes the node. So this uses
/// only what such a release knows: the leader's own commands need no token, and the record is a second entry.
async fn create_during_upgrade(
    store: &Store,
    node: NodeId,
    token: CreateToken,
    secret: &str,
) -> Result<(), Problem> {
    let state = store.state();
    let name = |id: NodeId| state.member_name(id).map_or_else(|| id.to_string(), ToString::to_string);
    let leader = store.live_leader().ok_or_else(no_leader)?;
    if leader != node {
        let why = format!(
            "cannot create a token here while some nodes run an earlier release\nrun this on the leader, {}, once it \
             has this release",
            name(leader)
        );
        return Err(Problem::new(Code::Conflict, why));
    }
    let target =
        format!("{} {} right={} local on {}", token.id, token.name, token.right.as_str(), name(node));
    expect_done(store.propose(token.into()).await.or_problem()?.reply)?;
    if state.release.has(Capability::AuditLog) {
        let record = RecordAction { action: "token.create".to_owned(), target, repo: None, refusal: None };
        expect_done(
            store.on_behalf_of(&Bearer::new(secret)).propose(record.into()).await.or_problem()?.reply,
        )?;
    }
    Ok(())
}
