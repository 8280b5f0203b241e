//! Tests the disk budget with a real engine, and a registry of the test's own on loopback.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use containers::eviction::{Budget, Eviction, EvictionPass, Kind, Reason};
use containers::sidecar::Volume;
use containers::{
    ContainerEngine, ContainerRole, DockerEngine, DockerOptions, Error, Freshness, SidecarEngine,
};
use domain::{RepoId, Resources};

use crate::container::{Bench, IMAGE, Result, build_of, docker, is_podman, said};

/// The size of each image and volume of these tests.
const SIZE: u64 = 1 << 20;
/// No grace, and a disk that is never low, however full this machine is.
const ROOMY: Budget = Budget { bytes: Some(u64::MAX), low: Some(0), reserve: 0, grace: Duration::ZERO };
const LOW_DISK: Budget = Budget { reserve: u64::MAX, ..ROOMY };

/// Has room for this many images or volumes.
const fn room_for(count: u64) -> Budget {
    Budget { bytes: Some(count * SIZE + SIZE / 2), ..ROOMY }
}

impl Bench {
    fn restart(&mut self, budget: Budget) -> Result {
        let ledger = Some(self.dir.path().join("brought"));
        let options = DockerOptions { budget, ledger, ..DockerOptions::default() };
        self.executor =
            DockerEngine::connect_with(self.node, init_binary::install(self.dir.path())?, options)?;
        Ok(())
    }

    async fn evict(&self, needed: &[String]) -> Result<Vec<Eviction>> {
        let removed = Mutex::new(Vec::new());
        let pass = EvictionPass {
            needed_images: needed,
            keeps_volumes: &|_, _| false,
            mirror_bytes: 0,
            removed: &|one| removed.lock().into_iter().for_each(|mut all| all.push(one.clone())),
            tasks: &Default::default(),
        };
        self.executor.evict(pass).await?;
        // Some engines count a few KiB for an image's metadata.
        let rounded = |one: Eviction| Eviction { bytes: one.bytes - one.bytes % SIZE, ..one };
        Ok(removed.into_inner()?.into_iter().map(rounded).collect())
    }

    /// Starts a registry and returns its address.
    pub fn registry(&self) -> Result<String> {
        self.registry_with(&[])
    }

    /// `options` are for `docker run`.
    pub fn registry_with(&self, options: &[&str]) -> Result<String> {
        let label = format!("--label=troupe.node={}", self.node);
        let run = ["run", "--detach", &label, "--publish=127.0.0.1::5000"];
        let id = said(&[&run, options, &["troupe/registry:local"]].concat())?;
        let address = said(&["port", &id, "5000"])?;
        let answers = || -> std::io::Result<bool> {
            let mut connection = TcpStream::connect(&address)?;
            connection.write_all(b"GET /v2/ HTTP/1.0\r\n\r\n")?;
            Ok(connection.read(&mut [0])? > 0)
        };
        while !answers().unwrap_or(false) {
            assert_eq!(
                said(&["inspect", "--format={{.State.Running}}", &id])?,
                "true",
                "the registry has ended"
            );
        }
        Ok(address)
    }

    /// Puts a new image into the registry, and leaves it in the engine. Returns its name.
    pub fn push(&mut self, registry: &str, repository: &str) -> Result<String> {
        let name = format!("{registry}/{repository}:1");
        let tar = self.dir.path().join("image.tar");
        fs::write(self.dir.path().join("file"), vec![0; usize::try_from(SIZE)?])?;
        assert!(
            Command::new("tar").arg("-cf").arg(&tar).arg("file").current_dir(&self.dir).status()?.success()
        );
        said(&["import", "--message", &name, &tar.to_string_lossy(), &name])?;
        self.images.push(name.clone());
        said(&["push", &name])?;
        Ok(name)
    }

    /// Returns the name of an image that only the registry has.
    pub fn publish(&mut self, registry: &str, repository: &str) -> Result<String> {
        let name = self.push(registry, repository)?;
        said(&["rmi", &name])?;
        Ok(name)
    }
}

fn is_here(image: &str) -> Result<bool> {
    Ok(docker(&["image", "inspect", image])?.status.success())
}

fn names(removed: Vec<Eviction>) -> Vec<String> {
    removed.into_iter().map(|one| one.name).collect()
}

