//! Merges small segments, so that a search reads few, and removes expired ones. Runs on the leader.

use std::io;
use std::ops::Range;
use std::time::Duration;

use domain::{StatementSegment, Timestamp};
use replication::ClusterStorage;
use state_machine::{NewSegment, ReplaceSegments};
use storage::blobs::Source as _;
use traced::blocking;

use crate::{erasure, segment};

/// A merge holds its segments and their result in memory.
const MAX_MERGED_BYTES: u64 = 32 << 20;
const MIN_MERGED: usize = 4;
/// Keeps a command small.
const MAX_REPLACED: usize = 256;
/// A segment expires as a whole, so it holds the statements of one such period only.
const PERIOD_MILLIS: u64 = 30 * 24 * 3600 * 1000;

/// Chooses neighbours to merge. While their period lasts, the oldest must not outweigh the others, so each statement
/// is rewritten a logarithmic number of times.
fn choose(segments: &[StatementSegment], now: Timestamp) -> Option<Range<usize>> {
    let period = |at: Timestamp| at.0 / PERIOD_MILLIS;
    segments.iter().enumerate().find_map(|(start, first)| {
        let mut bytes = 0;
        let mut count = 0;
        for next in segments[start..].iter().take(MAX_REPLACED) {
            if period(next.signed_at) != period(first.signed_at) || bytes + next.blob.size > MAX_MERGED_BYTES
            {
                break;
            }
            bytes += next.blob.size;
            count += 1;
        }
        let is_past = period(first.signed_at) < period(now);
        let is_due = if is_past { count > 1 } else { count >= MIN_MERGED && 2 * first.blob.size <= bytes };
        is_due.then_some(start..start + count)
    })
}

/// Writes a segment to this node, and copies it before anything relies on it.
pub(crate) async fn store(
    storage: &ClusterStorage,
    statements: u64,
    signed_at: Timestamp,
    encode: impl FnOnce() -> io::Result<Vec<u8>> + Send + 'static,
) -> io::Result<NewSegment> {
    let blobs = storage.parts().blobs.clone();
    let blob = blocking(move || blobs.put(encode()?.as_slice())).await?;
    let places = storage.copy_unlisted(blob).await?;
    Ok(NewSegment {
        segment: StatementSegment { blob, statements, signed_at },
        node: storage.parts().node,
        places,
    })
}

/// Erases deleted statements, and expires or merges some segments. Returns whether there may be more to do.
pub async fn step(storage: &ClusterStorage, now: Timestamp, retention: Option<Duration>) -> io::Result<bool> {
    let erased = erasure::erase_deleted(storage).await;
    erased.and(expire_or_merge(storage, now, retention).await)
}

/// Removes the segments older than `retention`, or else merges some. Returns whether there was anything to do.
async fn expire_or_merge(
    storage: &ClusterStorage,
    now: Timestamp,
    retention: Option<Duration>,
) -> io::Result<bool> {
    let state = storage.parts().replica.state();
    let table = state.statement_segments.clone();
    let segments = Vec::from_iter(table.iter().map(|(_, segment)| *segment));
    let is_expired = |one: &&StatementSegment| {
        retention
            .is_some_and(|keep| state.has_passed(one.signed_at.plus_millis(keep.as_millis() as u64 + 1), now))
    };
    let expired = segments.iter().take(MAX_REPLACED).take_while(is_expired).count();
    drop(state);
    let (range, merged) = if expired > 0 {
        (0..expired, None)
    } else {
        let Some((range, merged)) = merge(storage, &segments, now).await? else { return Ok(false) };
        (range, Some(merged))
    };
    let old = table.iter().take(range.end).skip(range.start).map(|(id, one)| (*id, one.blob)).collect();
    storage.propose_and_apply(ReplaceSegments { old, merged }.into()).await.map_err(io::Error::other)?;
    Ok(true)
}

/// Merges the first neighbours that are due and can be read. A lost segment must not hold up the later ones.
async fn merge(
    storage: &ClusterStorage,
    all: &[StatementSegment],
    now: Timestamp,
) -> io::Result<Option<(Range<usize>, NewSegment)>> {
    let mut skipped = 0;
    let mut result = Ok(None);
    'choose: while let Some(range) = choose(&all[skipped..], now) {
        let range = skipped + range.start..skipped + range.end;
        let mut contents = Vec::new();
        let mut statements = 0;
        let mut signed_at = Timestamp(0);
        for one in &all[range.clone()] {
            match storage.read_to_vec(one.blob, 0..one.blob.size).await {
                Ok(bytes) => contents.push(bytes),
                Err(error) => {
                    skipped = range.start + contents.len() + 1;
                    result = Err(error);
                    continue 'choose;
                }
            }
            statements += one.statements;
            signed_at = signed_at.max(one.signed_at);
        }
        return Ok(Some((
            range,
            store(storage, statements, signed_at, move || segment::merge(&contents)).await?,
        )));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_stay_few_and_are_rarely_rewritten() {
        let new = |size, signed_at| StatementSegment {
            blob: domain::Blob { digest: [0; 32], size },
            statements: 1,
            signed_at,
        };
        let mut all = Vec::new();
        let mut written = 0;
        let mut most = 0;
        for number in 0..30_000 {
            let now = Timestamp(number * PERIOD_MILLIS / 10_000);
            all.push(new(4000, now));
            while let Some(range) = choose(&all, now) {
                let old = &all[range.clone()];
                let last = all[range.end - 1].signed_at;
                assert_eq!(old[0].signed_at.0 / PERIOD_MILLIS, last.0 / PERIOD_MILLIS);
                let size = old.iter().map(|one| one.blob.size).sum();
                assert!(size <= MAX_MERGED_BYTES);
                written += size;
                all.splice(range, [new(size, last)]);
            }
            most = most.max(all.len());
        }
        assert!(most <= 25 && written < 10 * 30_000 * 4000, "{most} segments, {written} bytes");
    }
}
