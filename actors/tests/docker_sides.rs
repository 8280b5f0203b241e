//! Tests services, container steps and caches of paths outside the workspace, in real containers (bad-input row 37).

use std::time::Duration;

use containers::{ContainerRole, ListedState};
use domain::{Action, BuiltinAction, Container, Event, JobSpec, Outcome, Service, StepSpec};
use fixtures::wait::Wait;

use crate::support::PATIENCE;
use crate::support::cluster;
use crate::support::cluster::{Cluster, Kind, native, push, run, spec};
use crate::support::until;

const MAIN: &str = "refs/heads/main";
const IMAGE: &str = "troupe/busybox:local";

fn service(name: &str, script: &str, options: &str) -> Service {
    let container = Container {
        image: IMAGE.to_owned(),
        entrypoint: "sh -c".to_owned(),
        command: format!("'{script}'"),
        env: vec![("WHO".to_owned(), "you".to_owned())],
        ports: vec!["8080:80".to_owned()],
        options: options.to_owned(),
        ..Container::default()
    };
    Service { name: name.to_owned(), container }
}

fn docker(with: &[(&str, &str)]) -> StepSpec {
    let with = with.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    StepSpec { action: Action::Docker { image: IMAGE.to_owned(), with }, ..StepSpec::default() }
}

/// The workspace of a job with this user is a mount, so that a test finds it on the node.
fn with_mounted_workspace(image: &str) -> Container {
    Container { image: image.to_owned(), options: "--user 1234".to_owned(), ..Container::default() }
}

fn with_expressions(steps: Vec<StepSpec>) -> JobSpec {
    JobSpec { expressions: true, ..spec(steps) }
}

/// A service that takes a second to become healthy.
const SLOW: &str = "echo $WHO > /tmp/who; sleep 1; httpd -p 80 -h /tmp; touch /tmp/up; sleep 600";
const HEALTH: &str = "--health-cmd \"test -e /tmp/up\" --health-interval 100ms --health-retries 600";

#[tokio::test]
async fn service_is_healthy_before_the_first_step_and_removed_with_the_job() {
    let pair = Cluster::pair(Kind::Containers, 61);
    let steps = vec![run("wget -qO- http://web/who; wget -qO- http://web/who")];
    // With a plain workspace, the node sees the job's processes end, and does not wait for the engine to say so.
    let container = with_mounted_workspace("");
    let job = JobSpec { container, services: vec![service("web", SLOW, HEALTH)], ..spec(steps) };
    let mut running = pair.begin(pair.place(pair.submit(push(MAIN), &[job]), 0, 0), false);
    let finished = running.end().await;
    // All its containers have ended before the attempt reports its end, because the job may then run on
    // another node.
    let left: Vec<_> = pair.containers(0).await.into_iter().map(|found| (found.part, found.state)).collect();
    assert!(left.iter().all(|(_, state)| *state == ListedState::Ended), "{left:?}");
    pair.over(&running.given, &finished).await;
    assert!(pair.containers(0).await.is_empty());
    let log = pair.output(0, running.given.attempt).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert!(log.ends_with("you\nyou\n"), "{log}");
}

#[tokio::test]
async fn job_context_names_containers_as_the_engine_does() {
    let pair = Cluster::pair(Kind::Containers, 70);
    check_job_context(&pair, IMAGE, "80").await;
    check_job_context(&pair, "", "8080").await;
}

