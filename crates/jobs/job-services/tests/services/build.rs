//! The build cache.

use domain::{CacheEntry, RepoId, limits};
use sha2::{Digest, Sha256};
use state_machine::Command;

use crate::client::{Client, LIMITS, REPO, cluster, fork, push};
use crate::support::Cluster;

impl Client {
    pub fn object(&self, name: &str) -> String {
        format!("{}/{name}", self.env["TROUPE_BUILD_CACHE_URL"])
    }
}

async fn build(cluster: &Cluster, branch: &str, objects: &[(&str, &str)]) {
    let job = Client::new(cluster, 1, push(branch));
    for (name, content) in objects {
        job.put(&job.object(name), content).await.is(201, "");
        assert_eq!(job.get(&job.object(name)).await.body, *content);
    }
    assert_eq!(job.finish(cluster).await, None);
}

/// Oldest first.
fn segments(cluster: &Cluster) -> Vec<CacheEntry> {
    let mut all: Vec<_> = cluster.state().caches_of(REPO).map(|(_, entry)| entry.clone()).collect();
    all.retain(|entry| entry.version == CacheEntry::SEGMENT);
    all.sort_by_key(|entry| entry.created_at);
    all
}

#[tokio::test]
async fn nearest_scope_and_last_upload_win_and_forks_only_read() {
    let cluster = cluster();
    build(&cluster, "feature", &[("ac/1", "feature")]).await;
    build(&cluster, "main", &[("ac/1", "old"), ("cas/empty", "")]).await;
    build(&cluster, "main", &[("ac/1", "newer"), ("ac/1", "newest")]).await;
    assert_eq!(segments(&cluster).len(), 3);
    let [feature, fork] = [push("feature"), fork()].map(|event| Client::new(&cluster, 2, event));
    assert_eq!(feature.get(&feature.object("ac/1")).await.body, "feature");
    fork.put(&fork.object("ac/1"), "fork").await.is(403, "only read");
    assert_eq!(fork.get(&fork.object("/ac/1")).await.body, "newest");
    assert_eq!(fork.send("GET", &fork.object("ac/1"), &[("range", "bytes=3-")], "").await.body, "est");
    assert_eq!(fork.send("HEAD", &fork.object("ac/1"), &[], "").await.headers["content-length"], "6");
    for (method, name, status, part) in [
        ("GET", "cas/empty", 200, ""),
        ("GET", "ac/2", 404, ""),
        ("PROPFIND", "ac/2", 404, ""),
        ("PROPFIND", "ac/1", 207, "length>6<"),
        ("PROPFIND", "x/y/", 207, "collection"),
        ("DELETE", "ac/1", 405, ""),
    ] {
        fork.send(method, &fork.object(name), &[], "").await.is(status, part);
    }
    assert_eq!(fork.finish(&cluster).await, None);
    let used: Vec<_> = segments(&cluster).iter().map(|entry| entry.used_at > entry.created_at).collect();
    assert_eq!(used, [false, true, true]);
}

#[tokio::test]
async fn full_segments_are_stored_while_the_job_runs() {
    let cluster = cluster();
    let job = Client::new(&cluster, 1, push("main"));
    let content = |n: u8| vec![n; 70_000];
    let put = async |n: u8| job.put(&job.object(&n.to_string()), content(n)).await.is(201, "");
    futures::future::join_all((0..9).map(put)).await;
    job.put(&job.object("huge"), vec![0; LIMITS.cache_bytes as usize + 1]).await.is(413, "caches.cache_mib");
    cluster.until("four segments are stored", |state| state.caches_of(REPO).count() == 4).await;
    for job in [job, Client::new(&cluster, 2, push("main"))] {
        for n in 0..9 {
            assert!(job.get(&job.object(&n.to_string())).await.body == content(n), "{n}");
        }
        assert_eq!(job.finish(&cluster).await, None);
    }
    assert_eq!(segments(&cluster).len(), 5);
}

