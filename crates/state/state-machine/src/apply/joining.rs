//! Creates join tokens, and admits nodes with them.

use domain::limits::{
    KEY_WINDOW_MILLIS, MAX_ADDRESS_BYTES, MAX_JOIN_TOKEN_MILLIS, MAX_JOIN_TOKENS, MAX_REUSABLE_TOKEN_MILLIS,
    MAX_TOKEN_NAME_BYTES, MAX_WORKERS,
};
use domain::{
    Admission, JoinToken, JoinUse, MachineState, NodeId, NodeName, NodeProperties, Refusal, Reply, Right,
    Subject, Timestamp, TokenId, Worker, WorkerGrant, WorkerKind, check_identifier, invalid, not_found,
    wrong_state,
};
use serde::{Deserialize, Serialize};

use super::members::removed_node_refusal;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Creates a token that lets one node join, once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    pub id: TokenId,
    /// What the token is for.
    pub name: String,
    /// SHA-256 of the token's secret.
    pub hash: [u8; 32],
    /// At most [`domain::limits::MAX_JOIN_TOKEN_MILLIS`] from now.
    pub expires_at: Timestamp,
}

impl ApplyCommand for CreateJoinToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.create(context, None)
    }
}

/// Creates a token that admits workers to one pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateWorkerToken {
    pub token: CreateJoinToken,
    pub grant: WorkerGrant,
}

impl ApplyCommand for CreateWorkerToken {
    fn authority(&self) -> Authority {
        self.token.authority()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        check_identifier("pool", &self.grant.pool).map_err(|why| invalid("pool", why))?;
        if context.state.pools.get(&self.grant.pool).is_some_and(|pool| pool.settings.provider.is_some()) {
            return Err(invalid("pool", "its provider creates its workers; choose another pool"));
        }
        self.token.create(context, Some(self.grant.clone()))
    }
}

impl CreateJoinToken {
    fn create(&self, context: &mut ApplyContext<'_>, worker: Option<WorkerGrant>) -> ApplyResult {
        let Self { id, ref name, hash, expires_at } = *self;
        if name.is_empty() || name.len() > MAX_TOKEN_NAME_BYTES {
            return Err(invalid("name", format!("1 to {MAX_TOKEN_NAME_BYTES} bytes are allowed")));
        }
        let now = context.state.now;
        let lasts = expires_at.millis_since(now);
        let is_reusable = worker.as_ref().is_some_and(|grant| grant.is_reusable);
        let longest = if is_reusable { MAX_REUSABLE_TOKEN_MILLIS } else { MAX_JOIN_TOKEN_MILLIS };
        if lasts == 0 || lasts > longest {
            let days = longest / 86_400_000;
            return Err(invalid("expires_in_seconds", format!("a join token lasts 1 second to {days} days")));
        }
        let tokens = &context.state.join_tokens;
        if tokens.contains(&id) || tokens.iter().any(|(_, token)| token.hash == hash) {
            return Err(Refusal::AlreadyDone { what: format!("making the join token {id}") });
        }
        context.forget_old_join_tokens();
        if context.state.join_tokens.len() >= MAX_JOIN_TOKENS {
            let why = format!("{MAX_JOIN_TOKENS} join tokens are there already; revoke some");
            return Err(invalid("join tokens", why));
        }
        let token = JoinToken {
            name: name.to_owned(),
            hash,
            created_at: now,
            expires_at,
            used: None,
            worker: worker.into(),
            removed_workers: Vec::new().into(),
        };
        context.state.join_tokens.insert(id, token);
        Ok(Reply::Done)
    }
}

/// Admits a node, and uses up its join token. Repeating the same request gives the same answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// SHA-256 of the token's secret.
    pub token_hash: [u8; 32],
    /// The joining node's id. Must not belong to a current or removed member.
    pub node: NodeId,
    /// Must not belong to another node.
    pub name: NodeName,
    /// Address of the cluster port, `host:port`. A worker has none.
    pub cluster_addr: String,
    /// SHA-256 of the node's certificate request.
    pub request: [u8; 32],
}

