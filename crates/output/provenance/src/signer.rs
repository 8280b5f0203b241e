//! Signs the statements of attempts that have ended, and judges rebuilds. Runs on the leader.

use std::io;

use cluster_state::ClusterState;
use domain::{AttemptId, FileCounts, Outcome, ProvenanceKey, Sealed, Timestamp};
use replication::ClusterStorage;
use secrets::{CLUSTER_SCOPE, EcdsaKey, Purpose, Vault};
use state_machine::AddStatements;
use storage::artifacts::Entry;
use storage::artifacts::catalog::ListedArtifact;
use storage::artifacts::named::base_name;
use traced::blocking;

use crate::segment::{IndexEntry, SegmentWriter, Summary};
use crate::statement::{
    FileDigest, PREDICATE_TYPE, Predicate, REPRODUCED, Reproduction, STATEMENT_TYPE, Statement, Subject,
};
use crate::{compaction, describe, envelope, files};

/// A segment is stored once its statements take this much. Its index takes several times as much memory.
const MAX_BATCH_BYTES: usize = 2 << 20;

/// Fails if this node has no key for secrets.
pub fn new_key(vault: &Vault, now: Timestamp) -> io::Result<ProvenanceKey> {
    let (text, key) = EcdsaKey::generate().ok_or_else(|| io::Error::other("cannot get random numbers"))?;
    let private = vault.seal(CLUSTER_SCOPE, Purpose::ProvenanceKey, &text).map_err(io::Error::other)?;
    Ok(ProvenanceKey { public: key.public().0, private: Sealed(private.into()), created_at: now })
}

/// Collects the statements of several attempts in one segment. A statement that is stored twice, after an error or a
/// change of leader, is found once.
pub struct Signer<'a> {
    storage: &'a ClusterStorage,
    state: &'a ClusterState,
    key: EcdsaKey,
    now: Timestamp,
    segment: SegmentWriter,
    finished: Vec<(AttemptId, Option<FileCounts>)>,
}

impl<'a> Signer<'a> {
    pub fn new(
        storage: &'a ClusterStorage,
        state: &'a ClusterState,
        vault: &Vault,
        now: Timestamp,
    ) -> io::Result<Self> {
        let sealed = state.signing_provenance_key().ok_or_else(|| io::Error::other("there is no key yet"))?;
        let text = vault.open(CLUSTER_SCOPE, Purpose::ProvenanceKey, &sealed.private.0);
        let key = text.ok().and_then(|text| EcdsaKey::parse(&text)).ok_or_else(|| {
            io::Error::other("cannot open the signing key with this node's secrets.key_file; `troupe provenance rotate` replaces it")
        })?;
        Ok(Self { storage, state, key, now, segment: SegmentWriter::default(), finished: Vec::new() })
    }

    /// Signs the attempt's artifacts. For a rebuild, also signs those of the original that it has reproduced.
    pub async fn add(&mut self, attempt: AttemptId) -> io::Result<()> {
        let predicate = describe::predicate(self.state, attempt);
        let artifacts = files::artifacts_of(self.state, attempt);
        let predicate = predicate.ok_or_else(|| io::Error::other("the attempt has not ended"))?;
        // Read everything before anything is signed. Otherwise each try would store some statements again.
        for artifact in &artifacts {
            files::list(self.storage, artifact).await?;
        }
        let counts = self.judge_rebuild(attempt, &predicate, &artifacts).await?;
        for artifact in &artifacts {
            self.sign(artifact, predicate.clone()).await?;
        }
        self.finished.push((attempt, counts));
        Ok(())
    }

