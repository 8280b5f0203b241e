//! A list of ref patterns that lets another ref through lifts a protection.

use cluster_state::lifted_protections;
use domain::Fence;
use domain::branches::{include, may_include_more};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::{Cluster, REPO};

const PATTERNS: &str = "main refs/heads/main dev rel/1 rel/dev/1 * ** rel/* rel/** rel/dev/** **/1 *-rc rel/**/1 \
                        refs/** refs/tags/* refs/tags/v* refs/tags/v1";
const BRANCHES: &str = "main dev x x-rc 1 x/1 x/y rel/1 rel/2 rel/x-rc rel/x/1 rel/x/y rel/dev/1 rel/dev/2";
const OTHER_REFS: &str = "refs/tags/v1 refs/tags/v2 refs/tags/x refs/tags/x/1 refs/pull/1/head";

fn list(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn draw_pattern(random: &mut StdRng, all: &[String]) -> String {
    let sign = if random.random_bool(0.4) { "!" } else { "" };
    format!("{sign}{}", all.choose(random).expect("it is registered"))
}

/// Two lists that were drawn apart would nearly always differ in what they include.
fn draw_edit(random: &mut StdRng, all: &[String], old: &[String]) -> Vec<String> {
    let mut new = old.to_vec();
    for _ in 0..random.random_range(1..=2) {
        let taken = (!new.is_empty() && random.random_bool(0.7))
            .then(|| new.remove(random.random_range(0..new.len())));
        let added = match taken {
            Some(taken) => random.random_bool(0.6).then_some(taken),
            None => Some(draw_pattern(random, all)),
        };
        if let Some(added) = added {
            new.insert(random.random_range(0..=new.len()), added);
        }
    }
    new
}

#[test]
fn comparison_misses_no_ref_that_the_matcher_gains() {
    let patterns = list(PATTERNS);
    let branches = list(BRANCHES).into_iter().map(|name| format!("refs/heads/{name}"));
    let refs = Vec::from_iter(branches.chain(list(OTHER_REFS)));

    let mut gains = 0;
    let mut harmless = 0;
    let mut needless_warnings = 0;
    for seed in 0..10_000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let length = random.random_range(0..=5);
        let old = Vec::from_iter((0..length).map(|_| draw_pattern(random, &patterns)));
        let new = draw_edit(random, &patterns, &old);

        assert!(!may_include_more(&old, &old), "seed {seed}: {old:?}");
        let warns = may_include_more(&old, &new);
        if let Some(gained) = refs.iter().find(|name| include(&new, name) && !include(&old, name)) {
            assert!(warns, "seed {seed}: from {old:?} to {new:?} gains {gained}");
            gains += 1;
        } else {
            harmless += 1;
            needless_warnings += u32::from(warns);
        }
    }

    println!("{gains} gains, {harmless} harmless edits, {needless_warnings} needless warnings");
    assert!(gains > 1000 && harmless > 1000 && needless_warnings < harmless / 10);
}

#[test]
fn order_counts_only_where_patterns_overlap() {
    for (old, new, is_wider) in [
        ("main rel/** !rel/dev/**", "main !rel/dev/** rel/**", true),
        ("main", "!x main", true),
        ("main !x", "!x", true),
        ("rel/* !rel/1", "rel/* !rel/1 rel/*", true),
        ("main", "", true),
        ("main rel/** !rel/dev/**", "rel/** !rel/dev/** main", false),
        ("fix/* rel/** !rel/dev/**", "rel/** !rel/dev/** fix/*", false),
        ("main rel/** !rel/dev/**", "refs/heads/main", false),
        ("rel/**", "rel/1.*", false),
        ("", "!x", false),
    ] {
        assert_eq!(may_include_more(&list(old), &list(new)), is_wider, "from {old} to {new}");
    }
}

#[test]
fn empty_list_of_protected_refs_trusts_what_the_forge_protects() {
    let with_refs = |refs: &str, version| {
        let mut state = Cluster::new().state;
        state.repos.update(&REPO, |repo| {
            repo.trust.protected_refs = list(refs);
            *repo.trust.forge_protected_branches = list("stable");
            repo.version = Fence(version);
        });
        state
    };
    for (old, new, lifts) in [
        ("rel/** !rel/dev/**", "!rel/dev/** rel/**", true),
        ("", "!x", true),
        ("rel/**", "", true),
        ("rel/** stable", "", false),
        ("", "", false),
    ] {
        let expected = lifts.then_some("o/r trusts other refs like its default branch");
        let lifted = lifted_protections(&with_refs(old, 1), &with_refs(new, 2));
        assert_eq!(lifted, Vec::from_iter(expected), "from {old} to {new}");
    }
}
