//! Moves that store, copy, lose and remove files. None of them may change a verdict. tests/ledger checks the bytes.

use std::sync::Arc;

use domain::{
    BackupFolder, BuiltImage, CopyLocation, ImageKey, NodeId, OutputKind, SealedLog, StatementSegment,
};
use state_machine::{
    AddCopies, AddStatements, ArchiveAudit, DeleteLogs, DeleteRunArtifact, DropCopies, DropObjects,
    ExpireArtifacts, ExpireHistory, ExpireLogs, ForgetLostOutput, ImageReport, NewSegment, RecordBackup,
    ReliefStep, RelieveDisk, RemoveCaches, ReplaceSegments, ReportBackups, ReportImage, SealLogs,
    StatementsErased, UseCache,
};

use crate::model::User;
use crate::segments::RECORDS;
use crate::world::{NODES, REPO, World};

const NODE: NodeId = NODES[0];

impl World {
    pub fn tend_files(&mut self) {
        self.note("stored files change");
        match self.draw(8) {
            0 | 1 => self.remove_output(),
            2 => self.tend_caches(),
            3 => self.lose_copies(),
            4 => self.merge_statements(),
            5 => self.back_up(),
            6 => self.store_runner_image(),
            _ => self.archive_audit(),
        }
    }

    fn remove_output(&mut self) {
        self.must(ExpireArtifacts { artifacts: self.state.expired_artifacts(self.state.now) });
        let state = self.state.clone();
        let Some(run) = self.pick_finished_run() else { return };
        match (self.draw(4), self.pick(state.uploads(run))) {
            (0 | 1, Some(((_, name), _))) => self.must(DeleteRunArtifact { run, name: Arc::clone(name) }),
            (0 | 2, _) => _ = self.apply(Some(User::Admin), DeleteLogs { run, job: None }),
            _ => {
                self.must(ExpireLogs { runs: vec![run] });
                let outputs =
                    Vec::from_iter(self.archive.keys().take(1).map(|segment| (*segment, OutputKind::Logs)));
                self.must(ExpireHistory { segments: Vec::new(), outputs });
            }
        }
    }

    fn tend_caches(&mut self) {
        let state = self.state.clone();
        let Some((id, cache)) = self.pick(state.caches.iter()) else { return };
        let scope = cache.scope.clone();
        match self.draw(3) {
            0 => self.must(UseCache { repo: REPO, scope, key: cache.key.clone(), version: cache.version }),
            1 => self.must(RemoveCaches { repo: REPO, scope, key_prefix: cache.key.clone() }),
            _ => self.must(RelieveDisk { node: NODE, step: ReliefStep::EvictCaches(vec![id.clone()]) }),
        }
    }

    fn lose_copies(&mut self) {
        let state = self.state.clone();
        let Some((&digest, _)) =
            self.pick(state.copies.iter().filter(|(digest, _)| **digest != RECORDS.digest))
        else {
            return;
        };
        self.must(AddCopies { copies: vec![(digest, CopyLocation::Bucket)] });
        for node in NODES {
            self.must(DropCopies { node, digests: vec![digest], keep: None });
        }
        if self.one_in(2) {
            self.must(DropObjects { digests: vec![digest] });
            self.must(ForgetLostOutput);
        }
    }

    fn new_segment(&self) -> NewSegment {
        let segment = StatementSegment { blob: self.new_blob(), statements: 1, signed_at: self.state.now };
        NewSegment { segment, node: NODE, places: Vec::new() }
    }

    /// Does the work that keeps finished runs from being archived.
    pub fn seal_and_sign(&mut self) {
        let state = self.state.clone();
        for (id, _) in state.open_logs.iter() {
            if let Some(attempt) = state.attempts.get(id).filter(|attempt| attempt.outcome.is_some()) {
                let node = if NODES.contains(&attempt.node) { attempt.node } else { NODE };
                self.must(SealLogs {
                    node,
                    logs: vec![(*id, Some(SealedLog { blob: self.new_blob(), frame_bytes: 1 }))],
                });
            }
        }
        if !state.unsigned.is_empty() {
            let attempts = state.unsigned.iter().map(|(id, _)| (*id, None)).collect();
            self.must(AddStatements { attempts, segment: Some(self.new_segment()) });
        }
    }

    fn merge_statements(&mut self) {
        self.seal_and_sign();
        let old =
            Vec::from_iter(self.state.statement_segments.iter().map(|(id, segment)| (*id, segment.blob)));
        if !old.is_empty() {
            self.must(ReplaceSegments { old, merged: Some(self.new_segment()) });
            let scopes = self.state.deleted_statements.iter().map(|(scope, _)| scope.clone()).collect();
            self.must(StatementsErased { scopes });
        }
    }

    fn back_up(&mut self) {
        self.must(RecordBackup { node: NODE, index: Some(self.last_index()).into() });
        let folder = Arc::new(BackupFolder { path: "backups".to_owned(), files: Vec::new(), failure: None });
        self.must(ReportBackups { node: NODE, is_bucket: false, folder });
    }

    fn archive_audit(&mut self) {
        if let Some((&first, _)) = self.state.audit.first() {
            let (&last, _) = self.state.audit.iter().next_back().unwrap();
            self.must(ArchiveAudit { node: NODE, first, last, blob: self.new_blob(), places: Vec::new() });
        }
    }

    fn store_runner_image(&mut self) {
        let image = ImageKey { name: "linux".into(), arch: "x64".into(), pool: None };
        let replaces =
            self.state.runner_images.get(&image).and_then(|known| Some(known.built.as_ref()?.blob.digest));
        let built = BuiltImage {
            tag: "runner".to_owned(),
            recipe: String::new(),
            version: String::new(),
            blob: self.new_blob(),
            built_at: self.state.now,
            missing: Vec::new(),
        };
        for report in [ImageReport::Building { step: String::new(), replaces }, ImageReport::Built(built)] {
            self.must(ReportImage { node: NODE, image: image.clone(), report });
        }
    }
}