    /// Returns None unless the attempt is a rebuild that has succeeded.
    async fn judge_rebuild(
        &mut self,
        id: AttemptId,
        rebuilt: &Predicate,
        artifacts: &[ListedArtifact],
    ) -> io::Result<Option<FileCounts>> {
        let state = self.state;
        let succeeded = state.attempts.get(&id).filter(|one| one.outcome == Some(Outcome::Succeeded));
        let Some(origin) = succeeded.and(state.purpose(id.job.run).rebuild_origin()) else { return Ok(None) };
        let originals = files::artifacts_of(state, origin);
        let mut counts = FileCounts::default();
        let mut reproduced = Vec::new();
        for name in files::base_names(&originals) {
            let pairs = files::pair(self.storage, [&originals, artifacts], name).await?;
            let different = pairs.values().filter(|pair| !pair.is_same()).count();
            counts.same += (pairs.len() - different) as u64;
            counts.different += different as u64;
            // A file that a later part replaces was not compared.
            let is_compared = |part: &ListedArtifact| {
                let own = pairs
                    .values()
                    .filter_map(|pair| pair.0[0].as_ref())
                    .filter(|(of, _)| of.name == part.name);
                base_name(&part.name) == name && own.count() as u64 == part.contents.totals().0
            };
            reproduced.extend(originals.iter().filter(|one| different == 0 && is_compared(one)));
        }
        let Some(mut predicate) = describe::predicate(state, origin) else { return Ok(Some(counts)) };
        let nodes = [&predicate, rebuilt].map(|one| one.build_definition.internal_parameters.node.clone());
        // A worker chooses its name, and gets a new id when it joins again.
        let [own_node, other_node] = [id, origin].map(|id| state.attempts.get(&id).map(|one| one.node));
        let is_other_node = nodes[0] != nodes[1] && own_node != other_node;
        // A rebuild that was less trusted could have copied the files.
        if is_other_node && state.attempt_trust(id) >= state.attempt_trust(origin) {
            let reproduction = Reproduction { result: REPRODUCED.to_owned(), nodes, rebuild: id.to_string() };
            predicate.build_definition.internal_parameters.reproduction = Some(reproduction);
            for artifact in reproduced {
                self.sign(artifact, predicate.clone()).await?;
            }
        }
        Ok(Some(counts))
    }

    async fn sign(&mut self, artifact: &ListedArtifact, mut predicate: Predicate) -> io::Result<()> {
        if self.segment.record_bytes() >= MAX_BATCH_BYTES {
            self.commit().await?;
        }
        let id = artifact.attempt;
        let files = files::list(self.storage, artifact).await?;
        let facts = &mut predicate.build_definition.internal_parameters;
        facts.artifact.clone_from(&artifact.name);
        let entry = IndexEntry::of_artifact(
            id,
            &artifact.name,
            self.state.repo_of(id.job.run),
            facts.reproduction.is_some(),
        );
        let summary = summarize(&predicate, self.state.attempts.get(&id).map_or(0, |one| one.finished_at.0));
        // If this fails, the earlier statements are gone too, and their attempts must not count as signed.
        let key = self.key.clone();
        let mut segment = std::mem::take(&mut self.segment);
        let finished = std::mem::take(&mut self.finished);
        self.segment = blocking(move || {
            let payload = serde_json::to_vec(&statement(&files, predicate))?;
            let summary = Summary { signature: envelope::sign(&key, &payload)?, ..summary };
            let files = files.into_iter().map(|file| (file.digest, file.path)).collect();
            segment.add(entry, files, &summary, &payload).map(|()| segment)
        })
        .await?;
        self.finished = finished;
        Ok(())
    }

    /// Stores what was added since the last call.
    pub async fn commit(&mut self) -> io::Result<()> {
        let writer = std::mem::take(&mut self.segment);
        let attempts = std::mem::take(&mut self.finished);
        let segment = match writer.statements {
            0 if attempts.is_empty() => return Ok(()),
            0 => None,
            count => Some(compaction::store(self.storage, count, self.now, || writer.finish()).await?),
        };
        self.storage
            .propose_and_apply(AddStatements { attempts, segment }.into())
            .await
            .map_err(io::Error::other)
    }
}

fn statement(files: &[Entry], predicate: Predicate) -> Statement {
    let subject = |file: &Entry| Subject {
        name: file.path.clone(),
        digest: FileDigest { sha256: hex::encode(file.digest) },
    };
    let kind = STATEMENT_TYPE.to_owned();
    let predicate_type = PREDICATE_TYPE.to_owned();
    Statement { kind, subject: files.iter().map(subject).collect(), predicate_type, predicate }
}

fn summarize(Predicate { build_definition: build, .. }: &Predicate, built_at: u64) -> Summary {
    let asked = build.external_parameters.clone();
    Summary {
        repository: asked.repository,
        run_number: build.internal_parameters.run_number,
        workflow: asked.workflow,
        job: asked.job,
        git_ref: asked.git_ref,
        commit: asked.commit,
        built_at,
        is_rebuild: build.internal_parameters.rebuild_of.is_some(),
        doubt: build.doubt().map(str::to_owned),
        signature: Vec::new(),
    }
}
