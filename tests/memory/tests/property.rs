//! Runs families of inputs with seeded random sizes, and compares their peak memory with a bound.

use std::hash::{BuildHasher, RandomState};

use crate::allocator::peak_of;

pub const KIB: usize = 1024;
pub const MIB: usize = 1024 * KIB;

/// SplitMix64.
pub struct Random(u64);

impl Random {
    /// From `least` to `most`, both included.
    pub fn between(&mut self, least: usize, most: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        least + (mixed ^ (mixed >> 31)) as usize % (most - least + 1)
    }

    /// From half of `most` to all of it.
    pub fn near(&mut self, most: usize) -> usize {
        self.between(most / 2, most)
    }

    pub fn text(&mut self, most: usize) -> String {
        "x".repeat(self.near(most))
    }
}

/// Joins the parts for the numbers below `count`.
pub fn each(count: usize, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect()
}

/// An expression of a few dozen bytes that gives 400 kB.
pub fn long_expression() -> String {
    let pattern = "{0}".repeat(20);
    let text =
        (0..3).fold(format!("'{}'", "x".repeat(50)), |inner, _| format!("format('{pattern}', {inner})"));
    format!("${{{{ {text} }}}}")
}

/// A reader may need `multiple` times the bytes of its input, and `fixed` bytes for its budgets.
pub struct Bound {
    pub multiple: usize,
    pub fixed: usize,
}

impl Bound {
    /// Runs `read`, and fails if it needs more than this bound.
    pub fn check<T>(&self, name: &str, input: usize, read: impl FnOnce() -> T) -> T {
        println!("{name}: {input} bytes");
        let (result, peak) = peak_of(read);
        println!("    peak {:.1} MiB", peak as f64 / MIB as f64);
        let bound = self.multiple * input + self.fixed;
        assert!(peak <= bound, "{name}: {input} bytes needed {peak}, the bound is {bound}");
        result
    }
}

/// Runs `round` once for each seed.
pub fn rounds(round: impl Fn(&mut Random)) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("TROUPE_SEED").unwrap_or_else(|| RandomState::new().hash_one(0) >> 1);
    for seed in first..first + number("TROUPE_ROUNDS").unwrap_or(1) {
        println!("TROUPE_SEED={seed}");
        round(&mut Random(seed));
    }
}
