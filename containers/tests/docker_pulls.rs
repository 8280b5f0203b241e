//! Tests when and from where images are pulled, with a real engine and registries of the test's own on loopback.

use std::time::Duration;

use containers::{Beside, DockerExecutor, DockerOptions, Executor, Registry, init_binary};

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
    assert!(bench.executor.ensure_image_as(&kept, Some(&credentials("other"))).await.is_err());
    Ok(())
}

#[tokio::test]
async fn image_comes_from_the_mirror_under_its_own_name() -> Result {
    let mut bench = Bench::new(91, always())?;
    let (mirror, origin) = (bench.registry()?, "127.0.0.1:1");
    let there = bench.publish(&mirror, "far/tool")?;
    let registry = Registry { mirror: format!("{mirror}/far"), ..Registry::default() };
    let options = DockerOptions { registries: [(origin.to_owned(), registry)].into(), ..always() };
    bench.executor =
        DockerExecutor::connect_with(bench.node, init_binary::install(bench.dir.path())?, options)?;
    let name = format!("{origin}/tool:1");
    bench.images.push(name.clone());
    bench.executor.ensure_image(&name).await?;
    assert_eq!(bench.executor.image_id(&name).await?, bench.executor.image_id(&there).await?);
    let error = bench.executor.ensure_image(&format!("{origin}/absent")).await.err().ok_or("it is there")?;
    assert!(error.to_string().contains("its mirror failed, too"), "{error}");
    Ok(())
}
