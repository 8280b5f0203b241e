//! Tests the stored form of artifacts, and zips in both directions.

use std::io::{Cursor, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use domain::{Artifact, Blob, Pack};
use futures::{StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use storage::artifacts::{Contents, Error, Limits, Reader, pack_zip, stream_zip};
use storage::blobs::{Blobs, ByteStream};
use zip::write::SimpleFileOptions;

const MIB: u64 = 1 << 20;
const LIMITS: Limits = Limits { files: 10_000, bytes: 10 * MIB };

/// Path, mode and bytes.
type Item = (String, u32, Vec<u8>);

fn item(path: &str, bytes: impl AsRef<[u8]>) -> Item {
    (path.to_owned(), 0o644, bytes.as_ref().to_vec())
}

/// Has the sizes after each file, like the zips of GitHub's toolkit.
fn zip(files: &[Item]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new_stream(Vec::new());
    zip.add_directory("empty", SimpleFileOptions::default()).unwrap();
    for (path, mode, bytes) in files {
        let options = SimpleFileOptions::default().unix_permissions(*mode);
        let stored = options.compression_method(zip::CompressionMethod::Stored);
        zip.start_file(path, if path.ends_with(".sh") { options } else { stored }).unwrap();
        zip.write_all(bytes).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

async fn unzip(zip: ByteStream) -> Vec<Item> {
    let mut zip = zip::ZipArchive::new(Cursor::new(all(zip).await)).unwrap();
    zip.validate_header_consistency().unwrap();
    let files = (0..zip.len()).map(|at| {
        let mut file = zip.by_index(at).unwrap();
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        (file.name().unwrap().into_owned(), file.unix_mode().unwrap() & 0o7777, bytes)
    });
    files.collect()
}

async fn all(bytes: ByteStream) -> Vec<u8> {
    bytes.try_collect::<Vec<_>>().await.unwrap().concat()
}

fn store() -> (tempfile::TempDir, Arc<Blobs>) {
    let dir = tempfile::tempdir().unwrap();
    let blobs = Arc::new(Blobs::new(dir.path().to_owned()));
    (dir, blobs)
}

fn pack(zip: &[u8], limits: Limits, blobs: &Blobs) -> Result<Pack, Error> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(zip).unwrap();
    pack_zip(file, limits, blobs, Box::new(|_| Ok(())))
}

#[tokio::test]
async fn zip_keeps_paths_modes_and_bytes() {
    let (_dir, blobs) = store();
    let script = ("bin/ü 漢.sh".to_owned(), 0o750, b"echo hi\n".repeat(20_000));
    let mixed = vec![item("z", ""), script, item("bin.zip", zip(&[item("inner", "1")])), item("a", "")];
    for mut files in [mixed, vec![item("nothing", "")], Vec::new()] {
        let pack = pack(&zip(&files), LIMITS, &blobs).unwrap();
        files.sort();
        assert!(unzip(stream_zip(blobs.clone(), pack)).await == files);
    }
}

#[tokio::test]
async fn loose_files_make_a_zip_too() {
    let (_dir, blobs) = store();
    let files = [item("b", "first"), item("a", ""), item("c/d", "last")];
    let loose = files.iter().map(|(path, _, bytes)| {
        let Blob { size, digest } = blobs.put(&bytes[..]).unwrap();
        Artifact { name: String::new(), path: path.clone(), size, digest }
    });
    let reader = Reader::open(blobs.clone(), Contents::Loose(loose.collect())).await.unwrap();
    assert_eq!(reader.find("c/d").await.unwrap().unwrap().size, 4);
    assert_eq!(unzip(reader.zip().await.unwrap()).await, files);
}

#[tokio::test]
async fn ranges_cross_compressed_and_raw_blocks() {
    let (_dir, blobs) = store();
    let noise: Vec<u8> = (0..2 * MIB / 32).flat_map(|n| Sha256::digest(n.to_le_bytes())).collect();
    let bytes = [&noise[3..], &b"text 123".repeat(200_000)].concat();
    let files = [item("a", &noise[..3]), item("b", &bytes), item("c", "after")];
    let pack = pack(&zip(&files), LIMITS, &blobs).unwrap();
    let mut stored = std::fs::read(blobs.path(&pack.data.digest)).unwrap();
    assert!(stored.starts_with(&noise) && stored.len() < noise.len() + 1000, "{}", stored.len());
    let reader = Reader::open(blobs.clone(), Contents::Packed(pack)).await.unwrap();
    let file = reader.find("b").await.unwrap().unwrap();
    assert_eq!(file.digest[..], Sha256::digest(&bytes)[..]);
    let edges = [0, 1, MIB - 3, 2 * MIB - 4, 2 * MIB, 3 * MIB - 3, file.size, u64::MAX];
    for (at, start) in edges.into_iter().enumerate() {
        for end in edges.into_iter().skip(at) {
            let read = all(reader.read(&file, start..end).await.unwrap()).await;
            assert!(
                read == bytes[start.min(file.size) as usize..end.min(file.size) as usize],
                "{start}..{end}"
            );
        }
    }
    stored[MIB as usize] ^= 1;
    std::fs::write(blobs.path(&pack.data.digest), stored).unwrap();
    assert!(stream_zip(blobs, pack).try_collect::<Vec<_>>().await.is_err(), "damage ends the stream");
}

#[tokio::test]
async fn many_files_take_two_blobs_and_are_found_on_any_page() {
    let (_dir, blobs) = store();
    let files: Vec<_> = (0..8001).map(|n| item(&format!("f{n:04}"), n.to_string())).collect();
    let pack = pack(&zip(&files), LIMITS, &blobs).unwrap();
    assert_eq!((pack.files, blobs.older_than(Duration::ZERO).unwrap().len()), (8001, 2));
    let reader = Reader::open(blobs, Contents::Packed(pack)).await.unwrap();
    for n in [0, 999, 1000, 7999, 8000] {
        let file = reader.find(&files[n].0).await.unwrap().unwrap();
        assert_eq!(all(reader.read(&file, 0..9).await.unwrap()).await, files[n].2);
        assert_eq!(reader.files(&file.path).count().await, 8001 - n);
    }
    for absent in ["", "a", "f0999x", "g"] {
        assert_eq!(reader.find(absent).await.unwrap(), None);
    }
}

#[test]
fn bad_zips_are_refused_and_leave_nothing() {
    let (dir, blobs) = store();
    let changed = |files: &[Item], from: u8, to: u8| -> Vec<u8> {
        let mut zip = zip(files);
        while let Some(at) = zip.windows(4).position(|bytes| bytes == [from; 4]) {
            zip[at..at + 4].fill(to);
        }
        zip
    };
    for (zip, words) in [
        (b"no zip".to_vec(), "cannot read the zip"),
        (changed(&[item("a", "xxxx")], b'x', b'y'), "cannot read the zip: a: "),
        (changed(&[item("xxxx", "1"), item("yyyy", "2")], b'x', b'y'), "two different files"),
        (zip(&[item("../a", "")]), ". or .."),
        (zip(&[item("a\nb", "")]), "control"),
        (zip(&[item("a", ""), item("a/b", "")]), "a file and a directory"),
        (zip(&[item("a", ""), item("b", ""), item("c", "")]), "over the limit of 2"),
        (zip(&[item("a.sh", [0; 101])]), "over the limit of 100"),
    ] {
        let error = pack(&zip, Limits { files: 2, bytes: 100 }, &blobs).unwrap_err().to_string();
        assert!(error.contains(words), "{words}: {error}");
    }
    let full = Blobs::clone(&blobs).with_reserve(u64::MAX);
    assert!(pack(&zip(&[]), LIMITS, &full).unwrap_err().to_string().contains("no room"));
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}