/// Runs a job with a service. Without an image, the job has no `container`.
async fn check_job_context(pair: &Cluster, image: &str, port: &str) {
    let script = "echo ${{ job.services.web.ports[80] }} ${{ job.services.none.id }} ${{ job.status }}; \
                  echo ${{ job.container.network }} ${{ job.container.id }} ${{ job.services.web.id }}; \
                  touch begun; until test -e go; do sleep 0.1; done";
    let services = vec![service("web", "sleep 600", "")];
    let container = with_mounted_workspace(image);
    let job = JobSpec { services, container, ..with_expressions(vec![run(script)]) };
    let mut running = pair.begin(pair.place(pair.submit(push(MAIN), &[job]), 0, 0), false);
    let workspace = pair.nodes[0].logs.attempt_dir(running.given.attempt).join("workspace");
    until("the step begins", async || workspace.join("begun").exists()).await;
    let label = format!("label=troupe.node={}", pair.nodes[0].id);
    let mut list = std::process::Command::new("docker");
    list.args(["ps", "--filter", &label, "--format", "{{.Networks}} {{.Names}}"]);
    let known = list.output().expect("docker is there").stdout;
    std::fs::write(workspace.join("go"), "").expect("the workspace is there");
    let finished = running.end().await;
    pair.over(&running.given, &finished).await;
    let log = pair.output(0, running.given.attempt).await;
    let said: Vec<Vec<&str>> = log.lines().map(|line| line.split(' ').collect()).collect();
    let [.., ports, names] = said.as_slice() else { panic!("{log} {}", finished.reason) };
    assert_eq!(*ports, [port, "success"], "{log}");
    let mut known: Vec<_> = std::str::from_utf8(&known).expect("names").lines().collect();
    known.retain(|name| !image.is_empty() || name.contains("-service-"));
    known.sort_unstable();
    let mut said: Vec<_> = names[1..].iter().map(|name| format!("{} {name}", names[0])).collect();
    said.sort_unstable();
    assert_eq!(said, known);
}

#[tokio::test]
async fn exited_or_unhealthy_service_fails_the_job_with_its_log() {
    let pair = Cluster::pair(Kind::Containers, 62);
    let ill = "--health-cmd \"echo no way; exit 1\" --health-interval 50ms --health-retries 2";
    for (one, words) in [
        (service("db", "echo last words; exit 3", HEALTH), &["ended with code 3", "db | last words"][..]),
        (service("db", "echo last words; sleep 600", ill), &["db is unhealthy: no way", "db | last words"]),
        (service("db", "sleep 600", "--privileged"), &["services.db: ", "\"--privileged\" is not allowed"]),
        (service("db", "sleep 600", "--memory 1g"), &["1024 MiB", "the job has 128"]),
    ] {
        let job =
            JobSpec { services: vec![service("other", "sleep 600", ""), one], ..spec(vec![run("echo ran")]) };
        let (finished, log) = pair.alone(push(MAIN), 0, job).await;
        assert_eq!(finished.outcome, Outcome::Failed, "{}", finished.reason);
        let said = format!("{}\n{log}", finished.reason);
        assert!(words.iter().all(|words| said.contains(words)) && !said.contains("\nran\n"), "{said}");
        assert!(pair.containers(0).await.is_empty());
    }
}

#[tokio::test]
async fn service_that_never_becomes_healthy_ends_at_the_job_timeout() {
    let pair = Cluster::pair(Kind::Containers, 72);
    let never = "--health-cmd \"false\" --health-interval 1s --health-retries 600";
    let services = vec![service("db", "echo last words; sleep 600", never)];
    let job = JobSpec { services, timeout_seconds: 5, ..spec(vec![run("echo ran")]) };
    let (finished, log) = pair.alone(push(MAIN), 0, job).await;
    assert_eq!(finished.outcome, Outcome::TimedOut, "{}", finished.reason);
    assert_eq!(finished.reason, "timed out waiting for service db to be healthy after the job's limit of 5s");
    assert!(log.contains("db | last words") && !log.contains("ran"), "{log}");
    assert!(pair.containers(0).await.is_empty());
}

