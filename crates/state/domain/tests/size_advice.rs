//! Advice on a job's size.

use domain::{ResourceUse, Resources, SizeMismatch, Sizing};

#[test]
fn size_is_named_only_if_it_is_far_from_the_need() {
    let size = |cpu_millis, memory_mib| Resources { cpu_millis, memory_mib };
    let find = |reserved: Resources, used: Resources, runs: usize| {
        let run = ResourceUse {
            millis: 60_000,
            processor_millis: u64::from(used.cpu_millis) * 60,
            limits: reserved,
            samples: [used].into(),
        };
        let found = SizeMismatch::find(reserved, Sizing::default(), &vec![&run; runs]);
        Vec::from_iter(found.iter().map(ToString::to_string)).join("; ")
    };
    assert_eq!(find(size(4000, 4096), size(2000, 2000), 3), "");
    assert_eq!(find(Resources::DEFAULT, size(1, 1), 3), "");
    assert_eq!(find(size(8000, 4096), size(900, 2000), 2), "");
    assert_eq!(find(size(8000, 4096), size(900, 2000), 3), "it reserves 8.0 CPUs, but has used at most 0.9");
    assert!(find(size(1000, 8192), size(500, 100), 3).starts_with("it reserves 8"));
    assert!(find(size(1000, 1024), size(990, 100), 3).starts_with("it stays at its CPU limit"));
    assert!(find(size(1000, 1024), size(1, 1000), 1).ends_with("give it more memory"));
}