#[tokio::test]
async fn least_recently_used_images_go_until_the_rest_fit_also_after_a_restart() -> Result {
    let mut bench = Bench::new(41, DockerOptions::default())?;
    let registry = bench.registry()?;
    let a = bench.publish(&registry, "a")?;
    let b = bench.publish(&registry, "b")?;
    let c = bench.publish(&registry, "c")?;
    bench.restart(room_for(3))?;
    for image in [&a, &b, &c, &a] {
        bench.executor.ensure_image(image).await?;
    }
    assert_eq!(bench.evict(&[]).await?, []);
    bench.restart(Budget { grace: Duration::from_secs(3600), ..room_for(1) })?;
    assert_eq!(bench.evict(&[]).await?, [], "all were used a moment ago");
    bench.restart(room_for(1))?;
    let expected = |name: &String| Eviction {
        kind: Kind::Image,
        name: name.clone(),
        bytes: SIZE,
        reason: Reason::OverBudget,
    };
    assert_eq!(bench.evict(&[]).await?, [expected(&b), expected(&c)]);
    assert_eq!([is_here(&a)?, is_here(&b)?, is_here(&c)?], [true, false, false]);
    let started = bench.executor.start(bench.spec(&b, 0)).await;
    assert!(matches!(started, Err(Error::ImageGone(_))), "{started:?}");
    Ok(())
}

#[tokio::test]
async fn low_disk_spares_images_that_are_in_use_or_somebody_elses() -> Result {
    let mut bench = Bench::new(42, DockerOptions::default())?;
    let registry = bench.registry()?;
    let there_before = bench.push(&registry, "before")?;
    // The same image was here under another name, which its owner removes later.
    let renamed = bench.push(&registry, "renamed")?;
    let old_name = format!("{registry}/old:1");
    let tagged = bench.publish(&registry, "tagged")?;
    let their_tag = format!("{registry}/theirs:1");
    bench.images.extend([old_name.clone(), their_tag.clone()]);
    said(&["tag", &renamed, &old_name])?;
    said(&["rmi", &renamed])?;
    let used = bench.publish(&registry, "used")?;
    let needed = bench.publish(&registry, "needed")?;
    let idle = bench.publish(&registry, "idle")?;
    bench.restart(LOW_DISK)?;
    let login = ("me".to_owned(), "secret".to_owned());
    bench.executor.ensure_image_as(&there_before, Some(&login), Freshness::Recent).await?;
    for image in [&renamed, &tagged, &used, &needed, &idle] {
        bench.executor.ensure_image(image).await?;
    }
    said(&["rmi", &old_name])?;
    said(&["tag", &tagged, &their_tag])?;
    let container = said(&["create", &format!("--label=troupe.node={}", bench.node), &used, "/file"])?;
    let removed = bench.evict(std::slice::from_ref(&needed)).await?;
    assert_eq!(removed, [Eviction { kind: Kind::Image, name: idle, bytes: SIZE, reason: Reason::DiskLow }]);

    let mut neighbour = Bench::new(43, DockerOptions::default())?;
    neighbour.restart(LOW_DISK)?;
    neighbour.executor.ensure_image(&needed).await?;
    assert_eq!(neighbour.evict(&[]).await?, []);

    said(&["rm", &container])?;
    assert_eq!(names(bench.evict(&[]).await?), [needed, used]);
    for image in [there_before, renamed, tagged, their_tag] {
        assert!(is_here(&image)?, "{image}");
    }
    Ok(())
}

#[tokio::test]
async fn volumes_count_with_their_content_and_stay_while_a_container_has_them() -> Result {
    let mut bench = Bench::new(44, DockerOptions::default())?;
    bench.restart(room_for(2))?;
    for (step, name) in (0..).zip(["kept", "old", "new"]) {
        let fill = format!("head -c {SIZE} /dev/zero >/data/file");
        let mut spec = bench.sidecar_spec(ContainerRole::Step(step), &["sh", "-c", &fill], "")?;
        spec.extras.volumes = vec![Volume::parse(&format!("{name}:/data"), Some(RepoId(1)))?];
        let (id, _) = bench.executor.start_sidecar(spec, false).await?;
        assert_eq!(bench.executor.wait(&id).await?.code, 0);
        if name != "kept" {
            bench.executor.remove(&id).await?;
        }
    }
    let mut neighbour = Bench::new(45, DockerOptions::default())?;
    neighbour.restart(LOW_DISK)?;
    assert_eq!(neighbour.evict(&[]).await?, []);
    let name = |name: &str| format!("troupe-{}-{}-{name}", bench.node, RepoId(1));
    let old = name("old");
    let new = name("new");
    let kept = name("kept");
    let removed = bench.evict(&[]).await?;
    assert_eq!(
        removed,
        [Eviction { kind: Kind::Volume, name: old, bytes: SIZE, reason: Reason::OverBudget }]
    );
    // Volumes have a label, so those of a release without the ledger are found, too.
    fs::remove_file(bench.dir.path().join("brought"))?;
    bench.restart(LOW_DISK)?;
    assert_eq!(bench.evict(&[]).await?, [], "what was just found counts as just used");
    assert_eq!(names(bench.evict(&[]).await?), [new]);
    assert_eq!(
        said(&["volume", "ls", "-q", "--filter", &format!("label=troupe.node={}", bench.node)])?,
        kept
    );
    Ok(())
}