#[tokio::test]
async fn large_object_gets_a_segment_of_its_own_and_the_last_upload_wins() {
    let cluster = cluster();
    let large = "x".repeat(200_000);
    build(&cluster, "main", &[("a", "small"), ("a", &large), ("b", &large), ("b", "small")]).await;

    assert_eq!(segments(&cluster).len(), 4);
    let job = Client::new(&cluster, 2, push("main"));
    assert!(job.get(&job.object("a")).await.body == large);
    assert_eq!(job.get(&job.object("b")).await.body, "small");
}

#[tokio::test]
async fn segment_keeps_its_stored_form_and_a_known_object_is_not_stored_again() {
    let cluster = cluster();
    for _ in 0..2 {
        build(&cluster, "main", &[("a/b", "xyz")]).await;
    }
    let numbers = [0, 3, 1].map(u64::to_le_bytes).concat();
    let form = [b"xyz", &Sha256::digest("a/b")[..16], &Sha256::digest("xyz")[..16], &numbers].concat();
    let read = |entry: &CacheEntry| std::fs::read(cluster.node(1).parts().blobs.path(&entry.digest)).unwrap();
    assert_eq!(segments(&cluster).iter().map(read).collect::<Vec<_>>(), [form]);
}

#[tokio::test]
async fn damaged_segment_is_a_miss_and_its_objects_can_be_stored_again() {
    let cluster = cluster();
    build(&cluster, "main", &[("a", "content")]).await;
    let [early, late] = [1, 2].map(|node| Client::new(&cluster, node, push("main")));
    early.get(&early.object("a")).await.is(200, "content");
    std::fs::write(cluster.node(1).parts().blobs.path(&segments(&cluster)[0].digest), "damage").unwrap();
    for job in [early, late] {
        job.get(&job.object("a")).await.is(404, "");
        job.put(&job.object("a"), "content").await.is(201, "");
        job.get(&job.object("a")).await.is(200, "content");
    }
}

#[tokio::test]
async fn segment_that_cannot_be_stored_gives_a_warning() {
    let cluster = cluster();
    let mut job = Client::new(&cluster, 1, push("main"));
    job.move_to(&cluster, RepoId(2));
    job.put(&job.object("a"), "a").await.is(201, "");
    assert!(job.finish(&cluster).await.unwrap().contains("repository"));
}

#[tokio::test]
async fn small_segments_are_merged_and_evict_only_each_other() {
    let cluster = cluster();
    let names = (0..16).map(|n| n.to_string()).collect::<Vec<_>>();
    let job = Client::new(&cluster, 2, push("main"));
    job.save("oldest").await;
    let objects: Vec<_> = names.iter().map(|name| (name.as_str(), name.as_str())).collect();
    for object in &objects {
        build(&cluster, "main", &[*object]).await;
    }
    build(&cluster, "main", &objects).await;
    let merged = segments(&cluster).remove(16);
    for n in 1..limits::MAX_SEGMENTS {
        let entry = CacheEntry { scope: format!("refs/heads/{n}"), ..merged.clone() };
        cluster.apply(Command::from(state_machine::PutCache {
            repo: REPO,
            entry,
            max_bytes: LIMITS.caches_quota,
        }));
    }
    assert_eq!(segments(&cluster)[0], merged);
    for name in &names {
        assert_eq!(job.get(&job.object(name)).await.body, *name);
    }
    job.look_up("oldest").await.is(200, "oldest");
}

#[tokio::test]
async fn merging_neither_hides_newer_objects_nor_brings_back_removed_ones() {
    for is_removed in [false, true] {
        let cluster = cluster();
        let names = (0..16).map(|n| n.to_string());
        for name in names.clone() {
            build(&cluster, "main", &[(&name, "old")]).await;
        }
        let [job, later] = [2, 2].map(|node| Client::new(&cluster, node, push("main")));
        for name in names {
            job.get(&job.object(&name)).await.is(200, "old");
        }
        let (status, content) = if is_removed {
            cluster.apply(Command::from(state_machine::RemoveCaches {
                repo: REPO,
                scope: String::new(),
                key_prefix: String::new(),
            }));
            (404, "")
        } else {
            build(&cluster, "main", &[("0", "new")]).await;
            (200, "new")
        };
        assert_eq!(job.finish(&cluster).await, None);
        later.get(&later.object("0")).await.is(status, content);
    }
}