impl ApplyCommand for Join {
    fn authority(&self) -> Authority {
        Authority::JoinToken(self.token_hash)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &*context.state;
        let is_worker = state.admits_workers(&self.token_hash).ok_or_else(unknown_token)?;
        if self.cluster_addr.is_empty() && !is_worker || self.cluster_addr.len() > MAX_ADDRESS_BYTES {
            return Err(invalid("cluster.advertise", format!("1 to {MAX_ADDRESS_BYTES} bytes are allowed")));
        }
        let is_repeated = |known: &Worker| known.name == self.name && known.request == self.request;
        if is_worker && state.workers.get(&self.node).is_some_and(is_repeated) {
            return Ok(Reply::Done);
        }
        let found = state.join_tokens.iter().find(|(_, token)| token.hash == self.token_hash);
        let Some((&id, token)) = found else { return context.admit_machine(self) };
        match &token.used {
            Some(used) if used.node == self.node && used.request == self.request => {
                return match state.admitted.get(&self.node) {
                    Some(admission) if admission.name == self.name => Ok(Reply::Done),
                    _ => Err(context.join_refusal(self).unwrap_or_else(|| already_used(id))),
                };
            }
            Some(_) => return Err(already_used(id)),
            None if state.credential_end(token.expires_at) <= state.now => {
                return Err(wrong_state(format!("join token {id}"), "expired", "joining with it"));
            }
            None => {}
        }
        if token.removed_workers.contains(&self.name) {
            let what = format!("worker {}", self.name);
            return Err(wrong_state(
                what,
                "one that somebody has removed",
                "joining with this token; create another",
            ));
        }
        if let Some(refusal) = context.join_refusal(self) {
            return Err(refusal);
        }
        let Self { node, request, .. } = *self;
        let at = state.now;
        match token.worker.0.clone() {
            Some(WorkerGrant { pool, is_reusable: true }) => {
                return context.admit_worker(self, pool, WorkerKind::Ephemeral);
            }
            Some(WorkerGrant { pool, .. }) => {
                drop(context.admit_worker(self, pool, WorkerKind::Permanent)?)
            }
            None => {
                let name = self.name.clone();
                let cluster_addr = self.cluster_addr.clone();
                context.state.admitted.insert(node, Admission { name, cluster_addr, request, at });
            }
        }
        context.state.join_tokens.update(&id, |token| token.used = Some(JoinUse { node, request, at }));
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    fn admit_machine(&mut self, joining: &Join) -> ApplyResult {
        let found = self.state.machines.iter().find(|(_, machine)| machine.token_hash == joining.token_hash);
        let (name, machine) = found.ok_or_else(unknown_token)?;
        if machine.state != MachineState::Starting {
            return Err(invalid(
                "the token",
                format!("the machine {name} has joined already, or is being deleted"),
            ));
        }
        if *name != joining.name {
            return Err(invalid(
                "node.name",
                format!("this token is for the machine {name}; pass --name {name}"),
            ));
        }
        self.join_refusal(joining).map_or(Ok(()), Err)?;
        self.admit_worker(joining, machine.settings.name().clone(), WorkerKind::Elastic)?;
        self.state
            .machines
            .update(&joining.name, |machine| machine.state = MachineState::Joined(joining.node));
        Ok(Reply::Done)
    }

    fn admit_worker(&mut self, joining: &Join, pool: String, kind: WorkerKind) -> ApplyResult {
        if self.state.workers.len() >= MAX_WORKERS {
            return Err(invalid("another worker", format!("the cluster has {MAX_WORKERS}; remove some")));
        }
        // Otherwise it would be in the default pool until it has announced its properties.
        self.state
            .traits
            .insert(joining.node, NodeProperties { pool: pool.clone(), ..Default::default() }.into());
        let name = joining.name.clone();
        let request = joining.request;
        let worker = Worker { name, pool, kind, request, peer: None, attempts: 0, boot: None.into() };
        self.state.workers.insert(joining.node, worker);
        Ok(Reply::Done)
    }

    /// Keeps a worker from joining again with the reusable token that it still has.
    pub(super) fn bar_worker(&mut self, node: NodeId) {
        let Some(Worker { name, pool, .. }) = self.state.workers.get(&node).cloned() else { return };
        let admits = |grant: &WorkerGrant| grant.is_reusable && grant.pool == pool;
        for (id, token) in self.state.join_tokens.clone().iter() {
            if !token.worker.as_ref().is_some_and(admits) {
                continue;
            }
            if token.removed_workers.len() < MAX_WORKERS {
                self.state.join_tokens.update(id, |token| token.removed_workers.push(name.clone()));
            } else {
                self.state.join_tokens.remove(id);
            }
        }
    }

    /// Removes tokens that expired more than a day ago.
    fn forget_old_join_tokens(&mut self) {
        let now = self.state.now;
        let old = |token: &JoinToken| {
            let end = self.state.credential_end(token.expires_at);
            end.plus_millis(KEY_WINDOW_MILLIS) <= now
        };
        let gone: Vec<_> =
            self.state.join_tokens.iter().filter(|(_, token)| old(token)).map(|(id, _)| *id).collect();
        for id in gone {
            self.state.join_tokens.remove(&id);
        }
    }

    /// Returns a refusal if the node's id was ever used before, or its name belongs to another member.
    fn join_refusal(&self, joining: &Join) -> Option<Refusal> {
        let Join { node, ref name, .. } = *joining;
        if self.state.removed.contains(&node) {
            return Some(removed_node_refusal(node, "joining; an emptied data directory makes a new id"));
        }
        if self.state.member_name(node).is_some() {
            return Some(wrong_state(format!("node {node}"), "a member", "joining again"));
        }
        let owner = self.state.find_member(name)?;
        let name = name.to_string();
        let owner = format!("node {owner}, which must be removed first");
        Some(Refusal::NameTaken { what: "node name".to_owned(), name, owner })
    }
}

fn unknown_token() -> Refusal {
    not_found("join token", "of this secret")
}

fn already_used(id: TokenId) -> Refusal {
    wrong_state(format!("join token {id}"), "used already", "joining with it again")
}
