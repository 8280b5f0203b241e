//! Tests that the log's frames tell a torn write from damage.

use raft_store::internals::frame::{FrameScan, HEADER_BYTES, header_crc, highest_synced, put, scan};

fn push(bytes: &mut Vec<u8>, at: u64, synced: u64, body: &[u8]) {
    let before = bytes.len();
    let put = put(bytes, at, synced, |out| {
        out.extend_from_slice(body);
        Ok::<_, ()>(())
    });
    assert_eq!(put, Ok((bytes.len() - before) as u32));
}

fn frame(at: u64, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    push(&mut bytes, at, 77, body);
    bytes
}

#[test]
fn failed_encoding_appends_nothing() {
    let mut bytes = frame(0, b"before it");
    let before = bytes.clone();
    let put = put(&mut bytes, before.len() as u64, 0, |out| {
        out.push(1);
        Err("half-way")
    });
    assert_eq!((put, bytes), (Err("half-way"), before));
}

#[test]
fn frame_is_valid_only_in_its_own_place() {
    let bytes = frame(1000, b"body");
    assert_eq!(scan(&bytes, 900, 100), FrameScan::Frame { synced: 77, body: b"body" });
    assert_eq!(scan(&bytes, 900, 101), FrameScan::Damaged);
}

#[test]
fn a_frame_of_a_later_version_is_no_damage() {
    let mut bytes = frame(100, &[7; 3000]);
    bytes[3] = b'2';
    let crc = header_crc(&bytes[..20], 100);
    bytes[20..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    assert_eq!(scan(&bytes, 0, 100), FrameScan::NewerFormat);
}

#[test]
fn every_flipped_bit_is_damage() {
    let good = frame(100, &[7; 3000]);
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(scan(&bad, 0, 100), FrameScan::Damaged, "bit {bit}");
    }
}

#[test]
fn every_sector_that_is_missing_and_every_cut_is_a_torn_write() {
    let good = frame(500, &[7; 3000]);
    let offset = 500_u64;
    for cut in 1..good.len() {
        assert_eq!(scan(&good[..cut], 0, offset), FrameScan::Torn, "cut at {cut}");
        // The same cut in a file that already has its full length.
        let mut short = good.clone();
        short[cut..].fill(0);
        assert_eq!(scan(&short, 0, offset), FrameScan::Torn, "zeros from {cut}");
    }
    for sector in 0..7 {
        let mut holed = good.clone();
        let from = (sector * 512_usize).saturating_sub(500).min(good.len());
        let to = ((sector + 1) * 512_usize).saturating_sub(500).min(good.len());
        holed[from..to].fill(0);
        if from < to {
            assert_ne!(scan(&holed, 0, offset), FrameScan::Damaged, "sector {sector}");
        }
    }
    assert_eq!(scan(&[], 0, 0), FrameScan::Nothing);
    assert_eq!(scan(&[0; 4096], 0, 0), FrameScan::Nothing);
}

#[test]
fn frames_behind_a_bad_place_are_found() {
    let mut bytes = vec![1, 2, 3, b'T', b'R', b'L', b'1', 0, 0];
    let at = bytes.len() as u64;
    push(&mut bytes, 10_000 + at, 9_000, b"behind it");
    assert_eq!(highest_synced(&bytes, 10_000, 0), 9_000);
    assert_eq!(highest_synced(&bytes, 10_001, 0), 0);
}