#[tokio::test]
async fn services_end_after_a_cancel_and_after_a_kill() {
    let pair = Cluster::pair(Kind::Containers, 63);
    let never = "--health-cmd \"false\" --health-interval 1s --health-retries 600";
    for (health, kill) in [(HEALTH, false), (never, false), (HEALTH, true), (never, true)] {
        let job = JobSpec {
            services: vec![service("web", SLOW, health)],
            ..spec(vec![run("touch begun; sleep 600")])
        };
        let mut running = pair.begin(pair.place(pair.submit(push(MAIN), &[job]), 0, 0), false);
        // End the job while it waits for the service, or during its first step.
        let parts = if health == never { 1 } else { 2 };
        until("the containers run", async || {
            pair.containers(0).await.iter().filter(|found| found.state == ListedState::Running).count()
                >= parts
        })
        .await;
        if kill {
            running.kill.cancel()
        } else {
            running.cancel.cancel()
        }
        let finished = running.end().await;
        assert_eq!(
            finished.outcome,
            if kill { Outcome::Lost } else { Outcome::Cancelled },
            "{}",
            finished.reason
        );
        let runs = pair.containers(0).await.into_iter().any(|found| found.state == ListedState::Running);
        assert!(!runs, "{health} {kill}");
        pair.over(&running.given, &finished).await;
        assert!(pair.containers(0).await.is_empty());
    }
}

#[tokio::test]
async fn restarted_node_adopts_a_job_with_its_services() {
    let mut pair = Cluster::pair(Kind::Containers, 64);
    let steps =
        vec![run("touch begun; until test -e go; do sleep 0.1; done"), run("wget -qO- http://web/who")];
    let container = with_mounted_workspace("");
    let job = JobSpec { container, services: vec![service("web", SLOW, HEALTH)], ..spec(steps) };
    let given = pair.place(pair.submit(push(MAIN), &[job]), 0, 0);
    let attempt = given.attempt;
    let fence = given.fence;
    let mut running = pair.begin(given, false);
    let workspace = pair.nodes[0].logs.attempt_dir(attempt).join("workspace");
    until("the step begins", async || workspace.join("begun").exists()).await;
    // Wait until the step is reported. Otherwise blocking work of the old node would continue in this test,
    // which cannot happen after a real crash.
    let known = running.told.wait_for(|told| told.steps.first().is_some_and(|step| step.started_at.0 > 0));
    tokio::time::timeout(PATIENCE, known).await.expect("it is told").expect("it lives");
    // The node's process dies without a message, and its containers keep running.
    running.die().await;
    pair.restart(0);
    let service =
        |found: &containers::ListedContainer| found.part == ContainerRole::Service("web".to_owned());
    assert!(
        pair.containers(0).await.iter().any(|found| service(found) && found.state == ListedState::Running)
    );
    use attempt::work::Work;
    let survivors = pair.nodes[0].work.survivors().await.expect("the engine answers");
    assert_eq!(survivors.len(), 1, "one attempt with all its containers: {survivors:?}");
    let mut again = pair.begin(cluster::Given { attempt, fence, node: 0 }, true);
    std::fs::write(workspace.join("go"), "").expect("the workspace is there");
    let finished = again.end().await;
    pair.over(&again.given, &finished).await;
    let log = pair.output(0, attempt).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert!(log.ends_with("you\n"), "{log}");
    assert!(pair.containers(0).await.is_empty());
}

#[tokio::test]
async fn service_is_restarted_if_its_node_died_before_the_job_started() {
    let mut pair = Cluster::pair(Kind::Containers, 65);
    let gate = "--health-cmd \"test -e /go\" --health-interval 100ms --health-retries 600";
    let steps = vec![run("echo ran")];
    let job = JobSpec { services: vec![service("web", "sleep 600", gate)], ..spec(steps) };
    let given = pair.place(pair.submit(push(MAIN), &[job]), 0, 0);
    let attempt = given.attempt;
    let fence = given.fence;
    let mut running = pair.begin(given, false);
    let first = one(&pair, None).await;
    running.die().await;
    pair.restart(0);
    let mut again = pair.begin(cluster::Given { attempt, fence, node: 0 }, true);
    let second = one(&pair, Some(&first)).await;
    let made = std::process::Command::new("docker").args(["exec", &second, "touch", "/go"]).status();
    assert!(made.is_ok_and(|status| status.success()));
    let finished = again.end().await;
    pair.over(&again.given, &finished).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{}", finished.reason);
    assert!(pair.containers(0).await.is_empty());
}

