//! The eviction and upkeep of mirrors.

use std::time::Duration;

use attempt::internals::budget::BudgetShares;
use attempt::internals::mirrors::{commit_retention, evict_mirrors};
use cluster_state::Retention;
use containers::eviction::{Budget, Usage};
use domain::RepoId;
use fixtures::{GitServer, Result};
use git::{CloneUrl, Mirrors, Source};

#[tokio::test]
async fn pressure_evicts_the_oldest_mirrors_that_no_run_needs() -> Result {
    let server = GitServer::start("on: push\n")?;
    let directory = tempfile::tempdir()?;
    let mirrors = Mirrors::new(directory.path().to_owned(), Duration::from_secs(60));
    let repos = [1, 2, 3].map(RepoId);
    for repo in repos {
        let url = CloneUrl::parse(&server.url())?;
        mirrors.ensure_commit(&Source { repo, url, git_ref: String::new(), commit: String::new() }).await?;
    }
    let shares = BudgetShares::default();
    let left_after = async |budget| {
        evict_mirrors(&mirrors, budget, &shares, || [RepoId(1)].into()).await.unwrap();
        repos.map(|repo| mirrors.has_mirror(repo))
    };
    let ample = Budget { low: Some(0), grace: Duration::ZERO, ..Budget::default() };
    let low = Budget { low: Some(u64::MAX), ..ample };
    assert_eq!(left_after(ample).await, [true; 3]);
    assert_eq!(left_after(Budget { grace: Duration::MAX, ..low }).await, [true; 3]);
    shares.set_engine(Usage { bytes: 1, budget: shares.mirror_bytes() });
    assert_eq!(left_after(ample).await, [true, false, true]);
    assert_eq!(left_after(low).await, [true, false, false]);
    Ok(())
}

#[test]
fn saved_commits_stay_for_the_longer_of_the_own_and_the_agreed_retention() {
    for (run_hours, agreed, is_alone, hours) in [
        (0, None, true, 9600),
        (5, None, true, 5),
        (5, None, false, 9600),
        (20_000, None, false, 20_000),
        (0, Some(720), false, 720),
        (900, Some(720), false, 900),
    ] {
        let own = Retention { run_hours, ..Retention::default() };
        assert_eq!(commit_retention(own, agreed, is_alone).as_secs(), hours * 3600);
    }
}
