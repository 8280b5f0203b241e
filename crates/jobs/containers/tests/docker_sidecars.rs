//! Tests sidecars with a real engine (bad-input row 37): services, container steps, volumes,
//! and copying files.

use std::fs;
use std::process::Command;
use std::time::Duration;

use containers::sidecar::{ServiceHealth, SidecarEngine, SidecarSpec, Volume};
use containers::{
    ContainerEngine, ContainerExtras, ContainerId, ContainerRole, DockerOptions, Error, ListedState, options,
};
use domain::{Fence, RepoId, Resources};
use futures::{StreamExt, TryStreamExt};
use job_protocol::permit::{self, Permit};

use crate::container;
use crate::container::{Bench, IMAGE, Result, lease};

const PATIENCE: Duration = Duration::from_secs(60);

fn words(words: &[&str]) -> Option<Vec<String>> {
    Some(words.iter().map(|word| (*word).to_owned()).collect())
}

impl Bench {
    fn permit(&self, until_ms: u64) -> Result {
        let permit = Permit { until_ms, paused_ms: 0 };
        Ok(fs::write(self.dir.path().join(permit::FILE), permit.encode())?)
    }

    pub fn sidecar_spec(&self, part: ContainerRole, command: &[&str], options: &str) -> Result<SidecarSpec> {
        self.permit(u64::MAX)?;
        Ok(SidecarSpec {
            attempt: self.attempt,
            fence: Fence(7),
            part,
            image: IMAGE.to_owned(),
            permit: self.dir.path().join(permit::FILE),
            mounts: Vec::new(),
            workdir: None,
            env: vec![("WHO".to_owned(), "you".to_owned())],
            entrypoint: None,
            command: words(command),
            resources: Resources { cpu_millis: 500, memory_mib: 64 },
            pids: 64,
            slot: 0,
            extras: ContainerExtras { options: options::parse(options)?, ..ContainerExtras::default() },
            lease: lease(),
        })
    }

    async fn wait_for_health(
        &self,
        id: &ContainerId,
        holds: impl Fn(&ServiceHealth) -> bool,
    ) -> Result<ServiceHealth> {
        let polling = async {
            loop {
                let health = self.executor.service_health(id).await?;
                if holds(&health) {
                    return Ok::<_, Error>(health);
                }
                tokio::task::yield_now().await;
            }
        };
        Ok(tokio::time::timeout(PATIENCE, polling).await??)
    }
}

fn service(name: &str) -> ContainerRole {
    ContainerRole::Service(name.to_owned())
}

#[tokio::test]
async fn service_is_reachable_by_name_and_listed_with_its_attempt() -> Result {
    let bench = Bench::new(21, DockerOptions::default())?;
    let health_check =
        "--health-cmd 'test -e /tmp/up' --health-interval 100ms --health-retries 600 --network-alias other";
    let script = "echo $WHO > /tmp/who; httpd -p 8080 -h /tmp; until test -e /tmp/go; do sleep 0.1; done; touch /tmp/up; sleep 600";
    let spec = bench.sidecar_spec(service("web"), &["sh", "-c", script], health_check)?;
    let (web, _) = bench.executor.start_sidecar(spec.clone(), false).await?;
    assert_eq!(bench.executor.service_health(&web).await?, ServiceHealth::Starting);
    // A restarted node asks again and gets the same container.
    assert_eq!(bench.executor.start_sidecar(spec, false).await?.0, web);
    assert!(Command::new("docker").args(["exec", &web.0, "touch", "/tmp/go"]).status()?.success());
    bench.wait_for_health(&web, |health| *health == ServiceHealth::Healthy).await?;
    bench.plan("wget -qO- http://web:8080/who http://other:8080/who > got", 500)?;
    let own = bench.executor.start(bench.spec(IMAGE, 0)).await?;
    assert_eq!(bench.executor.wait(&own).await?.code, 0);
    assert_eq!(fs::read_to_string(bench.dir.path().join("workspace/got"))?, "you\nyou\n");
    let mut found: Vec<_> =
        bench.executor.list().await?.into_iter().map(|f| (f.part, f.state, f.fence)).collect();
    found.sort_by(|a, b| a.0.cmp(&b.0));
    let wanted = [
        (ContainerRole::Job, ListedState::Ended, Fence(7)),
        (service("web"), ListedState::Running, Fence(7)),
    ];
    assert_eq!(found, wanted);
    Ok(())
}

