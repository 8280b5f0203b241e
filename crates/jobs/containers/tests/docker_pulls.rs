//! Tests when and from where images are pulled, with a real engine and registries of the test's own on loopback.

use std::collections::BTreeMap;
use std::time::Duration;

use containers::{ContainerEngine, DockerEngine, DockerOptions, Error, Freshness, Registry, SidecarEngine};

use crate::container::{Bench, Result, said};

fn without_pauses() -> DockerOptions {
    DockerOptions { pull_pauses: [Duration::ZERO; 3], ..DockerOptions::default() }
}

impl Bench {
    /// Moves a tag in its registry, as another machine would. Returns the new image's id.
    async fn move_tag(&mut self, registry: &str, repository: &str) -> Result<String> {
        let name = format!("{registry}/{repository}:1");
        let old = self.executor.image_id(&name).await?;
        self.push(registry, repository)?;
        let new = self.executor.image_id(&name).await?;
        said(&["tag", &old, &name])?;
        said(&["rmi", &new])?;
        self.images.extend([old, new.clone()]);
        Ok(new)
    }

    async fn id_for_job(&self, image: &str) -> Result<String> {
        let ready = self.executor.ensure_image_as(image, None, Freshness::Recent).await?;
        assert_eq!(ready.warning, None);
        Ok(self.executor.image_id(&ready.name).await?)
    }

    fn restart_with(&mut self, options: DockerOptions) -> Result {
        self.executor =
            DockerEngine::connect_with(self.node, init_binary::install(self.dir.path())?, options)?;
        Ok(())
    }
}

#[tokio::test]
async fn moved_tag_is_pulled_again_also_for_a_configured_image() -> Result {
    let mut bench = Bench::new(90, without_pauses())?;
    let registry = bench.registry()?;
    let name = bench.publish(&registry, "moves")?;
    bench.restart_with(DockerOptions { own_images: vec![name.clone()].into(), ..without_pauses() })?;
    bench.id_for_job(&name).await?;

    let moved = bench.move_tag(&registry, "moves").await?;
    assert_eq!(bench.id_for_job(&name).await?, moved);
    Ok(())
}

#[tokio::test]
async fn image_that_was_pulled_by_hand_keeps_its_tag_and_jobs_get_the_new_one() -> Result {
    let mut bench = Bench::new(134, without_pauses())?;
    let registry = bench.registry()?;
    let name = bench.publish(&registry, "tools")?;
    said(&["pull", &name])?;
    let by_hand = bench.executor.image_id(&name).await?;
    assert_eq!(bench.id_for_job(&name).await?, by_hand);

    let moved = bench.move_tag(&registry, "tools").await?;
    assert_eq!(bench.id_for_job(&name).await?, moved);
    assert_eq!(bench.executor.image_id(&name).await?, by_hand);

    // An image that never was in the registry stays, whatever its name is.
    let built = bench.image("ENV BUILT=here")?;
    said(&["tag", &built, &name])?;
    assert_eq!(bench.id_for_job(&name).await?, bench.executor.image_id(&built).await?);
    Ok(())
}

#[tokio::test]
async fn outage_leaves_only_an_image_that_was_confirmed_within_a_day_and_none_for_a_release() -> Result {
    let mut bench = Bench::new(135, without_pauses())?;
    let file = bench.dir.path().join("confirmed-images");
    let ledger = Some(bench.dir.path().join("brought"));
    let options = DockerOptions { confirmations: Some(file.clone()), ledger, ..without_pauses() };
    bench.restart_with(options.clone())?;
    let registry = bench.registry()?;
    let name = bench.publish(&registry, "stays")?;
    let login = |password: &str| ("me".to_owned(), password.to_owned());
    bench.id_for_job(&name).await?;
    bench.executor.ensure_image_as(&name, Some(&login("right")), Freshness::Recent).await?;
    let server = said(&["ps", "--quiet", &format!("--filter=label=troupe.node={}", bench.node)])?;
    said(&["kill", &server])?;

    bench.executor.ensure_image_as(&name, Some(&login("right")), Freshness::Recent).await?;
    let refused = bench.executor.ensure_image_as(&name, Some(&login("other")), Freshness::Recent).await;
    assert!(matches!(refused, Err(Error::ImageMissing { .. })), "{refused:?}");

    bench.restart_with(options.clone())?;
    let recent = bench.executor.ensure_image_as(&name, None, Freshness::Recent).await?;
    assert!(recent.warning.is_some_and(|warning| warning.contains("as its registry confirmed it")));
    let release = bench.executor.ensure_image_as(&name, None, Freshness::Confirmed).await;
    assert!(matches!(release, Err(Error::ImageMissing { .. })), "{release:?}");

    let saved = std::fs::read_to_string(&file)?;
    let (answer, asked_at) = saved.trim().rsplit_once(' ').ok_or("no time")?;
    std::fs::write(&file, format!("{answer} {}\n", asked_at.parse::<u64>()? - 25 * 3_600_000_000))?;
    bench.restart_with(options)?;
    let old = bench.executor.ensure_image_as(&name, None, Freshness::Recent).await;
    assert!(matches!(old, Err(Error::ImageMissing { .. })), "{old:?}");
    assert!(bench.executor.ensure_image_as(&name, None, Freshness::Any).await?.warning.is_some());
    Ok(())
}

