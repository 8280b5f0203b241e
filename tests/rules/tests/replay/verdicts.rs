//! When failures were reported under old rules, and how the results of release 0.4 became verdicts.

use domain::Outcome::{Failed, Succeeded};
use domain::replay::Preset;
use domain::{NewJob, Release, RunId, StatusResult};
use state_machine::{DeleteRun, ForgetRuns};

use crate::ref_verdicts::{
    PATH, add_people, begin, build, build_again, commit, expand, push, red_since, shown_runs, told, with_rule,
};
use crate::support::{Cluster, MAIN, REPO, accept, job};

#[test]
fn failure_is_reported_only_at_the_end_of_its_run() {
    let mut cluster = with_rule(Cluster::in_edition(Preset::V0_4));
    begin(&mut cluster, 1, push(1), ["lint", "test"].map(NewJob::named).into());
    cluster.finish(job(1, 0), Failed);
    assert_eq!(told(&cluster, "all"), []);
    assert_eq!(cluster.state.verdict(REPO, &commit(1)).result, StatusResult::Unfinished);

    cluster.finish(job(1, 1), Succeeded);
    assert_eq!(told(&cluster, "all"), [(1, false)]);
}

#[test]
fn fourth_release_stores_nothing_about_commits() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    build(&mut cluster, 1, push(1), Failed);
    assert_eq!(cluster.state.verdict(REPO, &commit(1)).result, StatusResult::Failed);
    cluster.done(DeleteRun { run: RunId(1) });
    assert!(cluster.state.commits.is_empty() && cluster.state.commit_outbox.is_empty());
}

#[test]
fn failure_that_left_the_state_before_the_upgrade_is_read_from_an_overlay_and_recovers() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    build(&mut cluster, 1, push(1), Failed);
    let old = cluster.state.run_group(&[RunId(1)]);
    cluster.done(ForgetRuns { runs: vec![RunId(1)] });
    cluster.upgrade_to(Release::FIFTH);
    assert!(shown_runs(&cluster.state).is_empty());
    let shown_with_old_run = |cluster: &Cluster| {
        let mut overlay = cluster.state.clone();
        assert_eq!(overlay.show_group(old.clone()), [RunId(1)]);
        shown_runs(&overlay)
    };
    assert_eq!(shown_with_old_run(&cluster), [RunId(1)]);
    build(&mut cluster, 2, push(2), Succeeded);
    assert_eq!(shown_with_old_run(&cluster), [RunId(2)]);
}

#[test]
fn result_of_the_fourth_release_becomes_a_verdict() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    build(&mut cluster, 1, push(1), Succeeded);
    build(&mut cluster, 2, push(2), Failed);
    build_again(&mut cluster, 3, 1, Succeeded);
    assert_eq!(cluster.state.ref_verdict(REPO, PATH, MAIN), None);
    let shown = cluster.state.ref_verdicts_with_unrecorded(REPO, MAIN);
    cluster.upgrade_to(Release::FIFTH);
    cluster.done(ForgetRuns { runs: vec![RunId(2)] });
    assert_eq!(cluster.state.ref_verdicts_with_unrecorded(REPO, MAIN), shown);
    assert_eq!(red_since(&cluster), Some(2));
}

#[test]
fn maintainers_get_mail_in_an_older_edition_from_the_sixth_release_on() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    cluster.upgrade_to(Release::FIFTH);
    let [ada, _] = add_people(&mut cluster);
    let fail_without_pusher = |cluster: &mut Cluster, id: u128| {
        cluster.reply(accept(id, &format!("git:feed-{id}"), id as u8, push(id)));
        expand(cluster, id, commit(id), vec![NewJob::named("test")]);
        cluster.finish(job(id, 0), Failed);
    };

    fail_without_pusher(&mut cluster, 1);
    cluster.upgrade_to(Release::SIXTH);
    fail_without_pusher(&mut cluster, 2);

    assert_eq!(told(&cluster, &ada), [(2, false)]);
}
