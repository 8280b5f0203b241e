//! Tests the frames of a Raft link.

use std::io;

use raft_store::internals::wire::{Request, receive, receive_raw};

#[tokio::test]
async fn malformed_and_truncated_frames_are_errors() {
    let mut false_length: &[u8] = &u32::MAX.to_le_bytes();
    assert_eq!(receive_raw(&mut false_length).await.map_err(|e| e.kind()), Err(io::ErrorKind::InvalidData));
    let mut cut: &[u8] = &[9, 0, 0, 0, 1, 2];
    assert_eq!(receive_raw(&mut cut).await.map_err(|e| e.kind()), Err(io::ErrorKind::UnexpectedEof));
    let mut garbage: &[u8] = &[2, 0, 0, 0, 1, 250];
    assert_eq!(
        receive::<Request>(&mut garbage).await.err().map(|e| e.kind()),
        Some(io::ErrorKind::InvalidData)
    );
}
