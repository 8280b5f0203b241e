//! Tests building images and looking into them, with a real engine.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use containers::{BuildLayers, ContainerEngine, DockerOptions, Error, ImageBuild, SidecarEngine};
use domain::{AttemptId, Resources};

use crate::container::{Bench, IMAGE, Result, build_of, is_podman, said};

const PATIENCE: Duration = Duration::from_secs(60);
const MOST: Resources = Resources { cpu_millis: 500, memory_mib: 3072 };

impl Bench {
    /// Writes a directory with a Dockerfile that begins with the usual image.
    pub fn action(&self, name: &str, instructions: &str) -> Result<PathBuf> {
        let directory = self.dir.path().join(name);
        fs::create_dir(&directory)?;
        fs::write(directory.join("say"), "hello\n")?;
        fs::write(directory.join("Dockerfile"), format!("FROM {IMAGE}\n{instructions}\n"))?;
        Ok(directory)
    }

    /// Returns the name of the image, or the error, and what the engine said.
    async fn build(&self, from: &Path, dockerfile: &str) -> (std::result::Result<String, Error>, String) {
        let heard = Mutex::new(Vec::new());
        let hear = |text: Vec<u8>| heard.lock().unwrap_or_else(PoisonError::into_inner).extend(text);
        let built = self.executor.build_image(build_of(self.attempt, from, dockerfile, MOST), &hear).await;
        let heard = heard.into_inner().unwrap_or_else(PoisonError::into_inner);
        (built, String::from_utf8_lossy(&heard).into_owned())
    }

    /// Builds for the attempt with this number, and returns the image's file `/stamp`.
    async fn stamp(&self, from: &Path, number: u16, layers: BuildLayers) -> Result<String> {
        let attempt = AttemptId { number, ..self.attempt };
        let build = ImageBuild { layers, ..build_of(attempt, from, "Dockerfile", MOST) };
        let name = self.executor.build_image(build, &|_| {}).await?;
        said(&["run", "--rm", "--network=none", &name, "cat", "/stamp"])
    }

    fn scope(&self, name: &str) -> String {
        format!("{}{name}", self.node)
    }
}

#[tokio::test]
async fn same_content_is_built_once() -> Result {
    let bench = Bench::new(31, DockerOptions::default())?;
    let steps = "COPY say /\nRUN cat /say /say > /twice && echo in a step\nLABEL troupe.node=other";
    let one = bench.action("one", steps)?;
    let two = bench.action("two", steps)?;
    let (first, second) = tokio::join!(bench.build(&one, "Dockerfile"), bench.build(&two, "Dockerfile"));
    let name = first.0?;
    assert_eq!(second.0?, name);
    let (builder, waiter) = if first.1.is_empty() { (second.1, first.1) } else { (first.1, second.1) };
    assert!(builder.to_lowercase().contains("step 1/") && builder.contains("in a step\n"), "{builder}");
    assert_eq!(waiter, "", "it was built a second time");
    assert_eq!(said(&["run", "--rm", "--network=none", &name, "cat", "/twice"])?, "hello\nhello");
    let label = r#"{{index .Config.Labels "troupe.node"}}"#;
    assert_eq!(said(&["image", "inspect", "--format", label, &name])?, bench.node.to_string());
    fs::write(two.join("say"), "bye\n")?;
    assert_ne!(bench.build(&two, "Dockerfile").await.0?, name);
    Ok(())
}

const STAMP: &str = "RUN cat /proc/sys/kernel/random/uuid >/stamp";

#[tokio::test]
async fn run_step_is_reused_only_in_its_scope_and_not_by_a_fresh_build() -> Result {
    let bench = Bench::new(131, DockerOptions::default())?;
    let action = bench.action("action", STAMP)?;
    let shared = |name| BuildLayers::Shared(bench.scope(name));
    let fresh = || BuildLayers::Fresh(Some(bench.scope("main")));

    let first = bench.stamp(&action, 1, shared("main")).await?;
    assert_ne!(bench.stamp(&action, 2, shared("fork")).await?, first);
    let renewed = bench.stamp(&action, 3, fresh()).await?;
    assert_ne!(renewed, first);
    assert_eq!(bench.stamp(&action, 3, fresh()).await?, renewed, "an attempt builds an action once");
    assert_eq!(bench.stamp(&action, 4, shared("main")).await?, renewed);
    Ok(())
}

