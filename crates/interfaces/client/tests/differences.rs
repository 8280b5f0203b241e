//! Finding where two files differ, also inside archives.

use std::fs::File;
use std::io::{self, Write as _};

use client::internals::differences::{Search, Slice, find};

fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

fn lines(before: &[u8], after: &[u8]) -> Vec<String> {
    let found = find(file(before), file(after)).unwrap();
    found
        .iter()
        .map(|one| format!("{} {}: {} / {}", one.members.join(">"), one.place, one.before, one.after))
        .collect()
}

fn tar(time: u64, members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, bytes) in members {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mtime(time);
        tar.append_data(&mut header, name, *bytes).unwrap();
    }
    tar.into_inner().unwrap()
}

fn gzip(time: u32, level: u32, bytes: &[u8]) -> Vec<u8> {
    let mut gzip = flate2::GzBuilder::new().mtime(time).write(Vec::new(), flate2::Compression::new(level));
    gzip.write_all(bytes).unwrap();
    gzip.finish().unwrap()
}

fn zip(name: &str, bytes: &[u8]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
    zip.write_all(bytes).unwrap();
    zip.finish().unwrap().into_inner()
}

#[test]
fn text_differs_at_a_line_and_a_binary_at_bytes() {
    assert!(lines(b"same", b"same").is_empty());
    assert_eq!(
        lines(b"a\nbuilt 10:01\nb", b"a\nbuilt 10:02\nb"),
        [r#" line 2: "built 10:01" / "built 10:02""#]
    );
    assert_eq!(lines(b"", b"x"), [r#" line 1: "" / "x""#, " size: 0 bytes / 1 bytes"]);
    let binary = |id: u8, time: &str| [&[0, id][..], &vec![0; 300_000], time.as_bytes(), &[0]].concat();
    assert_eq!(
        lines(&binary(1, "at 7"), &binary(2, "at 8")),
        [" byte 1: 0x01 / 0x02", r#" byte 300005: "at 7" / "at 8""#]
    );
}

#[test]
fn difference_is_found_through_nested_archives() {
    let nested = |text: &str| {
        let packed = zstd::encode_all(text.as_bytes(), 1).unwrap();
        gzip(0, 6, &tar(0, &[("same", b"x"), ("app.jar", &zip("version.zst", &packed))]))
    };
    assert_eq!(lines(&nested("v1"), &nested("v2")), [r#"app.jar>version.zst line 1: "v1" / "v2""#]);
}

#[test]
fn metadata_order_and_packing_are_named() {
    let found = lines(&tar(0, &[("a", b""), ("b", b""), ("c", b"")]), &tar(60, &[("b", b""), ("a", b"")]));
    let time = "a time (also of 1 more): 1970-01-01T00:00:00Z / 1970-01-01T00:01:00Z";
    assert_eq!(found, ["c member: present / absent", time, " order of members: a before b / b before a"]);
    assert!(lines(&gzip(1, 6, b"x"), &gzip(2, 6, b"x"))[0].contains("time in the gzip header"));
    assert!(lines(&gzip(1, 0, &[7; 99]), &gzip(1, 9, &[7; 99]))[0].contains("packed differently"));
}

#[test]
fn damaged_and_huge_archives_are_compared_as_bytes() {
    assert!(lines(&zip("a", b"1")[..40], &zip("a", b"2"))[0].contains("cannot unpack"));
    let [a, b] = [0, 1].map(|byte| Slice::whole(file(&gzip(0, 6, &[byte; 9000]))).unwrap());
    let mut search = Search { found: Vec::new(), members: Vec::new(), budget: 8000 };
    search.compare([&a, &b]).unwrap();
    assert!(search.found[0].place.contains("too large"), "{:?}", search.found);
}
