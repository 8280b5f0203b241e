//! Tests the randomness of seeded and unseeded threads.

use raft_store::random::{Random, seed_thread};
use rand::Rng;

#[test]
fn seeded_thread_repeats_its_numbers_and_others_do_not() {
    let four = |seed: Option<u64>| {
        let draw = move || {
            seed.into_iter().for_each(seed_thread);
            [0; 4].map(|_: u64| Random.next_u64())
        };
        std::thread::spawn(draw).join().expect("drawn")
    };
    assert_eq!(four(Some(7)), four(Some(7)));
    assert_ne!(four(Some(7)), four(Some(8)));
    assert_ne!(four(None), four(None));
}
