//! Uses every method of a bucket with a server of each provider, and with settings as people mistype them.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fixtures::BucketServer;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use replication::buckets::{Bucket, InvalidBucket};

/// Two whole parts and a short one.
const LARGE: usize = (10 << 20) + 1234;

/// Its period is a prime, so parts in the wrong order give other bytes.
fn content(size: usize) -> Bytes {
    Bytes::from(Vec::from_iter(0..251u8).repeat(size / 251 + 1)).slice(..size)
}

fn pieces(bytes: &Bytes) -> BoxStream<'static, io::Result<Bytes>> {
    stream::iter(bytes.chunks(300_000).map(|piece| Ok(bytes.slice_ref(piece))).collect::<Vec<_>>()).boxed()
}

fn connect(server: &BucketServer) -> Bucket {
    Bucket::connect(&server.url, &server.options).unwrap()
}

fn connect_with(server: &BucketServer, key: &str, value: &str) -> Result<Bucket, InvalidBucket> {
    let mut options = server.options.clone();
    options.insert(key.to_owned(), value.to_owned());
    Bucket::connect(&server.url, &options)
}

async fn read(bucket: &Bucket, name: &str, range: Range<usize>) -> io::Result<Vec<u8>> {
    let pieces = bucket.get_range(name, range.start as u64..range.end as u64).await?;
    Ok(pieces.try_collect::<Vec<_>>().await?.concat())
}

async fn check_methods(server: &BucketServer) {
    // Servers round their times to seconds.
    let bucket = connect(server);
    let began = SystemTime::now() - Duration::from_secs(1);
    for text in ["first", "second"] {
        bucket.put("blobs-beside", text.into()).await.unwrap();
        assert_eq!(bucket.get("blobs-beside").await.unwrap(), text);
    }
    let objects = [("blobs/empty", 0), ("blobs/large", LARGE), ("blobs/small.sums", 400_000)];
    for (name, size) in objects {
        let bytes = content(size);
        let broken = pieces(&bytes).chain(stream::iter([Err(io::Error::other("broken"))])).boxed();
        assert_eq!(bucket.put_stream(name, size as u64, broken).await.unwrap_err().to_string(), "broken");
        assert_eq!(bucket.head(name).await.unwrap_err().kind(), ErrorKind::NotFound);
        bucket.put_stream(name, size as u64, pieces(&bytes)).await.unwrap();
        assert!(bucket.get(name).await.unwrap() == bytes, "{name}");
        let head = bucket.head(name).await.unwrap();
        assert_eq!((head.name.as_str(), head.size, head.written_at >= began), (name, size as u64, true));
    }
    for range in [0..LARGE, 0..1, (5 << 20) - 7..(5 << 20) + 7, LARGE - 1..LARGE] {
        let found = read(&bucket, "blobs/large", range.clone()).await.unwrap();
        assert!(found == content(LARGE)[range.clone()], "{range:?}");
    }
    assert_eq!(read(&bucket, "blobs-beside", 3..100).await.unwrap(), b"ond");
    let listed: Vec<_> = bucket.list("blobs").try_collect().await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|one| (one.name.as_str(), one.size as usize))), objects);
    assert!(listed.iter().all(|one| (began..SystemTime::now()).contains(&one.written_at)), "{listed:?}");
    let other_folder = Bucket::connect(&format!("{}-other/", server.url), &server.options).unwrap();
    assert_eq!(other_folder.list("blobs").count().await, 0);
    for (name, _) in objects.repeat(2) {
        bucket.delete(name).await.unwrap();
        assert_eq!(bucket.get(name).await.unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(read(&bucket, name, 0..1).await.unwrap_err().kind(), ErrorKind::NotFound);
    }
    assert_eq!(bucket.list("blobs").count().await, 0);
}

async fn assert_fails(bucket: Result<Bucket, InvalidBucket>, words: &str) {
    let error = match bucket {
        Ok(bucket) => bucket.put("name", "bytes".into()).await.unwrap_err().to_string(),
        Err(error) => error.to_string(),
    };
    assert!(error.contains(words), "expected {words:?} in: {error}");
}

async fn check_settings(server: BucketServer, no_bucket: &str) {
    let endpoint = &server.options["endpoint"];
    let pasted = connect_with(&server, "endpoint", &format!(" {endpoint}/\n")).unwrap();
    pasted.put("name", "bytes".into()).await.unwrap();
    assert_eq!(connect(&server).get("name").await.unwrap(), "bytes");
    assert_fails(connect_with(&server, "endpoint", &endpoint.replace("http://", "")), "expected an endpoint")
        .await;
    assert_fails(connect_with(&server, "regoin", "x"), "regoin").await;
    assert_fails(connect_with(&server, "timeout", "soon"), "soon").await;
    assert_fails(Bucket::connect(&server.url.replace("://", "://no-"), &server.options), no_bucket).await;
}

#[tokio::test]
async fn s3_stores_objects_and_names_wrong_settings() {
    let server = BucketServer::s3().unwrap();
    check_methods(&server).await;
    assert_fails(connect_with(&server, "session_token", "two\nlines"), "line break").await;
    check_settings(server, "NoSuchBucket").await;
}

#[tokio::test]
async fn azure_stores_objects_and_names_wrong_settings() {
    let server = BucketServer::azure().unwrap();
    check_methods(&server).await;
    assert_fails(connect_with(&server, "account_key", "d3Jvbmc="), "403").await;
    check_settings(server, "ContainerNotFound").await;
}

#[tokio::test]
async fn gcs_stores_objects_and_names_wrong_settings() {
    let server = BucketServer::gcs().unwrap();
    check_methods(&server).await;
    assert_fails(connect_with(&server, "bearer_token", "wrong"), "401").await;
    check_settings(server, "NoSuchBucket").await;
}

#[tokio::test]
async fn download_resumes_for_as_long_as_bytes_arrive() {
    let download = async |after| {
        let server = BucketServer::gcs_that_breaks_downloads(after).unwrap();
        let bucket = connect(&server);
        bucket.put("name", content(9000)).await.unwrap();
        read(&bucket, "name", 5..9000).await
    };
    assert_eq!(download(1000).await.unwrap(), content(9000)[5..]);
    let error = download(0).await.unwrap_err().to_string();
    assert!(error.contains("end of file"), "{error}");
}

#[test]
fn url_with_more_or_less_than_bucket_and_folder_is_refused() {
    let server = BucketServer::gcs().unwrap();
    for url in [
        "output",
        "gs://",
        "gs:/output",
        "gs://{name}",
        "gs://host:9000/output",
        "gs://key:secret@output",
        "gs://output?a=b",
        "file:///output",
    ] {
        assert!(matches!(Bucket::connect(url, &server.options), Err(InvalidBucket::Url)), "{url}");
    }
}
