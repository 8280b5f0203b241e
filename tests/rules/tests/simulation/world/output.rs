//! Logs, artifacts and caches, with so few blobs and names that they collide.

use domain::{Artifact, Blob, CacheEntry, CopyLocation, Pack, SealedLog};
use state_machine::{AddCopies, DeleteArtifact, DropCopies, FinishAttempt, FreeSlot, PutArtifact, SealLogs};

use super::{
    AttemptReport, Command, Move, NODES, NodeId, Outcome, Progress, REPO, Reply, Timestamp, World, pick,
};

impl World {
    pub(super) fn output(&mut self, one: Move) -> Result<(), String> {
        let running: Vec<_> = self.running.iter().map(|(id, at)| (*id, *at)).collect();
        let Some((attempt, (node, fence))) = pick(&running, one.a).copied() else { return Ok(()) };
        let [kind, a, b, other, name, flag, ..] = one.b.to_le_bytes();
        let [blob @ Blob { digest, size }, data] = [a, b].map(|n| Blob { digest: [n % 4; 32], size: 10 });
        let other = NodeId(1 + u64::from(other) % NODES);
        let name = (name % 3).to_string();
        let log = Some(SealedLog { blob, frame_bytes: a.into() });
        let copies = vec![(digest, CopyLocation::Node(other))];
        let command = match kind % 9 {
            0 | 1 => Command::from(PutArtifact {
                attempt,
                fence,
                node,
                name: name.into(),
                upload: self.index,
                pack: Box::new(Pack { manifest: blob, data, files: 1, bytes: 1 }),
                overwrite: flag < 128,
                retention_days: None,
                quota: Some(60),
            }),
            2 => DeleteArtifact { attempt, fence, node, name: name.into() }.into(),
            3 => FreeSlot { attempt, fence, node }.into(),
            4 => SealLogs { node: other, logs: vec![(attempt, log)] }.into(),
            5 => AddCopies { copies }.into(),
            6 => DropCopies { node: other, digests: vec![digest], keep: (flag < 128).then_some(2) }.into(),
            7 => {
                let scope = "main".to_owned();
                let created_at = Timestamp(0);
                let used_at = Timestamp(0);
                let entry = CacheEntry {
                    scope,
                    key: name,
                    version: [0; 32],
                    size,
                    digest,
                    node,
                    created_at,
                    used_at,
                    trust: None.into(),
                };
                Command::from(state_machine::PutCache { repo: REPO, entry, max_bytes: 20 })
            }
            _ => {
                let mut what = Progress::finished(Outcome::Succeeded, "");
                if let Progress::Finished { artifacts, .. } = &mut what {
                    artifacts.push(Artifact { name, path: "f".to_owned(), size, digest: data.digest });
                }
                let report = Box::new(AttemptReport { attempt, fence, node, what });
                FinishAttempt { report, log, copies, warning: "late".to_owned() }.into()
            }
        };
        if self.apply(command)? == Reply::Done {
            self.seen.output += 1;
        }
        Ok(())
    }
}
