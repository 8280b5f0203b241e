//! Stores the cluster's copies of actions and of Node.js, and reads them (docs/adr/0105).

use std::fmt;
use std::fs::File;
use std::io::{self, Read};

use domain::{DownloadKey, KeptDownload, Timestamp};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use git::{ActionCopies, KeptRef, ResolvedRef};
use replication::ClusterStorage;
use traced::blocking;

/// A copy that is in use is recorded again after this time, so that unused ones are the first to go.
const RENEWAL_MILLIS: u64 = 24 * 3600 * 1000;
/// An action's record also says when its server has confirmed it, which counts only for a day.
const ACTION_RENEWAL_MILLIS: u64 = 3600 * 1000;

#[derive(Clone)]
pub struct DownloadCopies(pub ClusterStorage);

impl fmt::Debug for DownloadCopies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DownloadCopies")
    }
}

impl DownloadCopies {
    fn view(&self) -> std::sync::Arc<cluster_state::JobView> {
        crate::node::replica::JobReplica::new(self.0.parts().replica.clone()).view()
    }

    fn record(&self, key: &DownloadKey) -> Option<KeptDownload> {
        self.view().kept_downloads().get(key).cloned()
    }

    fn needs(&self, key: &DownloadKey, commit: &str) -> bool {
        let is_action = matches!(key, DownloadKey::Action { .. });
        let renewal_millis = if is_action { ACTION_RENEWAL_MILLIS } else { RENEWAL_MILLIS };
        let is_fresh = |kept: KeptDownload| {
            kept.commit == commit && clock::now().millis_since(kept.confirmed_at) < renewal_millis
        };
        !self.record(key).is_some_and(is_fresh)
    }

    async fn store(
        &self,
        key: DownloadKey,
        of: &ResolvedRef,
        content: impl Read + Send + 'static,
    ) -> io::Result<()> {
        let blobs = self.0.parts().blobs.clone();
        let blob = blocking(move || blobs.put(content)).await?;
        let download = KeptDownload {
            blob,
            commit: of.commit.clone(),
            full_ref: of.git_ref.clone(),
            confirmed_at: Timestamp::default(),
        };
        self.0.add_download(key, download).await.map_err(io::Error::other)
    }

    /// Returns the keys under which this node may find a build of Node.js. The last is the one that it may write.
    fn node_keys(&self, name: &str) -> [DownloadKey; 2] {
        let own_pool = self.view().workers().get(&self.0.parts().node).map(|worker| worker.pool.clone());
        [None, own_pool].map(|pool| DownloadKey::NodeJs { name: name.to_owned(), pool })
    }

    /// Stores the program of a build of Node.js, unless the cluster has a recent copy.
    pub(crate) async fn keep_node(&self, name: &str, program: &std::path::Path) -> io::Result<()> {
        let [of_peers, own] = self.node_keys(name);
        if !self.needs(&of_peers, "") || !self.needs(&own, "") {
            return Ok(());
        }
        let compressed = zstd::stream::read::Encoder::new(File::open(program)?, 1)?;
        self.store(own, &ResolvedRef { git_ref: String::new(), commit: String::new() }, compressed).await
    }

    pub(crate) async fn open_node(&self, name: &str) -> io::Result<Option<impl Read + use<>>> {
        let Some(kept) = self.node_keys(name).iter().find_map(|key| self.record(key)) else {
            return Ok(None);
        };
        zstd::stream::read::Decoder::new(self.0.fetch_and_open(kept.blob).await?).map(Some)
    }
}

fn action_key(url: &str, git_ref: &str) -> DownloadKey {
    DownloadKey::Action { url: url.to_owned(), git_ref: git_ref.to_owned() }
}

impl ActionCopies for DownloadCopies {
    fn find(&self, url: &str, git_ref: &str) -> Option<KeptRef> {
        let KeptDownload { commit, full_ref, confirmed_at, .. } = self.record(&action_key(url, git_ref))?;
        Some(KeptRef { resolved: ResolvedRef { git_ref: full_ref, commit }, confirmed_at })
    }

    fn is_due(&self, url: &str, git_ref: &str, resolved: &ResolvedRef) -> bool {
        self.needs(&action_key(url, git_ref), &resolved.commit)
    }

    fn keep<'a>(
        &'a self,
        url: &'a str,
        git_ref: &'a str,
        resolved: &'a ResolvedRef,
        pack: File,
    ) -> BoxFuture<'a, io::Result<()>> {
        self.store(action_key(url, git_ref), resolved, pack).boxed()
    }

    fn open<'a>(&'a self, url: &'a str, commit: &'a str) -> BoxFuture<'a, io::Result<Option<File>>> {
        let has_commit = |(key, kept): &(&DownloadKey, &KeptDownload)| {
            kept.commit == commit && matches!(key, DownloadKey::Action { url: own, .. } if own == url)
        };
        let blob = self.view().kept_downloads().iter().find(has_commit).map(|(_, kept)| kept.blob);
        async move {
            match blob {
                Some(blob) => self.0.fetch_and_open(blob).await.map(Some),
                None => Ok(None),
            }
        }
        .boxed()
    }
}
