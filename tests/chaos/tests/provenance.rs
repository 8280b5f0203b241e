//! Statements and rebuilds on three nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use chaos::cluster::{Cluster, Plan, text};
use chaos::project::package;
use chaos::push::{Webhook, register, run_of};
use chaos::until;
use fixtures::GitServer;

fn workflow(more: &str, script: &str) -> String {
    let upload = "{ uses: actions/upload-artifact@v4, with: { name: dist, path: dist } }";
    format!(
        "on: push\njobs:\n  build:\n    runs-on: linux\n    {more}\n    steps: [uses: actions/checkout@v4, run: '{script}', {upload}]\n"
    )
}

async fn push(cluster: &Cluster, commit: &str) -> String {
    let run =
        run_of(&cluster.nodes[0], &Webhook::push(commit, commit).accepted(&cluster.nodes[0]).await).await;
    assert_eq!(
        cluster.finished(0, &run).await["outcome"],
        "succeeded",
        "{}",
        cluster.nodes[0].log_of(&format!("{run}.0/1")).await
    );
    run
}

/// Saves `dist`, its statement and the key.
fn download(cluster: &Cluster, node: usize, run: &str, dir: &Path) {
    let cli = |args: &[&str]| cluster.nodes[node].cli(args).expect_success();
    cli(&["artifacts", run, "--download", text(dir)]);
    fs::write(dir.join("dist.intoto.jsonl"), cli(&["provenance", "get", run])).unwrap();
    fs::write(dir.join("troupe.pub"), cli(&["provenance", "key"])).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn marked_jobs_are_reproduced_and_their_statements_survive_the_leader() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    let git =
        GitServer::start(&workflow("x-troupe: { reproduce: true }", "mkdir dist; cp note dist")).unwrap();
    register(&cluster, &git).await;
    let mut runs = Vec::new();
    for note in ["one", "two", "three"] {
        runs.push(push(&cluster, &git.commit("note", note).unwrap()).await);
    }
    let leader = cluster.leader().await;
    let (other, _) = cluster.others(leader);
    cluster.nodes[leader].kill();
    for run in &runs {
        until("the job is reproduced", async || {
            (cluster.nodes[other].try_get(&format!("/v1/runs/{run}")).await?["rebuilds"][0]["result"]
                == "reproduced")
                .then_some(())
        })
        .await;
        let dir = tempfile::tempdir().unwrap();
        download(&cluster, other, run, dir.path());
        let file = dir.path().join("dist/note");
        let key = dir.path().join("troupe.pub");
        let said = cluster.nodes[other]
            .cli(&["verify", text(&file), "--key", text(&key), "--reproduced"])
            .expect_success();
        assert!(said.contains("reproduced on two nodes"), "{said}");
        let found = cluster.nodes[other].cli(&["provenance", "find", text(&file)]).expect_success();
        assert_eq!(found.matches(run).count(), 1, "{found}");
    }
}

/// Needs root, micromamba and Debian's source packages.
#[tokio::test(flavor = "multi_thread")]
async fn lz4_is_reproduced_and_cosign_accepts_it_offline() {
    const BUILD: &str = "make -C lib CFLAGS=-O1 && make -C programs lz4-release CFLAGS=-O1 && mkdir dist && cp programs/lz4 dist && tar --mtime=@0 -czf dist/lz4.tar.gz programs/lz4 LICENSE";
    let dir = tempfile::tempdir().unwrap();
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts");
    let dir = dir.path();
    package::said(dir, text(&scripts.join("base-image.sh")), &["debian"]);
    package::said(
        dir,
        "micromamba",
        &["create", "-q", "-y", "-p", "./cosign", "-c", "conda-forge", "cosign"],
    );
    let git = GitServer::start(&workflow("container: troupe/debian:local", BUILD)).unwrap();
    package::said(
        &package::source(dir),
        "cp",
        &["-r", "lib", "programs", "Makefile.inc", "LICENSE", text(&git.repo())],
    );
    let cluster = Cluster::start_with(&Plan::docker(3).patient()).await;
    register(&cluster, &git).await;

    let run = push(&cluster, &git.commit("note", "").unwrap()).await;
    let said = cluster.nodes[0].cli(&["rebuild", &run]).expect_success();
    println!("{said}");
    assert!(said.contains("2 files reproduced on two nodes"));

    download(&cluster, 0, &run, dir);
    let cosign = "cosign/bin/cosign verify-blob-attestation --key troupe.pub --signature dist.intoto.jsonl --type slsaprovenance1 --private-infrastructure dist/lz4";
    let troupe = format!("{} verify dist/lz4 --key troupe.pub --reproduced", text(&chaos::binary::troupe()));
    let accepts = |line: &str| {
        Command::new("unshare")
            .arg("--net")
            .args(line.split(' '))
            .current_dir(dir)
            .status()
            .unwrap()
            .success()
    };
    assert_eq!([cosign, &troupe].map(accepts), [true, true]);
    let mut bytes = fs::read(dir.join("dist/lz4")).unwrap();
    bytes[1000] ^= 1;
    fs::write(dir.join("dist/lz4"), bytes).unwrap();
    assert_eq!([cosign, &troupe].map(accepts), [false, false]);

    let source = fs::read_to_string(git.repo().join("programs/lz4cli.c")).unwrap();
    let planted = git
        .commit("programs/lz4cli.c", &(source + "const char stamp[] = \"built at \" __TIME__;\n"))
        .unwrap();
    let said = cluster.nodes[0].cli(&["rebuild", &push(&cluster, &planted).await]);
    println!("{}", said.out);
    assert_eq!(said.code, 1);
    for words in ["dist/lz4: byte ", "dist/lz4.tar.gz > programs/lz4: byte ", "built at "] {
        assert!(said.out.contains(words), "{words}");
    }
}
