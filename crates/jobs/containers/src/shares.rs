//! Divides a job's reserved memory between its container and its services, before edition 0.5. CPU is not divided,
//! because one container can use what the others leave idle. Pure.

use common::size::MIB;
use domain::Resources;

use super::Error;

/// Returns the resources of the job's own container and of each service. `requested` holds each service's
/// `--memory` option in bytes. The job's container and the services without that option share the remaining
/// memory equally.
///
/// # Errors
/// Returns [`Error::NotAllowed`] if no memory would remain.
pub fn divide_memory(
    job: Resources,
    requested: &[Option<u64>],
) -> Result<(Resources, Vec<Resources>), Error> {
    if job.memory_mib == 0 || requested.is_empty() {
        let to_resources =
            |requested: &Option<u64>| Resources { memory_mib: requested.map_or(0, mib), ..job };
        return Ok((job, requested.iter().map(to_resources).collect()));
    }
    let taken: u64 = requested.iter().flatten().map(|bytes| u64::from(mib(*bytes))).sum();
    let unspecified = requested.iter().filter(|requested| requested.is_none()).count() as u64;
    let left = u64::from(job.memory_mib).saturating_sub(taken);
    let each = left / (unspecified + 1);
    if each == 0 {
        let why = format!(
            "its services ask for {taken} MiB with --memory, the job has {} in all, and its own container needs some of it: \
             lower --memory, or raise x-troupe.resources.memory of the job",
            job.memory_mib
        );
        return Err(Error::NotAllowed { action: "share the job's memory", why });
    }
    let share = |memory: u64| Resources { memory_mib: u32::try_from(memory).unwrap_or(u32::MAX), ..job };
    let services =
        requested.iter().map(|requested| share(requested.map_or(each, |bytes| u64::from(mib(bytes)))));
    Ok((share(left - each * unspecified), services.collect()))
}

/// Whole MiB, rounded up.
fn mib(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(MIB)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(job: u32, requested: &[Option<u64>]) -> Result<(u32, Vec<u32>), Error> {
        let job = Resources { cpu_millis: 500, memory_mib: job };
        let (own, services) = divide_memory(job, requested)?;
        assert!(services.iter().chain([&own]).all(|share| share.cpu_millis == 500));
        Ok((own.memory_mib, services.into_iter().map(|share| share.memory_mib).collect()))
    }

    #[test]
    fn memory_shares_add_up_to_the_jobs_memory() -> Result<(), Error> {
        let m64 = Some(64 * MIB);
        let m100 = Some(100 * MIB - 1);
        assert_eq!(memory(1000, &[])?, (1000, vec![]));
        assert_eq!(memory(1000, &[None])?, (500, vec![500]));
        assert_eq!(memory(1000, &[None, None])?, (334, vec![333, 333]));
        assert_eq!(memory(1000, &[m64])?, (936, vec![64]));
        assert_eq!(memory(1000, &[m64, None, m100])?, (418, vec![64, 418, 100]));
        assert_eq!(memory(0, &[m64, None])?, (0, vec![64, 0]), "without a limit of the job");
        for requested in [&[m100][..], &[m64, None]] {
            let why = memory(65, requested).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(why.contains("65 in all"), "{why}");
        }
        Ok(())
    }
}
