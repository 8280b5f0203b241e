//! Tests when and from where images are pulled, with a real engine and registries of the test's own on loopback.

use std::time::Duration;

use containers::{ContainerEngine, DockerEngine, DockerOptions, Error, Registry, SidecarEngine};

use crate::container::{Bench, IMAGE, Result, said};

fn always() -> DockerOptions {
    DockerOptions { pull_after: Duration::ZERO, pull_pauses: [Duration::ZERO; 3], ..DockerOptions::default() }
}

#[tokio::test]
async fn moved_tag_is_pulled_again_and_the_copy_serves_while_the_registry_is_down() -> Result {
    let mut bench = Bench::new(90, always())?;
    let registry = bench.registry()?;
    let name = bench.publish(&registry, "moves")?;
    bench.executor.ensure_image(&name).await?;
    let first = bench.executor.image_id(&name).await?;
    bench.images.push(first.clone());
    said(&["tag", IMAGE, &name])?;
    said(&["push", &name])?;
    // Somebody else has put it there now, so no registry may replace it.
    bench.executor.ensure_image(&name).await?;
    said(&["tag", &first, &name])?;
    bench.executor.ensure_image(&name).await?;
    assert_ne!(bench.executor.image_id(&name).await?, first);

    let kept = bench.publish(&registry, "stays")?;
    let credentials = |password: &str| ("me".to_owned(), password.to_owned());
    bench.executor.ensure_image(&kept).await?;
    bench.executor.ensure_image_as(&kept, Some(&credentials("right"))).await?;
    let server = said(&["ps", "--quiet", &format!("--filter=label=troupe.node={}", bench.node)])?;
    said(&["kill", &server])?;
    bench.executor.ensure_image(&kept).await?;
    bench.executor.ensure_image_as(&kept, Some(&credentials("right"))).await?;
    let refused = bench.executor.ensure_image_as(&kept, Some(&credentials("other"))).await;
    assert!(matches!(refused, Err(Error::ImageMissing { .. })), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn image_comes_from_the_mirror_under_its_own_name() -> Result {
    let mut bench = Bench::new(91, always())?;
    let mirror = bench.registry()?;
    let origin = "127.0.0.1:1";
    let there = bench.publish(&mirror, "far/tool")?;
    let registry = Registry { mirror: format!("{mirror}/far"), ..Registry::default() };
    let options = DockerOptions { registries: [(origin.to_owned(), registry)].into(), ..always() };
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
    let mut bench = Bench::new(92, always())?;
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
    let options = DockerOptions { registries: [(host, registry)].into(), ..always() };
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
