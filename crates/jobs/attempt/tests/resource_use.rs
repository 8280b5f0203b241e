//! The summary of a job's use of processors and memory.

use attempt::internals::resource_use::{MAX_MILLIS, summarize};
use domain::{ResourceUse, Resources};
use job_protocol::usage::Reading;

fn summary(text: &str) -> ResourceUse {
    summarize(&Vec::from_iter(text.lines().filter_map(Reading::decode)), Resources::default()).unwrap()
}

#[test]
fn sample_has_the_average_of_the_cpus_and_the_peak_of_the_memory() {
    let used = summary("500 1000 9437184\n1000 1500 1048576\nnoise\n3100 1710 2097152");
    let samples = Vec::from_iter(used.samples.iter().map(|one| (one.cpu_millis, one.memory_mib)));
    assert_eq!((used.processor_millis, samples), (1710, vec![(1500, 9), (0, 1), (100, 2)]));
}

#[test]
fn readings_that_a_job_has_made_up_stay_within_bounds() {
    let used = summary(&format!("9 9 9\n1 0 0\n{0} {0} {0}", u64::MAX));
    assert_eq!((used.millis, used.samples.len()), (MAX_MILLIS, ResourceUse::MAX_SAMPLES));
}