#[tokio::test]
async fn image_comes_from_the_mirror_under_its_own_name() -> Result {
    let mut bench = Bench::new(91, without_pauses())?;
    let mirror = bench.registry()?;
    let origin = "127.0.0.1:1";
    let there = bench.publish(&mirror, "far/tool")?;
    let registry = Registry { mirror: format!("{mirror}/far"), ..Registry::default() };
    let registries = BTreeMap::from([(origin.to_owned(), registry)]).into();
    let options = DockerOptions { registries, ..without_pauses() };
    bench.executor =
        DockerEngine::connect_with(bench.node, init_binary::install(bench.dir.path())?, options)?;
    let name = format!("{origin}/tool:1");
    bench.images.push(name.clone());
    bench.executor.ensure_image(&name).await?;
    assert_eq!(bench.executor.image_id(&name).await?, bench.executor.image_id(&there).await?);
    let error = bench.executor.ensure_image(&format!("{origin}/absent")).await.err().ok_or("it is there")?;
    assert!(error.to_string().contains("its mirror failed, too"), "{error}");
    Ok(())
}

#[tokio::test]
async fn registry_gets_the_password_that_its_file_has_now() -> Result {
    let mut bench = Bench::new(92, without_pauses())?;
    let volume = format!("troupe-test-{}", bench.node);
    said(&["volume", "create", &format!("--label=troupe.node={}", bench.node), &volume])?;
    let store = format!("--volume={volume}:/var/lib/registry");
    let open = bench.registry_with(&[&store])?;
    bench.publish(&open, "private")?;
    // The user `me` with the password `right???`, which has a `/` in base64.
    let users = bench.dir.path().join("users");
    std::fs::write(&users, "me:$2b$04$9FXMo2TEtL3QvuovSzvtp.epam.gfVE/6u4kFOviy2WQL/WKe1omm\n")?;
    let host = bench.registry_with(&[
        &store,
        &format!("--volume={}:/users", users.display()),
        "--env=REGISTRY_AUTH=htpasswd",
        "--env=REGISTRY_AUTH_HTPASSWD_REALM=test",
        "--env=REGISTRY_AUTH_HTPASSWD_PATH=/users",
    ])?;
    let name = format!("{host}/private:1");
    let password_file = bench.dir.path().join("password");
    let registry =
        Registry { user: "me".to_owned(), password_file: password_file.clone(), ..Registry::default() };
    let options = DockerOptions { registries: BTreeMap::from([(host, registry)]).into(), ..without_pauses() };
    bench.executor =
        DockerEngine::connect_with(bench.node, init_binary::install(bench.dir.path())?, options)?;
    bench.images.push(name.clone());
    let error = bench.executor.ensure_image(&name).await.err().ok_or("it needs no file")?;
    assert!(error.to_string().contains("read the password of a registry"), "{error}");
    std::fs::write(&password_file, "wrong\n")?;
    let error = bench.executor.ensure_image(&name).await.err().ok_or("it takes any password")?;
    assert!(matches!(error, containers::Error::ImageMissing { .. }), "{error}");
    // As an editor on Windows saves it.
    std::fs::write(&password_file, "\u{feff}right???\r\n")?;
    Ok(bench.executor.ensure_image(&name).await?)
}
