//! Takes the README's picture of a run.

use std::path::Path;

use fixtures::GitServer;

use super::Site;
use crate::push::register;

const MAX_BYTES: u64 = 150_000;

pub async fn take(path: &Path) {
    let site = Site::start().await;
    let git = GitServer::start(include_str!("../../../browser/picture/ci.yml")).unwrap();
    git.commit("prices.c", include_str!("../../../browser/picture/prices.c")).unwrap();
    register(&site.cluster, &git).await;
    let run = site.push(&git, "Round discounts to whole cents").await;
    assert_eq!(site.cluster.finished(0, &run).await["outcome"], "failed");
    site.sign_in(0, &format!("/runs/{run}")).await;
    site.browser.wait("all('.cause').length == 1").await;
    site.browser.prefer("light").await;
    let height = site.browser.eval("Math.ceil(one('main').getBoundingClientRect().bottom) - 48").await;
    site.browser.resize((1200, height.as_u64().unwrap() as u32)).await;
    site.browser.screenshot(path).await;
    let bytes = path.metadata().unwrap().len();
    assert!(bytes < MAX_BYTES, "{} has {bytes} bytes; the limit is {MAX_BYTES}", path.display());
}