/// The node was away in the meantime.
#[tokio::test]
async fn step_output_is_read_again_from_the_start_after_a_node_restart() -> Result {
    let bench = Bench::new(28, DockerOptions::default())?;
    let script = "echo one; until test -e /tmp/go; do sleep 0.05; done; echo two >&2; exit 3";
    let spec = bench.sidecar_spec(ContainerRole::Step(4), &["sh", "-c", script], "")?;
    let (id, mut output) = bench.executor.start_sidecar(spec.clone(), true).await?;
    assert_eq!(output.next().await.transpose()?.as_deref(), Some(&b"one\n"[..]));
    drop(output);
    let (same, running) = bench.executor.start_sidecar(spec.clone(), true).await?;
    assert_eq!(same, id);
    assert!(Command::new("docker").args(["exec", &id.0, "touch", "/tmp/go"]).status()?.success());
    let whole = |output: containers::sidecar::Bytestream| {
        tokio::time::timeout(PATIENCE, output.map_ok(|bytes| bytes.to_vec()).try_concat())
    };
    assert_eq!(whole(running).await??, b"one\ntwo\n");
    assert_eq!(bench.executor.wait(&id).await?.code, 3);
    let (_, ended) = bench.executor.start_sidecar(spec, true).await?;
    assert_eq!(whole(ended).await??, b"one\ntwo\n");
    assert_eq!(bench.executor.wait(&id).await?.code, 3);
    Ok(())
}

#[tokio::test]
async fn service_ends_with_the_permit_of_its_job() -> Result {
    let bench = Bench::new(22, DockerOptions::default())?;
    let spec =
        bench.sidecar_spec(service("db"), &["sh", "-c", "setsid sleep 600 & echo up; sleep 600"], "")?;
    let (db, output) = bench.executor.start_sidecar(spec, true).await?;
    // The output starts with its first byte.
    let mut output = output;
    assert_eq!(output.next().await.transpose()?.as_deref(), Some(&b"up\n"[..]));
    let file = fs::OpenOptions::new().write(true).open(bench.dir.path().join(permit::FILE))?;
    std::os::unix::fs::FileExt::write_all_at(&file, &Permit { until_ms: 1, paused_ms: 0 }.encode(), 0)?;
    let ServiceHealth::Ended(exit) =
        bench.wait_for_health(&db, |health| matches!(health, ServiceHealth::Ended(_))).await?
    else {
        return Err("it did not end".into());
    };
    assert_eq!(exit.code, i64::from(permit::EXPIRED_EXIT_CODE));
    Ok(())
}

#[tokio::test]
async fn unhealthy_or_ended_service_is_reported_with_its_last_output() -> Result {
    let bench = Bench::new(23, DockerOptions::default())?;
    let ill = "--health-cmd 'echo no way; exit 1' --health-interval 50ms --health-retries 2";
    let spec = bench.sidecar_spec(service("ill"), &["sleep", "600"], ill)?;
    let (id, _) = bench.executor.start_sidecar(spec, false).await?;
    let health = bench.wait_for_health(&id, |health| *health != ServiceHealth::Starting).await?;
    assert_eq!(health, ServiceHealth::Unhealthy("no way".to_owned()));
    let spec = bench.sidecar_spec(service("dead"), &["sh", "-c", "echo one; echo two >&2; exit 3"], "")?;
    let (id, _) = bench.executor.start_sidecar(spec, false).await?;
    let health = bench.wait_for_health(&id, |health| matches!(health, ServiceHealth::Ended(_))).await?;
    assert!(matches!(&health, ServiceHealth::Ended(exit) if exit.code == 3), "{health:?}");
    let last = String::from_utf8(bench.executor.last_output(&id, 100).await?)?;
    assert!(last.contains("one\n") && last.contains("two\n"), "{last}");
    let absent = bench.sidecar_spec(service("absent"), &["/no/such/program"], "")?;
    let (id, output) = bench.executor.start_sidecar(absent, true).await?;
    let output: Vec<_> = output.try_collect().await?;
    let said = String::from_utf8(output.concat())?;
    assert!(said.contains("cannot run /no/such/program"), "{said}");
    assert_eq!(bench.executor.wait(&id).await?.code, 127);
    Ok(())
}