/// Waits for a single running container other than `not`.
async fn one(pair: &Cluster, not: Option<&str>) -> String {
    let single = async || {
        let mut running = pair.containers(0).await;
        running.retain(|found| found.state == ListedState::Running);
        let [one] = &running[..] else { return None };
        Some(one.id.0.clone()).filter(|id| Some(id.as_str()) != not)
    };
    Wait::new("a single container runs").every(Duration::from_millis(10)).until(single).await
}

/// The next job of the repository would find the files that a fork leaves in a volume.
#[tokio::test]
async fn fork_run_gets_no_volumes_of_the_repository() {
    let pair = Cluster::pair(Kind::Containers, 69);
    let container = Container { volumes: vec!["data:/data".to_owned()], ..Container::default() };
    let job = JobSpec { container, ..spec(vec![run("touch /data/x; ls /data")]) };
    let (finished, log) = pair.alone(push(MAIN), 0, job.clone()).await;
    assert_eq!((finished.outcome, log.as_str()), (Outcome::Succeeded, "x\n"), "{}", finished.reason);
    let fork = Event { from_fork: true, ..push(MAIN) };
    let (_, log) = pair.alone(fork, 0, JobSpec { steps: vec![run("touch /data/y; ls /data")], ..job }).await;
    // This node has no network guard, and warns of that.
    let lines = Vec::from_iter(log.lines().filter(|line| !line.contains("rule against private addresses")));
    assert_eq!(
        lines,
        ["troupe: volume data is empty and ends with the job: this run's trust level is too low", "y"]
    );
}

#[tokio::test]
async fn container_step_uses_the_job_workspace() {
    let pair = Cluster::pair(Kind::Containers, 66);
    let script = "-c \"pwd; cat made; echo there > /github/workspace/back; echo $INPUT_X; echo n=5 >> $GITHUB_OUTPUT; \
                  echo V=6 >> $GITHUB_ENV; test -s $GITHUB_EVENT_PATH && echo event; ls /troupe\"";
    let mut one = docker(&[("entrypoint", "sh"), ("args", script), ("x", "in")]);
    one.id = "one".to_owned();
    let steps = vec![
        run("echo here > made"),
        one,
        run("cat back; echo ${{ steps.one.outputs.n }}$V"),
        docker(&[("args", "sh -c \"echo bad; exit 7\"")]),
    ];
    let (finished, log) = pair.alone(push(MAIN), 0, with_expressions(steps)).await;
    assert_eq!(finished.outcome, Outcome::Failed, "{} {log}", finished.reason);
    assert_eq!(finished.steps.last().and_then(|step| step.exit_code), Some(7), "{} {log}", finished.reason);
    for line in ["/home/runner/work/demo/demo", "here", "in", "event", "there", "56", "bad"] {
        assert!(log.lines().any(|found| found == line), "{line}: {log}");
    }
    assert!(!log.lines().any(|line| line == "plan" || line == "control" || line == "spool"), "{log}");
    assert!(pair.containers(0).await.is_empty());
}

/// Row 37: the engine follows links of the machine in what it mounts.
#[tokio::test]
async fn links_planted_by_a_job_do_not_mount_host_files_into_step_containers() {
    let pair = Cluster::pair(Kind::Containers, 71);
    let machine = tempfile::tempdir().expect("a directory");
    std::fs::write(machine.path().join("secret"), "of the machine").expect("it is written");
    let plant = format!(
        "set +e; for f in $RUNNER_TEMP /troupe/event.json /troupe/permit; do mv $f $f.old; ln -s {0} $f; done; ls -l /troupe; true",
        machine.path().display()
    );
    let look =
        "-c \"cat $RUNNER_TEMP/secret; ls /troupe/event.json/; touch $RUNNER_TEMP/there; echo looked\"";
    let steps = vec![run(&plant), docker(&[("entrypoint", "sh"), ("args", look)]), run("ls $RUNNER_TEMP")];
    let (finished, log) = pair.alone(push(MAIN), 0, with_expressions(steps)).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert!(log.contains("looked\n") && !log.contains("of the machine"), "{log}");
    let left = std::fs::read_dir(machine.path()).expect("it is there").count();
    assert_eq!(left, 1, "{log}");
    // The job still finds the temporary files of its steps.
    assert!(log.ends_with("there\n"), "{log}");
}

