//! Says where two files differ, also inside archives. Jobs choose these bytes, so this runs in the command line and
//! never on a node. Blocking.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;

use serde::Serialize;

use super::members::{Format, Member, Slice};

const MAX_DEPTH: usize = 6;
const MAX_UNPACKED_BYTES: u64 = 4 << 30;
pub const MAX_DIFFERENCES: usize = 30;
/// A linker's build id usually differs before its cause does, so one place is not enough.
const PLACES_PER_FILE: usize = 4;
/// How much text is shown around a place. Differing bytes that are closer than this are one place.
const CONTEXT_BYTES: u64 = 24;
const BLOCK_BYTES: u64 = 256 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The members of archives that lead to it, outermost first.
    pub members: Vec<String>,
    /// Such as `line 3`, `byte 1024` or `time`.
    pub place: String,
    pub before: String,
    pub after: String,
}

/// Returns at most [`MAX_DIFFERENCES`], and none for equal files.
pub fn find(before: File, after: File) -> io::Result<Vec<Difference>> {
    let mut search = Search { found: Vec::new(), members: Vec::new(), budget: MAX_UNPACKED_BYTES };
    search.compare([&Slice::whole(before)?, &Slice::whole(after)?])?;
    Ok(search.found)
}

pub struct Search {
    pub found: Vec<Difference>,
    pub members: Vec<String>,
    pub budget: u64,
}

impl Search {
    fn add(&mut self, member: &str, place: impl Into<String>, [before, after]: [String; 2]) {
        if self.found.len() < MAX_DIFFERENCES {
            let members = self.members.iter().map(String::as_str).chain([member]);
            let members = members.filter(|name| !name.is_empty()).map(str::to_owned).collect();
            self.found.push(Difference { members, place: place.into(), before, after });
        }
    }

    pub fn compare(&mut self, files @ [a, b]: [&Slice; 2]) -> io::Result<()> {
        let places = if self.found.len() < MAX_DIFFERENCES { differing_ranges(a, b)? } else { Vec::new() };
        if places.is_empty() {
            return Ok(());
        }
        let known = self.found.len();
        let mut remark = String::new();
        if let Some(format) = Format::detect(a)?.filter(|_| self.members.len() < MAX_DEPTH)
            && Format::detect(b)? == Some(format)
        {
            remark = match files.map(|file| format.unpack(file, &mut self.budget)) {
                [Ok(before), Ok(after)] => self
                    .compare_members(&before, &after)
                    .map(|()| " (same contents, packed differently)".to_owned())?,
                [Err(error), _] | [_, Err(error)] => format!(" (cannot unpack it: {error})"),
            };
        }
        if self.found.len() > known {
            return Ok(());
        }
        for range in places {
            let place = locate(a, range.start)? + &std::mem::take(&mut remark);
            self.add("", place, [excerpt(a, &range)?, excerpt(b, &range)?]);
        }
        if a.size != b.size {
            self.add("", "size", files.map(|file| format!("{} bytes", file.size)));
        }
        Ok(())
    }

    fn compare_members(&mut self, before: &[Member], after: &[Member]) -> io::Result<()> {
        let mut pairs = BTreeMap::<&str, [Option<&Member>; 2]>::new();
        for (side, members) in [before, after].into_iter().enumerate() {
            members.iter().for_each(|one| pairs.entry(&one.name).or_default()[side] = Some(one));
        }
        // Usually all members have another time, so each kind of metadata is reported once.
        let mut metadata = BTreeMap::new();
        for (name, pair) in &pairs {
            let [Some(a), Some(b)] = pair else {
                self.add(name, "member", pair.map(|one| one.map_or("absent", |_| "present").to_owned()));
                continue;
            };
            self.members.push((*name).to_owned());
            self.compare([&a.contents, &b.contents])?;
            self.members.pop();
            for ((what, a), (_, b)) in a.metadata.iter().zip(&b.metadata).filter(|(a, b)| a != b) {
                metadata.entry(*what).and_modify(|(_, _, more)| *more += 1).or_insert((*name, [a, b], 0));
            }
        }
        for (what, (name, values, more)) in metadata {
            self.add(
                name,
                if more == 0 { what.to_owned() } else { format!("{what} (also of {more} more)") },
                values.map(String::clone),
            );
        }
        let [a, b] = [before, after].map(|all| {
            all.iter().map(|one| &one.name).filter(|name| pairs[name.as_str()].iter().all(Option::is_some))
        });
        if let Some((a, b)) = a.zip(b).find(|(a, b)| a != b) {
            self.add("", "order of members", [format!("{a} before {b}"), format!("{b} before {a}")]);
        }
        Ok(())
    }
}

/// Returns the first places where the bytes differ. If the sizes differ, everything after the first has moved.
fn differing_ranges(a: &Slice, b: &Slice) -> io::Result<Vec<Range<u64>>> {
    let mut found = Vec::<Range<u64>>::new();
    let limit = if a.size == b.size { PLACES_PER_FILE } else { 1 };
    for start in (0..a.size.max(b.size)).step_by(BLOCK_BYTES as usize) {
        let a = a.bytes(start, BLOCK_BYTES)?;
        let b = b.bytes(start, BLOCK_BYTES)?;
        if a == b {
            continue;
        }
        for at in (0..a.len().max(b.len())).filter(|at| a.get(*at) != b.get(*at)).map(|at| start + at as u64)
        {
            let is_full = found.len() == limit;
            match found.last_mut() {
                Some(last) if at < last.end + CONTEXT_BYTES => last.end = at + 1,
                _ if is_full => return Ok(found),
                _ => found.push(at..at + 1),
            }
        }
    }
    Ok(found)
}

/// Names a position by its line, or by its offset in a file that has a NUL up to there.
fn locate(file: &Slice, position: u64) -> io::Result<String> {
    let mut line = 1;
    for start in (0..=position).step_by(BLOCK_BYTES as usize) {
        let block = file.bytes(start, BLOCK_BYTES)?;
        if block.contains(&0) {
            return Ok(format!("byte {position}"));
        }
        line += block.iter().take((position - start) as usize).filter(|byte| **byte == b'\n').count();
    }
    Ok(format!("line {line}"))
}

/// Shows the start of a range with the text around it, or in hexadecimal if it is no text.
fn excerpt(file: &Slice, range: &Range<u64>) -> io::Result<String> {
    let from = range.start.saturating_sub(CONTEXT_BYTES);
    let length = (range.end - range.start).min(2 * CONTEXT_BYTES);
    let before = file.bytes(from, range.start - from)?;
    let middle = file.bytes(range.start, length)?;
    let after = file.bytes(range.start + length, CONTEXT_BYTES)?;
    let before = before.rsplit(u8::is_ascii_control).next().unwrap_or_default();
    let after = after.split(u8::is_ascii_control).next().unwrap_or_default();
    let text = String::from_utf8_lossy(&[before, &middle, after].concat()).into_owned();
    let odd = text
        .chars()
        .filter(|c| *c == char::REPLACEMENT_CHARACTER || c.is_control() && !c.is_whitespace())
        .count();
    Ok(if odd * 8 <= text.chars().count() {
        format!("{text:?}")
    } else {
        format!("0x{:.32}", hex::encode(middle))
    })
}