#[tokio::test]
async fn built_image_goes_with_its_stages_but_without_its_base() -> Result {
    let mut bench = Bench::new(46, DockerOptions::default())?;
    bench.restart(LOW_DISK)?;
    let steps = format!("RUN echo {} >/made\nFROM {IMAGE}\nCOPY --from=0 /made /", bench.node);
    let action = bench.action("action", &steps)?;
    let name = bench
        .executor
        .build_image(build_of(bench.attempt, &action, "Dockerfile", Resources::default()), &|_| {})
        .await?;
    let container = said(&["create", &name, "true"])?;
    let stages = names(bench.evict(&[]).await?);
    assert_eq!(stages.len(), usize::from(!is_podman()?), "builds on Podman leave no stages: {stages:?}");
    for stage in stages {
        assert!(stage.starts_with("sha256:") && !is_here(&stage)?, "{stage}");
    }
    said(&["rm", &container])?;
    assert_eq!(names(bench.evict(&[]).await?), std::slice::from_ref(&name));
    assert!(!is_here(&name)? && is_here(IMAGE)?);
    Ok(())
}

#[tokio::test]
async fn steps_of_a_build_go_and_a_base_that_has_lost_its_tag_stays() -> Result {
    let mut bench = Bench::new(47, DockerOptions::default())?;
    bench.restart(LOW_DISK)?;
    let container = said(&["create", &format!("--label=troupe.node={}", bench.node), IMAGE, "true"])?;
    let tag = format!("base-{}:1", bench.node);
    let base = said(&["commit", &container, &tag])?;
    bench.images.extend([tag.clone(), base.clone()]);
    let action = bench.action("action", "")?;
    fs::write(action.join("Dockerfile"), format!("FROM {tag}\nENV A=1\nENV B=2\n"))?;
    let name = bench
        .executor
        .build_image(build_of(bench.attempt, &action, "Dockerfile", Resources::default()), &|_| {})
        .await?;
    let history = match is_podman()? {
        true => bench.executor.image_id(&name).await?,
        false => said(&["history", "--quiet", "--no-trunc", &name])?,
    };
    let steps: Vec<_> = history.lines().take_while(|id| *id != base).collect();
    assert!(steps.len() > 2 || is_podman()?, "{history}");
    said(&["tag", IMAGE, &tag])?;
    // The last step is an item of its own, and waits for the image that is built on it.
    let removed = [names(bench.evict(&[]).await?), names(bench.evict(&[]).await?)].concat();
    assert!(removed.contains(&name), "{removed:?}");
    for step in steps {
        assert!(!is_here(step)?, "{step}");
    }
    assert!(is_here(&base)?);
    Ok(())
}

#[tokio::test]
async fn image_that_somebody_else_pulls_by_digest_stays() -> Result {
    let mut bench = Bench::new(48, DockerOptions::default())?;
    let registry = bench.registry()?;
    let ours = bench.push(&registry, "ours")?;
    let theirs = format!("{registry}/theirs");
    said(&["tag", &ours, &theirs])?;
    let pushed = said(&["push", &theirs])?;
    let digest = pushed.split_whitespace().skip_while(|word| *word != "digest:").nth(1).ok_or("no digest")?;
    let digest = &format!("{theirs}@{digest}");
    said(&["rmi", &ours, &theirs])?;
    bench.restart(LOW_DISK)?;
    bench.executor.ensure_image(&ours).await?;
    bench.images.push(digest.to_owned());
    said(&["pull", digest])?;
    assert_eq!(bench.evict(&[]).await?, []);
    said(&["rmi", digest])?;
    assert_eq!(names(bench.evict(&[]).await?), [ours]);
    Ok(())
}

/// Under `scripts/dev/with-engine.sh docker`, the layers are outside of `data-root`.
#[tokio::test]
async fn first_data_directory_has_the_layers_of_jobs() -> Result {
    let bench = Bench::new(97, DockerOptions::default())?;
    let directories = bench.executor.data_directories().await?;
    let mounts = said(&["run", "--rm", "--network=none", IMAGE, "cat", "/proc/self/mountinfo"])?;
    assert!(mounts.contains(&format!("upperdir={}/", directories[0].display())), "{directories:?}: {mounts}");
    assert!(directories.contains(&said(&["info", "--format={{.DockerRootDir}}"])?.into()));
    Ok(())
}