#[tokio::test]
async fn run_step_of_a_base_image_is_not_reused_in_another_scope() -> Result {
    let mut bench = Bench::new(132, DockerOptions::default())?;
    let base = bench.image(&format!("ONBUILD {STAMP}"))?;
    let action = bench.action("action", "")?;
    fs::write(action.join("Dockerfile"), format!("FROM {base}\n"))?;

    let first = bench.stamp(&action, 1, BuildLayers::Shared(bench.scope("main"))).await?;
    assert_ne!(bench.stamp(&action, 2, BuildLayers::Shared(bench.scope("fork"))).await?, first);
    Ok(())
}

#[tokio::test]
async fn image_without_a_run_step_serves_every_build_until_its_base_changes() -> Result {
    let mut bench = Bench::new(133, DockerOptions::default())?;
    let base = bench.image("ENV BASE=1")?;
    bench.images.push(bench.executor.image_id(&base).await?);
    let action = bench.action("action", "")?;
    fs::write(action.join("Dockerfile"), format!("FROM {base}\nCOPY say /\n"))?;
    let first = bench.build(&action, "Dockerfile").await.0?;

    let fresh = ImageBuild {
        layers: BuildLayers::Fresh(None),
        ..build_of(bench.attempt, &action, "Dockerfile", MOST)
    };
    assert_eq!(bench.executor.build_image(fresh, &|_| {}).await?, first);

    bench.image("ENV BASE=2")?;
    let second = bench.build(&action, "Dockerfile").await.0?;
    assert_eq!(said(&["run", "--rm", "--network=none", &second, "sh", "-c", "echo $BASE"])?, "2");
    Ok(())
}

#[tokio::test]
async fn failed_build_is_refused_with_the_engine_message() -> Result {
    let bench = Bench::new(32, DockerOptions::default())?;
    let bad = bench.action("bad", "RUN echo what went wrong; exit 3")?;
    let (failed, heard) = bench.build(&bad, "Dockerfile").await;
    let refused = |failed: &std::result::Result<String, Error>, words: &str| matches!(failed, Err(Error::Refused { why, .. }) if why.contains(words));
    let words = if is_podman()? { "exit status 3" } else { "returned a non-zero code: 3" };
    assert!(refused(&failed, words), "{failed:?}");
    assert!(heard.contains("what went wrong\n"), "{heard}");
    let (failed, _) = bench.build(&bad, "absent/Dockerfile").await;
    assert!(refused(&failed, "absent/Dockerfile"), "{failed:?}");
    fs::write(bad.join("other"), "NONSENSE\n")?;
    let (failed, _) = bench.build(&bad, "other").await;
    assert!(refused(&failed, if is_podman()? { "requires a FROM" } else { "NONSENSE" }), "{failed:?}");
    Ok(())
}

#[tokio::test]
async fn build_has_a_network_of_its_own_that_is_removed_with_the_slots() -> Result {
    let bench = Bench::new(33, DockerOptions::default())?;
    let action = bench.action("action", "RUN ip -4 -o addr show eth0 | awk '{ print \"at \" $4 }'")?;
    let (built, heard) = bench.build(&action, "Dockerfile").await;
    built?;
    let network = format!("troupe-{}-build-0", bench.node);
    let subnet = said(&["network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", &network])?;
    let prefix = subnet.rsplit_once('.').ok_or("not IPv4")?.0;
    assert!(heard.contains(&format!("at {prefix}.")), "{heard}, but the network is {subnet}");
    bench.executor.forget_slots(1).await?;
    said(&["network", "inspect", &network])?;
    bench.executor.forget_slots(0).await?;
    assert_removed("network", &network)?;
    Ok(())
}

#[tokio::test]
async fn steps_of_a_build_have_the_limits_of_the_job() -> Result {
    let bench = Bench::new(37, DockerOptions::default())?;
    // The files of cgroups 2, then those of cgroups 1.
    let limits = "cd /sys/fs/cgroup; cat memory.max cpu.max || \
         cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us";
    let action = bench.action("action", &format!("RUN echo limits: $({limits})"))?;
    let (built, heard) = bench.build(&action, "Dockerfile").await;
    built?;
    assert!(heard.contains("limits: 3221225472 50000 100000\n"), "{heard}");
    Ok(())
}

