//! Real compilers in workflows that say nothing about caches.

use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::trust_support::{Ended, Team};

/// Its one job runs the file `script` of a directory. Unlike a container, a plain process has another workspace each time.
struct Project {
    team: Team,
    directory: TempDir,
}

impl Project {
    async fn start(files: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let step = json!({ "run": format!("cd {}; . ./script", directory.path().display()) });
        let workflow = format!("on: push\njobs: {{ test: {{ runs-on: linux, steps: [{step}] }} }}");
        let project = Self { team: Team::start(&workflow, |_| {}).await, directory };
        project.team.set("repo add team/demo --reuse-setup true").await;
        files.iter().for_each(|(path, text)| project.write(path, text));
        project
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.directory.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    async fn push(&self, outcome: &str) -> Ended {
        self.team.git.commit("change", &clock::now().0.to_string()).unwrap();
        let ended = self.team.push("refs/heads/main").await;
        ended.is("protected_ref", outcome);
        ended
    }
}

fn usage(ended: &Ended) -> &Value {
    &ended.run["jobs"][0]["build_cache"]
}

fn count(ended: &Ended, name: &str) -> u64 {
    usage(ended)[name].as_u64().unwrap_or(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn cc_reuses_objects_except_for_a_tag_or_with_own_settings() {
    let script = "export HOME=$RUNNER_TEMP; rm -f a.o; cc -c a.c; cc a.o; echo code $(./a.out; echo $?)";
    let project = Project::start(&[("script", script), ("a.c", "int main(void) { return 0; }")]).await;
    let team = &project.team;
    assert!(count(&project.push("succeeded").await, "stored") > 0);
    let second = project.push("succeeded").await;
    assert!(count(&second, "hits") > 0 && count(&second, "saved_millis") > 0, "{}", usage(&second));
    let shown = team.set(&format!("run show {}", second.run["id"].as_str().unwrap())).await;
    assert!(shown.contains("test: Build cache: ") && shown.contains("The hits saved about"), "{shown}");

    project.write("a.c", "int main(void) { return missing; }");
    project.push("failed").await.says(0, "missing");
    project.write("a.c", "int main(void) { return 0; }");
    team.in_git(&["tag", "v1"]);
    assert_eq!(usage(&team.push("refs/tags/v1").await), &Value::Null);
    let workflow = std::fs::read_to_string(team.git.repo().join(crate::trust_support::FILE)).unwrap();
    for variable in ["CCACHE_MAXSIZE: 1G", "TROUPE_COMPILER_CACHES: false"] {
        team.git.commit(crate::trust_support::FILE, &format!("env: {{ {variable} }}\n{workflow}")).unwrap();
        assert_eq!(usage(&project.push("succeeded").await), &Value::Null, "{variable}");
    }
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_reuses_packages_but_runs_its_tests() {
    let test = "package a\nimport \"testing\"\nfunc TestOne(t *testing.T) { if One() != 1 { t.Fatal(\"not one\") } }";
    let project = Project::start(&[
        (
            "script",
            "export HOME=$RUNNER_TEMP GOTOOLCHAIN=local GOPROXY=off GOFLAGS=-vet=off; go test .; go test .",
        ),
        ("go.mod", "module a\ngo 1.24"),
        ("a.go", "package a\nfunc One() int { return 1 }"),
        ("a_test.go", test),
    ])
    .await;
    let [first, second] = [project.push("succeeded").await, project.push("succeeded").await];
    assert!(
        count(&second, "hits") > 100 && count(&second, "stored") < count(&first, "stored") / 10,
        "{}",
        usage(&second)
    );
    assert!(!first.logs[0].contains("cached") && !second.logs[0].contains("cached"), "{}", second.logs[0]);
    project.write("a.go", "package a\nfunc One() int { return 22 }");
    project.push("failed").await.says(0, "not one");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cargo_reuses_dependencies_and_survives_a_broken_sccache() {
    let build = format!(
        "rm -rf target; PATH=$PWD/bin:{}:$PATH; cargo run --offline",
        env!("CARGO").trim_end_matches("/cargo")
    );
    let source = "[source.crates-io]\nreplace-with = 'own'\n[source.own]\ndirectory = 'vendor'\n";
    let project = Project::start(&[
        ("script", &build),
        ("Cargo.toml", "package = { name = 'app', edition = '2021' }\ndependencies.dep = '1'"),
        ("src/main.rs", "fn main() { println!(\"got {}\", dep::one()) }"),
        (".cargo/config.toml", source),
        ("vendor/dep/Cargo.toml", "package = { name = 'dep', version = '1.0.0', edition = '2021' }"),
        ("vendor/dep/.cargo-checksum.json", "{\"files\": {}}"),
        ("vendor/dep/src/lib.rs", "pub fn one() -> u8 { 1 }"),
    ])
    .await;
    project.push("succeeded").await.says(0, "got 1");
    assert_eq!(count(project.push("succeeded").await.says(0, "got 1"), "hits"), 1);

    project.write("bin/sccache", "#!/bin/sh\nexit 2");
    assert_eq!(count(project.push("succeeded").await.says(0, "got 1"), "hits"), 0);
    project.write("bin/own", "#!/bin/sh\necho own wrapper >&2; exec \"$@\"");
    project.write(".cargo/config.toml", &format!("{source}[build]\nrustc-wrapper = 'bin/own'"));
    project.push("succeeded").await.says(0, "own wrapper");
    project.team.node.stop().await;
}
