//! Takes the pictures of the README and the manual.

use std::path::Path;

use fixtures::GitServer;

use super::{Site, Webhook, run_of};
use crate::push::register;

const WIDTH: u32 = 1200;
const MAX_BYTES: u64 = 150_000;

pub async fn take(folder: &Path) {
    new_cluster(&folder.join("set-up.png")).await;
    failed_run(&folder.join("run.png")).await;
}

async fn new_cluster(path: &Path) {
    let site = Site::with_nodes(1).await;
    site.sign_in(0, "/").await;
    save(&site, "#checklist", path).await;
}

async fn failed_run(path: &Path) {
    let site = Site::start().await;
    let git = GitServer::start(include_str!("../../../browser/picture/ci.yml")).unwrap();
    register(&site.cluster, &git).await;
    // With a green default branch, the page can say whose failure it is.
    git.commit("prices.c", "int main(void) { return 0; }\n").unwrap();
    site.cluster.finished(0, &site.push(&git, "Add prices").await).await;
    fixtures::git(&git.repo(), &["checkout", "-q", "-b", "discounts"]).unwrap();
    let commit = git.commit("prices.c", include_str!("../../../browser/picture/prices.c")).unwrap();
    // The branch that the server has checked out is the default one.
    fixtures::git(&git.repo(), &["checkout", "-q", "main"]).unwrap();
    let node = &site.cluster.nodes[0];
    let push = Webhook::titled(&commit, "discounts", "Round discounts to whole cents", &commit);
    let run = run_of(node, &push.accepted(node).await).await;
    assert_eq!(site.cluster.finished(0, &run).await["outcome"], "failed");
    site.sign_in(0, &format!("/runs/{run}")).await;
    site.browser.wait("all('.cause').length == 1").await;
    save(&site, "#jobs > .card", path).await;
}

/// Saves the page down to the end of the element that `last` selects.
async fn save(site: &Site, last: &str, path: &Path) {
    site.browser.prefer("light").await;
    site.browser.resize((WIDTH, WIDTH)).await;
    let height =
        site.browser.eval(&format!("Math.ceil(one('{last}').getBoundingClientRect().bottom) + 14")).await;
    site.browser.resize((WIDTH, height.as_u64().unwrap() as u32)).await;
    site.browser.screenshot(path).await;
    let bytes = path.metadata().unwrap().len();
    assert!(bytes < MAX_BYTES, "{} has {bytes} bytes; the limit is {MAX_BYTES}", path.display());
}