#[tokio::test]
async fn ci_defaults_to_true_in_every_kind_of_step() {
    let pair = Cluster::pair(Kind::Containers, 73);
    let shown = || vec![run("echo run $CI"), docker(&[("args", "sh -c \"echo docker $CI\"")])];
    let (_, log) = pair.alone(push(MAIN), 0, with_expressions(shown())).await;
    assert_eq!(log, "run true\ndocker true\n");
    let env = vec![("CI".to_owned(), "false".to_owned())];
    let (_, log) = pair.alone(push(MAIN), 0, JobSpec { env, ..with_expressions(shown()) }).await;
    assert_eq!(log, "run false\ndocker false\n");
}

#[tokio::test]
async fn container_step_ends_gently_before_its_cancelled_job_cleans_up() {
    let pair = Cluster::pair(Kind::Containers, 67);
    let tool = "trap 'sleep 0.1; echo unlocked; exit' TERM; (echo runs > up; exec sleep 600) & wait";
    let steps = vec![
        docker(&[("args", &format!("sh -c \"({tool}) & wait\""))]),
        StepSpec { condition: "always()".to_owned(), ..run("echo cleaned") },
    ];
    let given = pair.place(pair.submit(push(MAIN), &[with_expressions(steps)]), 0, 0);
    let up = pair.nodes[0].logs.attempt_dir(given.attempt).join("workspace/up");
    let mut running = pair.begin(given, false);
    until("the step begins", async || up.exists()).await;
    running.cancel.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Cancelled, "{}", finished.reason);
    let runs = pair.containers(0).await.into_iter().any(|found| found.state == ListedState::Running);
    assert!(!runs);
    assert_eq!(pair.output(0, running.given.attempt).await, "unlocked\ncleaned\n");
    pair.over(&running.given, &finished).await;
    assert!(pair.containers(0).await.is_empty());
}

#[tokio::test]
async fn cache_of_the_home_directory_is_restored_on_another_node() {
    let pair = Cluster::pair(Kind::Containers, 68);
    let paths = "~/.deps\n/opt/tool/*/bin\nkept\n!~/.deps/skip";
    let job = || {
        let cache = native(BuiltinAction::Cache, &[("key", "k"), ("path", paths)]);
        let script = "if test -e ~/.deps/x; then cat ~/.deps/x /opt/tool/1/bin/t kept/y; ls ~/.deps; readlink ~/.deps/link; \
                      else mkdir -p ~/.deps /opt/tool/1/bin /opt/tool/1/doc kept; echo 1 > ~/.deps/x; echo 2 > /opt/tool/1/bin/t; \
                      echo 3 > kept/y; touch ~/.deps/skip; ln -s /bin/sh ~/.deps/link; echo made anew; fi; ls /opt/tool/1";
        with_expressions(vec![cache, run(script)])
    };
    let (finished, log) = pair.alone(push(MAIN), 0, job()).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    assert!(log.contains("made anew") && log.contains("Cache saved with key: k"), "{log}");
    let (finished, log) = pair.alone(push(MAIN), 1, job()).await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{} {log}", finished.reason);
    let said: Vec<_> = log.lines().filter(|line| !line.starts_with("Cache")).collect();
    assert_eq!(said, ["1", "2", "3", "link", "x", "/bin/sh", "bin"], "{log}");
}
