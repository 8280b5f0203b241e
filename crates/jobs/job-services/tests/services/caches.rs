//! The cache service, and what all services share.

use domain::RepoId;
use serde_json::json;

use crate::client::{Answer, Client, LIMITS, REPO, cluster, fork, push};

const CACHES: &str = "/_apis/artifactcache/caches";

impl Client {
    async fn reserve(&self, key: &str, size: u64) -> Answer {
        self.post(CACHES, json!({ "key": key, "version": "v", "cacheSize": size })).await
    }

    async fn begin(&self, key: &str) -> String {
        format!("{CACHES}/{}", self.reserve(key, 0).await.json()["cacheId"])
    }

    async fn chunk(&self, upload: &str, range: &str, text: &str) -> Answer {
        self.send("PATCH", upload, &[("content-range", &format!("bytes {range}/*"))], text).await
    }

    pub async fn save(&self, key: &str) {
        let upload = self.begin(key).await;
        let stored = self.chunk(&upload, &format!("0-{}", key.len() - 1), key).await;
        assert_eq!(stored.headers["connection"], "close");
        stored.is(204, "");
        self.post(&upload, json!({ "size": key.len() })).await.is(204, "");
    }

    pub async fn look_up(&self, keys: &str) -> Answer {
        self.get(&format!("/_apis/artifactcache/cache?keys={keys}&version=v")).await
    }
}

#[tokio::test]
async fn chunks_in_any_order_and_across_a_restart_make_a_cache_that_another_node_serves() {
    let cluster = cluster();
    let mut job = Client::new(&cluster, 1, push("main"));
    let upload = job.begin("deps 1").await;
    tokio::join!(
        job.chunk(&upload, "10-11", "kl"),
        job.chunk(&upload, "2-9", "cdefghij"),
        job.chunk(&upload, "10-11", "kl")
    );
    job.restart(&cluster, |_| {});
    job.chunk(&upload, "0-1", "ab").await.is(204, "");
    job.look_up("deps").await.is(204, "");
    for _ in 0..2 {
        job.post(&upload, json!({ "size": 12 })).await.is(204, "");
    }
    assert_eq!(std::fs::read_dir(job.directory.join("uploads")).unwrap().count(), 0);
    job.reserve("deps 1", 1).await.is(409, "already exists");

    let other = Client::new(&cluster, 2, push("main"));
    other.get("/_apis/artifactcache/cache?keys=deps&version=other").await.is(204, "");
    let found = other.look_up("deps%202%2Cdeps").await;
    assert_eq!(found.text("cacheKey"), "deps 1");
    assert!(cluster.state().caches_of(REPO).all(|(_, entry)| entry.used_at > entry.created_at));
    let url = found.text("archiveLocation");
    assert_eq!(other.get(&url).await.body, "abcdefghijkl");
    for (range, status, text) in
        [("1-2", 206, "bc"), ("10-", 206, "kl"), ("-1", 206, "l"), ("11-99", 206, "l"), ("12-", 416, "")]
    {
        let part = other.send("GET", &url, &[("range", &format!("bytes={range}"))], "").await;
        assert_eq!((part.status, part.body), (status, text.into()), "{range}");
    }
}

#[tokio::test]
async fn caches_stay_within_their_scope_and_repository_and_forks_only_read() {
    let cluster = cluster();
    let [mut main, feature, fork] =
        [push("main"), push("feature"), fork()].map(|event| Client::new(&cluster, 1, event));
    feature.save("k-feature").await;
    main.save("k-main").await;
    let own = feature.look_up("k-").await;
    assert_eq!(own.text("cacheKey"), "k-feature");
    assert_eq!(fork.look_up("k-feature,k-").await.text("cacheKey"), "k-main");
    assert_eq!(main.get(&format!("{CACHES}?key=k")).await.json()["totalCount"], 1);
    main.get(&main.signed(&own.text("archiveLocation"))).await.is(404, "cannot find the cache");
    fork.reserve("k-fork", 1).await.is(403, "cache write denied:");
    assert_eq!(fork.env["ACTIONS_CACHE_MODE"], "read");
    main.move_to(&cluster, RepoId(2));
    main.look_up("k-").await.is(204, "");
}