#[tokio::test]
async fn stages_and_images_are_found_by_the_engine() -> Result {
    let bench = Bench::new(38, DockerOptions::default())?;
    let steps = format!(
        "RUN echo one \\\n  # a comment\n  > /one\nFROM {IMAGE} AS two\nCOPY --from=0 /one /\n\
         ARG OF=/one\nADD say $OF-said\nFROM two\nCOPY --from={IMAGE} /bin/sh /sh\nRUN cat /one /one-said"
    );
    let action = bench.action("action", &steps)?;
    let (built, heard) = bench.build(&action, "Dockerfile").await;
    let name = built?;
    assert!(heard.contains("one\n") && heard.contains("hello\n"), "{heard}");
    // Its name is for the step that uses it, and neither its name nor its id for a job.
    let id = said(&["image", "inspect", "--format={{.Id}}", &name])?;
    let short = id.trim_start_matches("sha256:").get(..12).ok_or("no id")?;
    for image in [name.as_str(), id.as_str(), short] {
        let had = bench.executor.ensure_image(image).await;
        assert!(matches!(&had, Err(Error::Refused { .. })), "{image}: {had:?}");
    }
    Ok(())
}

#[tokio::test]
async fn cancelled_build_ends_in_the_engine() -> Result {
    let bench = Bench::new(36, DockerOptions::default())?;
    let action = bench.action("action", "RUN echo started; sleep 100")?;
    let begun = tokio::sync::Notify::new();
    let hear = |text: Vec<u8>| {
        if text == b"started\n" {
            begun.notify_one();
        }
    };
    tokio::select! {
        built = bench.executor.build_image(build_of(bench.attempt, &action, "Dockerfile", MOST), &hear) => {
            return Err(format!("{built:?}").into());
        }
        () = begun.notified() => {}
    }
    let network = format!("troupe-{}-build-0", bench.node);
    let ended = async {
        while said(&["network", "inspect", "--format={{len .Containers}}", &network])? != "0" {
            tokio::task::yield_now().await;
        }
        Result::Ok(())
    };
    tokio::time::timeout(PATIENCE, ended).await?
}

#[tokio::test]
async fn built_image_is_removed_with_its_node() -> Result {
    let bench = Bench::new(34, DockerOptions::default())?;
    let action = bench.action("action", "COPY say /")?;
    let name = bench.build(&action, "Dockerfile").await.0?;
    assert_eq!(bench.executor.remove_all(PATIENCE).await?.last(), Some(&format!("the image {name}")));
    assert_eq!(bench.executor.remove_all(PATIENCE).await?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn stages_for_one_attempt_are_removed_with_their_node() -> Result {
    let bench = Bench::new(139, DockerOptions::default())?;
    let action = bench.action("action", &format!("{STAMP}\nFROM {IMAGE}\nCOPY --from=0 /stamp /"))?;
    bench.stamp(&action, 1, BuildLayers::Fresh(None)).await?;
    let label = format!("--filter=label=troupe.node={}", bench.node);
    let stages = || said(&["images", "--quiet", "--filter=dangling=true", &label]);
    assert_eq!(stages()?.is_empty(), is_podman()?, "builds on Podman leave no stages");

    bench.executor.remove_all(PATIENCE).await?;
    assert_eq!(stages()?, "");
    Ok(())
}

#[tokio::test]
async fn files_of_an_image_are_found_before_it_runs() -> Result {
    let mut bench = Bench::new(35, DockerOptions::default())?;
    // A crash has left the container of an earlier look.
    let left = format!("troupe-{}-look", bench.node);
    said(&["create", "--name", &left, IMAGE, "true"])?;
    let image = bench.image("VOLUME /data")?;
    for (path, has) in [("/bin/sh", true), ("/lib/ld-musl-x86_64.so.1", false), ("/usr/bin/env", true)] {
        assert_eq!(bench.executor.image_has(&image, path).await?, has, "{path}");
    }
    assert_removed("container", &left)?;
    let absent = bench.executor.image_has("troupe/never-there:local", "/bin/sh").await;
    assert!(matches!(&absent, Err(Error::ImageGone(why)) if why.contains("No such image")), "{absent:?}");
    Ok(())
}

/// Asserts that the engine does not know an object. Its words for that differ between versions.
fn assert_removed(kind: &str, name: &str) -> Result {
    let refusal = said(&[kind, "inspect", name]).err().ok_or(format!("the {kind} {name} is still there"))?;
    let refusal = refusal.to_string().to_lowercase();
    assert!(refusal.contains("no such") || refusal.contains("not found"), "{refusal}");
    Ok(())
}
