//! One job's in-memory index of the build cache: where each object is, and which segments had hits.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::sync::Arc;

use domain::{Blob, CacheEntry};

use super::segment::{Hash, Object};

/// An index into the catalog's `segments`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentId(usize);

#[derive(Clone)]
pub(super) enum Content {
    Draft(Arc<File>),
    Stored(Blob),
}

pub(super) struct Hit {
    pub(super) segment: SegmentId,
    pub(super) content: Content,
    pub(super) object: Object,
}

#[derive(Default)]
pub(super) struct Catalog {
    objects: HashMap<Hash, (SegmentId, Object)>,
    /// Where each segment's bytes are. None marks an unreadable segment, whose objects count as misses.
    segments: Vec<Option<Content>>,
    /// The segments that earlier jobs stored.
    earlier: Vec<(SegmentId, CacheEntry)>,
    used: BTreeSet<SegmentId>,
}

impl Catalog {
    pub(super) fn count(&self) -> usize {
        self.objects.len()
    }

    pub(super) fn add_segment(&mut self, content: Content) -> SegmentId {
        self.segments.push(Some(content));
        SegmentId(self.segments.len() - 1)
    }

    pub(super) fn set_content(&mut self, segment: SegmentId, content: Option<Content>) {
        self.segments[segment.0] = content;
    }

    /// Adds a segment that an earlier job stored. Keys that are already in the catalog keep their object.
    pub(super) fn add_earlier(&mut self, entry: CacheEntry, records: Vec<(Hash, Object)>) {
        let segment = self.add_segment(Content::Stored(entry.blob()));
        self.earlier.push((segment, entry));
        for (key, object) in records {
            self.objects.entry(key).or_insert((segment, object));
        }
    }

    pub(super) fn insert(&mut self, key: Hash, segment: SegmentId, object: Object) {
        self.objects.insert(key, (segment, object));
    }

    /// Looks up an object that satisfies `matches`, and marks its segment as used.
    pub(super) fn find(&mut self, key: Hash, matches: impl Fn(&Object) -> bool) -> Option<Hit> {
        let (segment, object) = *self.objects.get(&key).filter(|(_, object)| matches(object))?;
        let content = self.segments[segment.0].clone()?;
        self.used.insert(segment);
        Some(Hit { segment, content, object })
    }

    pub(super) fn is_earlier(&self, segment: SegmentId) -> bool {
        // They are added before any other.
        segment.0 < self.earlier.len()
    }

    /// Returns the earlier jobs' segments that had a hit and are still readable.
    pub(super) fn used(&self) -> Vec<(SegmentId, CacheEntry)> {
        let is_used = |segment: &SegmentId| self.used.contains(segment) && self.segments[segment.0].is_some();
        self.earlier.iter().filter(|(segment, _)| is_used(segment)).cloned().collect()
    }

    /// Returns a segment's objects, except those superseded by another object with the same key.
    pub(super) fn segment_objects(&self, segment: SegmentId) -> Vec<(Hash, Object)> {
        self.objects
            .iter()
            .filter(|(_, (of, _))| *of == segment)
            .map(|(key, (_, object))| (*key, *object))
            .collect()
    }
}