#[tokio::test]
async fn secret_of_another_job_is_refused() {
    let cluster = cluster();
    let [mut job, other] = [1, 1].map(|node| Client::new(&cluster, node, push("main")));
    other.save("k").await;
    job.env = other.env.clone();
    let without_token = format!("{}_apis/artifactcache/caches?key=k", job.env["ACTIONS_CACHE_URL"]);
    for target in
        [CACHES, &without_token, &other.look_up("k").await.text("archiveLocation"), &job.object("a")]
    {
        job.get(target).await.is(401, "cannot authenticate");
    }
}

#[tokio::test]
async fn bad_uploads_are_refused_with_their_cause() {
    let cluster = cluster();
    let job = Client::new(&cluster, 1, push("main"));
    job.reserve("a,b", 1).await.is(400, "commas");
    job.reserve("k", LIMITS.cache_bytes + 1).await.is(400, "caches.cache_mib");
    job.post(CACHES, json!({ "key": "k" })).await.is(400, "missing field `version`");
    job.reserve(&"k".repeat(70_000), 1).await.is(413, "JSON");
    let upload = job.begin("k").await;
    job.chunk(&upload, "3-1", "a").await.is(400, "Content-Range");
    job.chunk(&upload, "0-5", "a").await.is(400, "the body has 1");
    job.chunk(&upload, "0-0", "ab").await.is(413, "Content-Range");
    job.chunk(&upload, "2000000-2000000", "a").await.is(413, "caches.cache_mib");
    job.chunk(&upload, "1-1", "b").await.is(204, "");
    job.post(&upload, json!({ "size": 2 })).await.is(400, "gap at byte 0");
    job.chunk(&upload, "0-0", "a").await.is(404, "unfinished upload");
    job.post(&job.begin("k").await, json!({ "size": 2 })).await.is(400, "0 were uploaded");
    for _ in 0..64 {
        job.begin("k").await;
    }
    job.reserve("k", 1).await.is(400, "64 unfinished uploads");
    assert!(cluster.state().caches.is_empty());
}

#[tokio::test]
async fn full_disk_refuses_every_kind_of_upload_at_its_start() {
    let cluster = cluster();
    cluster.start(1, |parts| parts.blobs = parts.blobs.clone().with_reserve(u64::MAX));
    let job = Client::new(&cluster, 1, push("main"));
    job.reserve("k", 1).await.is(400, "no room");
    job.call("CreateArtifact", json!({ "name": "a" })).await.is(507, "no room");
    job.put(&job.object("a"), vec![0; 1 << 20]).await.is(507, "no room");
}

#[tokio::test]
async fn version_2_has_the_same_caches_and_answers_a_miss_with_200() {
    let cluster = cluster();
    let job = Client::new(&cluster, 1, push("main"));
    let call = |name: &str| format!("/twirp/github.actions.results.api.v1.CacheService/{name}");
    let entry = || json!({ "key": "deps-1", "version": "v", "size_bytes": "3" });
    assert_eq!(job.post(&call("GetCacheEntryDownloadURL"), entry()).await.json()["ok"], false);
    let url = job.post(&call("CreateCacheEntry"), entry()).await.text("signed_upload_url");
    job.put(&url, "abc").await.is(201, "");
    for _ in 0..2 {
        assert_eq!(job.post(&call("FinalizeCacheEntryUpload"), entry()).await.json()["ok"], true);
    }
    job.post(&call("CreateCacheEntry"), entry()).await.is(409, "already_exists");
    let wanted = json!({ "key": "deps-2", "restoreKeys": ["deps-"], "version": "v" });
    let found = job.post(&call("GetCacheEntryDownloadURL"), wanted).await;
    assert_eq!(found.text("matched_key"), "deps-1");
    assert_eq!(job.get(&found.text("signed_download_url")).await.body, "abc");
    assert_eq!(job.look_up("deps").await.text("cacheKey"), "deps-1");
    let stranger = Client::new(&cluster, 2, fork());
    let refused = stranger.post(&call("CreateCacheEntry"), json!({ "key": "other", "version": "v" })).await;
    assert_eq!(refused.json()["ok"], false);
}