#[tokio::test]
async fn service_options_apply_and_cannot_exceed_the_limits() -> Result {
    let bench = Bench::new(24, DockerOptions::default())?;
    let options = "--hostname db --user 99:98 --workdir /tmp --shm-size 1m --tmpfs /scratch:size=1m \
                   --ulimit nofile=77:78 --memory 32m --cpus 0.25 --label a=b --read-only -e X='1 2'";
    let script =
        "hostname; id -u; id -g; pwd; ulimit -n; echo \"$X\"; touch /nowhere 2>/dev/null || echo read-only";
    let spec = bench.sidecar_spec(service("db"), &["sh", "-c", script], options)?;
    let (id, output) = bench.executor.start_sidecar(spec, true).await?;
    let said: Vec<_> = output.try_collect().await?;
    let said = String::from_utf8(said.concat())?;
    assert!(said.starts_with("db\n99\n98\n/tmp\n77\n1 2\n") && said.ends_with("read-only\n"), "{said}");
    let seen = container::said(&["inspect", &id.0])?;
    let seen: serde_json::Value = serde_json::from_str(&seen)?;
    let host = &seen[0]["HostConfig"];
    let labels = &seen[0]["Config"]["Labels"];
    let expected = serde_json::json!({
        "Privileged": false, "SecurityOpt": ["no-new-privileges"], "PidsLimit": 64,
        "Memory": 32 << 20, "MemorySwap": 32 << 20, "NanoCpus": 250_000_000, "IpcMode": "private", "PidMode": "",
        "ShmSize": 1 << 20, "UTSMode": "", "UsernsMode": "",
    });
    container::assert_confined(host, &expected)?;
    assert!(host["Tmpfs"]["/scratch"].as_str().is_some_and(|options| options.contains("size=1m")), "{host}");
    assert_eq!((&labels["a"], &labels["troupe.part"]), (&"b".into(), &"service:db".into()));
    assert_eq!(container::networks(&seen[0]), [format!("troupe-{}-slot-0", bench.node)]);
    for greedy in ["--memory 65m", "--cpus 0.6"] {
        let spec = bench.sidecar_spec(service("greedy"), &["true"], greedy)?;
        let error = bench.executor.start_sidecar(spec, false).await.err().ok_or(greedy)?;
        assert!(
            matches!(&error, Error::NotAllowed { why, .. } if why.contains("exceeds the limit")),
            "{error}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn harmless_options_reach_the_container() -> Result {
    let bench = Bench::new(29, DockerOptions::default())?;
    let options = "--init --ipc=host --restart always --health-start-interval 1s --add-host a.test:192.0.2.1 \
                   --dns-search corp.test --group-add 4321 --cap-drop ALL --cap-add CHOWN \
                   --sysctl net.core.somaxconn=777 --mount type=tmpfs,destination=/data,tmpfs-size=1m";
    let script = "cat /etc/hosts /etc/resolv.conf; id -G; grep CapBnd /proc/self/status; grep /data /proc/mounts; \
                  echo backlog $(cat /proc/sys/net/core/somaxconn)";
    let spec = bench.sidecar_spec(ContainerRole::Step(0), &["sh", "-c", script], options)?;
    let (id, output) = bench.executor.start_sidecar(spec, true).await?;
    let said: Vec<_> = output.try_collect().await?;
    bench.executor.remove(&id).await?;
    let said = String::from_utf8(said.concat())?;
    for wanted in [
        "192.0.2.1\ta.test",
        "search corp.test",
        " 4321",
        "CapBnd:\t0000000000000001",
        "tmpfs /data",
        "size=1024k",
        "backlog 777",
    ] {
        assert!(said.contains(wanted), "{wanted}: {said}");
    }
    Ok(())
}

#[tokio::test]
async fn volume_outlives_its_container_and_belongs_to_one_repository() -> Result {
    let bench = Bench::new(25, DockerOptions::default())?;
    let run = async |step: u16, repo: u128, script: &str| -> Result<String> {
        let mut spec = bench.sidecar_spec(ContainerRole::Step(step), &["sh", "-c", script], "")?;
        spec.extras.volumes = vec![Volume::parse("data:/data", Some(RepoId(repo)))?];
        let (id, output) = bench.executor.start_sidecar(spec, true).await?;
        let said: Vec<_> = output.try_collect().await?;
        bench.executor.wait(&id).await?;
        bench.executor.remove(&id).await?;
        Ok(String::from_utf8(said.concat())?)
    };
    assert_eq!(run(0, 1, "echo kept > /data/x; ls /data").await?, "x\n");
    assert_eq!(run(1, 1, "cat /data/x").await?, "kept\n");
    assert_eq!(run(2, 2, "ls /data").await?, "");
    let volumes =
        || container::said(&["volume", "ls", "-q", "--filter", &format!("label=troupe.node={}", bench.node)]);
    assert_eq!(volumes()?.lines().count(), 2);
    bench.executor.forget_volumes(&|repo| repo == RepoId(1)).await?;
    assert_eq!(volumes()?.lines().count(), 1);
    bench.executor.forget_volumes(&|_| false).await?;
    assert_eq!(volumes()?, "");
    Ok(())
}

#[tokio::test]
async fn files_are_copied_from_and_to_a_container() -> Result {
    let bench = Bench::new(26, DockerOptions::default())?;
    let spec = bench.sidecar_spec(
        ContainerRole::Step(0),
        &["sh", "-c", "mkdir -p /srv/.x; echo hello > /srv/.x/y; echo up; sleep 600"],
        "",
    )?;
    let (id, mut output) = bench.executor.start_sidecar(spec, true).await?;
    assert_eq!(output.next().await.transpose()?.as_deref(), Some(&b"up\n"[..]));
    assert!(bench.executor.download(&id, "/srv/absent").await?.is_none());
    let tar = bench.executor.download(&id, "/srv/.x").await?.ok_or("not there")?;
    let tar: Vec<_> = tar.try_collect().await?;
    let tar = tar.concat();
    assert!(tar.windows(6).any(|bytes| bytes == b"hello\n"));
    let parts = futures::stream::iter([Ok(bytes::Bytes::from(tar))]).boxed();
    bench.executor.upload(&id, parts).await?;
    assert_eq!(container::said(&["exec", &id.0, "cat", "/.x/y"])?, "hello");
    let made = bench.executor.settings(&id).await?;
    assert!(made.env.contains(&("WHO".to_owned(), "you".to_owned())) && made.user.is_empty(), "{made:?}");
    // Pausing the job's container pauses both, and resuming it resumes both.
    bench.plan("sleep 600", 500)?;
    let own = bench.executor.start(bench.spec(IMAGE, 0)).await?;
    bench.executor.pause(&own).await?;
    let states = async || -> Result<Vec<ListedState>> {
        Ok(bench.executor.list().await?.into_iter().map(|found| found.state).collect())
    };
    assert_eq!(states().await?, [ListedState::Paused; 2]);
    bench.executor.unpause(&own).await?;
    assert_eq!(states().await?, [ListedState::Running; 2]);
    Ok(())
}
