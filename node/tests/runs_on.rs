//! Labels and runner groups that no node has, and the table that maps them.

use domain::Labels;
use serde_json::json;

use crate::github_support::OnGitHub;
use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::trust_support::Team;

#[tokio::test(flavor = "multi_thread")]
async fn status_names_the_command_that_lets_the_waiting_jobs_run() {
    let workflow = "on: push
jobs:
  label: { runs-on: docker, steps: [run: 'true'] }
  group: { runs-on: { group: Big Builders, labels: linux }, steps: [run: 'true'] }
  vendor: { runs-on: 'runs-on=${{ github.run_id }}/runner=2cpu', steps: [run: 'true'] }";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    world.push("ada");

    for (job, pattern) in
        [("label", "docker"), ("group", "group:big-builders"), ("vendor", "'runs-on=*/runner=2cpu'")]
    {
        let command = format!("troupe queue map {pattern} ");
        let check = world
            .forge
            .wait_for_check_run(|check| check.name.ends_with(job) && check.title.contains(&command));
        let title = check.unwrap().title;
        let mapped = world.troupe(&title.split_once(": troupe ").unwrap().1.replace('\'', "")).await;
        assert!(mapped.code == 0 && mapped.stderr.is_empty(), "{}", mapped.stderr);
    }
    assert_eq!(world.ended(1).await.0["outcome"], "succeeded");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mapping_gives_a_size_and_a_pool_but_no_pool_that_is_closed_to_the_job() {
    let team = Team::on_worker("on: push\njobs: { build: { runs-on: Big-4, steps: [run: 'true'] } }").await;
    let worker = team
        .node
        .add_worker("large-1", |config| (config.node.pool, config.node.slots) = ("large".to_owned(), 1))
        .await;
    let policy = |repo: &str| {
        let runs_on = json!({ "big-*": { "pool": "large", "memory_mib": 77 }, "*": { "labels": ["none"] } });
        json!({ "pools": { "large": { "repos": [repo] } }, "runs_on": runs_on })
    };

    team.node.put("/v1/queue/policy", policy("team/other")).await;
    let run = team.send("push", &team.push_of(MAIN, "ann")).await.remove(0);
    assert_has(&team.set(&format!("why {run}.0")).await, &["serve only other repositories"]);

    team.node.put("/v1/queue/policy", policy("team/demo")).await;
    let ended = team.ended(&run).await.run;
    let (_, job) = team.node.get(&format!("/v1/jobs/{run}.0")).await;
    assert_eq!(ended["outcome"], "succeeded");
    assert_has(&job.to_string(), &["large-1", r#""memory_mib":77"#]);

    for words in ["queue map docker forks", "queue map a* b*", "queue map none --remove"] {
        let words = words.replace("forks", domain::FORKS_LABEL);
        assert_ne!(team.cli(&words).await.code, 0, "{words}");
    }
    node::server::RunningNode::stop(worker).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_maps_the_labels_that_linux_can_serve() {
    let workflow = "on: push
jobs:
  a: { runs-on: [docker, gpu-large], steps: [run: 'true'] }
  b: { runs-on: 'runs-on=${{ github.run_id }}/runner=2cpu', steps: [run: 'true'] }";
    let world = OnGitHub::connect(workflow).await;
    let moved = world.troupe("migrate acme/app --shadow").await;
    assert_has(&moved.text(), &["add the label gpu-large to a node"]);
    let policy = world.node.get("/v1/queue/policy").await.1;
    let keys = Vec::from_iter(policy["runs_on"].as_object().unwrap().keys());
    assert_eq!(keys, ["docker", "runs-on=*/runner=2cpu"]);
    world.node.stop().await;
}

#[test]
fn nearest_label_keeps_the_system_the_processor_and_the_release() {
    let offers = ["amd64", "arm64"].map(|arch| Labels::from_iter(client::labels::github_labels(arch)));
    for (label, wanted) in [
        ("docker", Some("ubuntu-latest")),
        ("ubunut-latest", Some("ubuntu-latest")),
        ("blacksmith-4vcpu-ubuntu-2204", Some("ubuntu-22.04")),
        ("depot-ubuntu-24.04-arm-4", Some("ubuntu-24.04-arm")),
        ("linux-aarch64", Some("ubuntu-26.04-arm")),
        ("depot-windows-2022", None),
        ("linux-amd64-gpu-l4", None),
    ] {
        let found = cluster_state::suggest_mapping(label, offers.iter());
        assert_eq!(found.as_ref().map(|(_, nearest)| nearest.as_str()), wanted, "{label}");
    }
}

#[test]
fn pattern_maps_no_label_of_another_system_or_processor() {
    let mut policy = domain::Policy::default();
    for (pattern, label) in [("*", "linux"), ("macos-15", "linux"), ("*-arm", "arm64")] {
        let target = domain::RunsOnTarget { labels: [label.to_owned()].into(), ..Default::default() };
        policy.runs_on.insert(pattern.to_owned(), target);
    }
    let is_mapped = |label: &str| policy.runs_on_target(label, domain::Release::SEVENTH).is_some();
    for label in ["docker", "ubuntu-22.04-8core", "macos-15", "ubuntu-24.04-arm", "linux-x86_64"] {
        assert!(is_mapped(label), "{label}");
    }
    for label in ["windows-latest", "macos-14", "buildjet-4vcpu-arm64", "gpu-large", "windows-11-arm"] {
        assert!(!is_mapped(label), "{label}");
    }
    for label in ["linux-i386", "linux-x86", "raspberry-pi", "winserver"] {
        assert!(!is_mapped(label), "{label}");
    }

    assert_eq!(policy.idle_patterns().count(), 0);
    let on_linux = policy.runs_on["*"].clone();
    policy.runs_on.insert("windows-*".to_owned(), on_linux);
    assert_eq!(Vec::from_iter(policy.idle_patterns()), ["windows-*"]);
}
