//! Real compilers in workflows that say nothing about caches.

mod build_tools;
mod downloads;

use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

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
        files.iter().for_each(|(path, text)| project.write(path, text));
        project
    }

    /// The job checks the files out before its `steps`, and has a new home each time.
    async fn checked_out(steps: &str, files: &[(&str, &str)]) -> Self {
        let workflow = format!(
            "on: [push, pull_request]\njobs:\n  test:\n    runs-on: linux\n    steps:
      - run: mkdir $RUNNER_TEMP/home; echo HOME=$RUNNER_TEMP/home >>$GITHUB_ENV; echo GRADLE_USER_HOME=$RUNNER_TEMP/gradle >>$GITHUB_ENV
      - uses: actions/checkout@v4\n{steps}"
        );
        let project =
            Self { team: Team::start(&workflow, |_| {}).await, directory: tempfile::tempdir().unwrap() };
        files.iter().for_each(|(path, text)| drop(project.team.git.commit(path, text).unwrap()));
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
async fn cc_finds_the_errors_that_its_preprocessor_hides() {
    // Each source stops compiling when the first text is replaced with the second.
    let cases = [
        (
            "int f(int a) { switch (a) { case 0: a++; /* falls through */ default: a++; } return a; }",
            "falls",
            "walks",
        ),
        ("int f(int a) {\n if (a)\n\t\ta++;\n  a++;\n return a; }", "\t\t", "  "),
        ("#define SAME a == a\nint f(int a) { return SAME; }", "SAME;", "a == a;"),
    ];
    let script =
        "for n in 0 1 2; do gcc -Wall -Wextra -Werror -c $n.c && good=$good$n; done; echo compiled $good.";
    let project = Project::start(&[("script", script)]).await;
    for (number, (source, ..)) in cases.iter().enumerate() {
        project.write(&format!("{number}.c"), &format!("#include \"{number}.h\"\n"));
        project.write(&format!("{number}.h"), source);
    }
    project.push("succeeded").await.says(0, "compiled 012.");
    assert_eq!(count(&project.push("succeeded").await, "hits"), 3);
    for (number, (source, good, bad)) in cases.iter().enumerate() {
        project.write(&format!("{number}.h"), &source.replace(good, bad));
    }
    project.push("succeeded").await.says(0, "compiled .");
    project.team.set("secret set team/demo GITHUB_TOKEN").await;
    project.write("0.h", cases[0].0);
    assert_eq!(count(project.push("succeeded").await.says(0, "compiled 0."), "hits"), 0, "a secret is new");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cc_leaves_assembly_and_unknown_options_to_the_compiler() {
    let script = "rm -f *.o report* *.json.gz
        gcc -c limit.s; gcc -c data.c; gcc -O2 -MD -MT main.o -c main.c; gcc main.o limit.o data.o; ./a.out
        gcc -O2 -fopt-info-all=report1 -c main.c; gcc -aux-info report2 -c main.c; gcc @options -c main.c
        gcc -O2 -fsave-optimization-record -c main.c; echo wrote report* *.json.gz";
    let main = "#include <stdio.h>\nextern char limit, data;
        int main(void) { printf(\"got %d %c\\n\", limit, data); }";
    let project = Project::start(&[
        ("script", script),
        ("options", "-O2 -fopt-info-all=report3"),
        ("main.c", main),
        ("limit.s", ".include \"limits.inc\"\n.data\n.globl limit\nlimit: .byte LIMIT\n"),
        ("data.c", r#"asm(".data; .globl data; data: .inc" "bin\t\"data.bin\"; .text");"#),
    ])
    .await;
    for (hits, limit, data) in [(0, 10, "a"), (1, 99, "b")] {
        project.write("limits.inc", &format!(".set LIMIT, {limit}\n"));
        project.write("data.bin", data);
        let ended = project.push("succeeded").await;
        ended.says(0, &format!("got {limit} {data}")).says(0, "wrote report1 report2 report3 main.");
        assert_eq!(count(&ended, "hits"), hits);
    }
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_reuses_packages_but_runs_its_tests() {
    let test = "package a\nimport \"testing\"\nfunc TestOne(t *testing.T) { if One() != 1 { t.Fatal(\"not one\") } }";
    let steps = "      - run: cd deep/down; GOTOOLCHAIN=local GOPROXY=off go test -vet=off -trimpath .";
    let files = [
        ("deep/down/go.mod", "module a\ngo 1.24"),
        ("deep/down/a.go", "package a\nfunc One() int { return 1 }"),
        ("deep/down/a_test.go", test),
    ];
    let project = Project::checked_out(steps, &files).await;
    project.push("succeeded").await;
    let second = project.push("succeeded").await;
    assert_eq!(count(&second, "hits"), 1);
    assert!(!second.logs[0].contains("(cached)"), "{}", second.logs[0]);
    project.team.git.commit("deep/down/a.go", "package a\nfunc One() int { return 22 }").unwrap();
    project.push("failed").await.says(0, "not one");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_reuses_cgo_and_assembly_of_the_standard_library_but_not_of_the_project() {
    let main = "package main\n// #include \"include/a.h\"\nimport \"C\"\nimport \"a/data\"
        func main() { println(\"got\", C.A, data.A) }";
    let assembly = "#include \"../include/a.h\"\nDATA ·A(SB)/8, $A\nGLOBL ·A(SB), 16, $8\n";
    let script =
        "export GOTOOLCHAIN=local GOPROXY=off CGO_ENABLED=1 CC=gcc GOFLAGS=-trimpath; go build -v; ./a
        grep -h '^const _Ciconst_A' $(go list -compiled -f '{{join .CompiledGoFiles \" \"}}')";
    let files = [
        ("script", script),
        ("go.mod", "module a\ngo 1.24"),
        ("a.go", main),
        ("data/a.go", "package data\nvar A int64"),
        ("data/a.s", assembly),
        ("include/a.h", "#define A 1\n"),
    ];
    let project = Project::checked_out("      - run: sh -e script", &files).await;
    project.push("succeeded").await.says(0, "runtime/cgo").says(0, "internal/cpu").says(0, "got 1 1");
    project.team.git.commit("include/a.h", "#define A 2\n").unwrap();
    let second = project.push("succeeded").await;
    let log = &second.says(0, "got 2 2").says(0, "_Ciconst_A = 0x2").logs[0];
    assert!(!log.contains("runtime/cgo") && !log.contains("internal/cpu"), "{log}");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cargo_reuses_dependencies_of_a_failed_job_but_leaves_a_wrapper_of_the_project_alone() {
    let build = format!(
        "rm -rf target; PATH={}:$PATH; cargo run --offline",
        env!("CARGO").trim_end_matches("/cargo")
    );
    let source = "[source.crates-io]\nreplace-with = 'own'\n[source.own]\ndirectory = 'vendor'\n";
    let project = Project::start(&[
        ("script", &build),
        ("Cargo.toml", "package = { name = 'app', edition = '2021' }\ndependencies.dep = '1'"),
        ("src/main.rs", "fn main() { dep::two() }"),
        (".cargo/config.toml", source),
        ("vendor/dep/Cargo.toml", "package = { name = 'dep', version = '1.0.0', edition = '2021' }"),
        ("vendor/dep/.cargo-checksum.json", "{\"files\": {}}"),
        ("vendor/dep/src/lib.rs", "pub fn one() -> u8 { 1 }"),
    ])
    .await;
    assert_eq!(count(project.push("failed").await.says(0, "cannot find function"), "stored"), 1);
    project.write("src/main.rs", "fn main() { println!(\"got {}\", dep::one()) }");
    let mended = project.push("succeeded").await;
    assert_eq!(usage(mended.says(0, "got 1")), &json!({ "hits": 1, "stored": 0, "saved_millis": 0 }));

    project.write("bin/own", "#!/bin/sh\necho own wrapper >&2; exec \"$@\"");
    project.write(".cargo/config.toml", &format!("{source}[build]\nrustc-wrapper = 'bin/own'"));
    project.push("succeeded").await.says(0, "own wrapper");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_and_maven_find_their_downloads_but_not_what_a_job_has_installed() {
    // A workflow that names `.m2` would be left alone.
    let script = r#"
          mkdir -p proxy/example.com/dep/@v example.com/dep@v1.0.0; echo module example.com/dep >example.com/dep@v1.0.0/go.mod
          cp example.com/dep@v1.0.0/go.mod proxy/example.com/dep/@v/v1.0.0.mod; echo '{"Version": "v1.0.0"}' >proxy/example.com/dep/@v/v1.0.0.info
          git init -q example.com; git -C example.com add .
          git -C example.com archive --format zip --prefix example.com/dep@v1.0.0/ $(git -C example.com write-tree):dep@v1.0.0 >proxy/example.com/dep/@v/v1.0.0.zip
          [ $GITHUB_RUN_NUMBER = 1 ] && proxy=file://$PWD/proxy || proxy=off
          GOPROXY=$proxy GOSUMDB=off GOFLAGS=-modcacherw GOTOOLCHAIN=local go mod download example.com/dep@v1.0.0
          mkdir -p ~/.m2/repository; cd ~/.m2/repository; echo maven has $(ls */*/*.jar) end
          for one in dep/1:central dep/2-SNAPSHOT:central own/1:; do
            mkdir -p ${one%:*}; touch ${one%:*}/a.jar; echo "a.jar>${one#*:}=" >${one%:*}/_remote.repositories
          done"#;
    let sums = "example.com/dep v1.0.0 h1:2cAegjylciANLfPCnX5+LIFDlswlv8FzWzgAvKp69AE=\n";
    let project = Project::checked_out(
        "      - run: sh -e script",
        &[("script", script), ("go.mod", "module a"), ("go.sum", sums), ("pom.xml", "1")],
    )
    .await;
    assert_eq!(count(project.push("succeeded").await.says(0, "maven has end"), "stored"), 2);
    let second = project.push("succeeded").await;
    assert_eq!(
        usage(second.says(0, "maven has dep/1/a.jar end")),
        &json!({ "hits": 2, "stored": 0, "saved_millis": 0 })
    );
    project.team.git.commit("pom.xml", "2").unwrap();
    project.push("succeeded").await.says(0, "maven has end");
    project.team.git.commit("go.sum", "\n").unwrap();
    project.push("failed").await.says(0, "GOPROXY=off");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cargo_finds_its_downloads_but_not_in_a_fork() {
    let registry = tempfile::tempdir().unwrap();
    let (port, _server) = serve(&registry).await;
    let publish = format!(
        r#"mkdir -p dep-1.0.0/src 3/d; touch dep-1.0.0/src/lib.rs
        echo "package = {{ name = 'dep', version = '1.0.0' }}" >dep-1.0.0/Cargo.toml; tar -czf dep.crate dep-1.0.0
        echo '{{"dl": "http://127.0.0.1:{port}/{{crate}}.crate"}}' >config.json
        printf '{{"name": "dep", "vers": "1.0.0", "deps": [], "features": {{}}, "cksum": "%.64s"}}' "$(sha256sum dep.crate)" >3/d/dep"#
    );
    let status = std::process::Command::new("sh").args(["-ec", &publish]).current_dir(&registry).status();
    assert!(status.unwrap().success());
    let source = format!(
        "source.crates-io.replace-with = 'own'\nsource.own.registry = 'sparse+http://127.0.0.1:{port}/'"
    );
    let fetch = format!("{} fetch", env!("CARGO"));
    let release = std::fs::read(registry.path().join("3/d/dep")).unwrap();
    let release: Value = serde_json::from_slice(&release).unwrap();
    let lock = format!(
        "version = 3\n[[package]]\nname = 'app'\nversion = '0.0.0'\ndependencies = ['dep']\n[[package]]\nname = 'dep'
        version = '1.0.0'\nsource = 'registry+https://github.com/rust-lang/crates.io-index'\nchecksum = {}",
        release["cksum"]
    );
    let steps = format!(
        "      - {}",
        json!({ "run": format!("PATH={}:$PATH; {fetch}", env!("CARGO").trim_end_matches("/cargo")), "env": { "CARGO_HOME": "${{ runner.temp }}/cargo" } })
    );
    let files = [
        ("Cargo.toml", "package = { name = 'app', edition = '2021' }\ndependencies.dep = '1'"),
        ("src/lib.rs", ""),
        (".cargo/config.toml", &source),
        ("Cargo.lock", &lock),
    ];
    let project = Project::checked_out(&steps, &files).await;
    assert_eq!(count(&project.push("succeeded").await, "stored"), 1);
    std::fs::remove_file(registry.path().join("dep.crate")).unwrap();
    assert_eq!(count(&project.push("succeeded").await, "hits"), 1);

    let team = &project.team;
    team.commit_at("refs/pull/7/head", "a change");
    let of_fork = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    of_fork.is("fork", "failed").says(0, "failed to download");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_gets_its_directory_in_one_request() {
    let steps = "      - run: GOTOOLCHAIN=local GOPROXY=off go build -v -trimpath";
    let source = "package a\nimport \"unicode/utf8\"\nvar One = utf8.RuneLen('a')";
    let project = Project::checked_out(steps, &[("go.mod", "module a\ngo 1.24"), ("a.go", source)]).await;
    project.team.git.commit("a.go", &source.replace("RuneLen", "Typo")).unwrap();
    project.push("failed").await.says(0, "unicode/utf8");
    project.team.git.commit("a.go", source).unwrap();
    let second = project.push("succeeded").await;
    assert_eq!(usage(&second), &json!({ "hits": 1, "stored": 0, "saved_millis": 0 }));
    assert!(!second.logs[0].contains("unicode/utf8"), "{}", second.logs[0]);
    let team = &project.team;
    team.commit_at("refs/pull/7/head", "a change");
    let of_fork = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    of_fork.is("fork", "succeeded").says(0, "unicode/utf8");
    project.team.git.commit("a.go", &source.replace("RuneLen", "Missing")).unwrap();
    project.push("failed").await.says(0, "undefined: utf8.Missing");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn go_is_warm_on_a_branch_that_misses_its_own_cache() {
    // The first script leaves an entry that is no package, as `go env` does.
    let steps = r#"      - run: sh before
      - { uses: actions/cache@v4, with: { path: own/.cache, key: "${{ hashFiles('go.mod') }}" } }
      - run: go build -v -trimpath; echo own cache is $(grep -rqa '!<arch>' own && echo filled || echo empty)
    env: { XDG_CACHE_HOME: "${{ github.workspace }}/own/.cache", GOTOOLCHAIN: local, GOPROXY: "off" }"#;
    let source = "package a\nimport \"unicode/utf8\"\nvar One = utf8.RuneLen('a')";
    let before = "mkdir -p own/.cache/go-build/00; touch -d yesterday own/.cache/go-build/00/00-a";
    let files = [("go.mod", "module a\ngo 1.24"), ("a.go", source), ("before", before)];
    let project = Project::checked_out(steps, &files).await;
    let team = &project.team;
    let has_compiled = |ended: &Ended| ended.logs[0].contains("unicode/utf8");
    let change_module =
        |note: &str| team.git.commit("go.mod", &format!("module a // {note}\ngo 1.24")).unwrap();
    let push_branch = async |name: &str| {
        change_module(name);
        team.in_git(&["branch", name]);
        team.in_git(&["reset", "-q", "--hard", "HEAD^"]);
        let ended = team.push(&format!("refs/heads/{name}")).await;
        assert!(!has_compiled(ended.says(0, "own cache is empty")), "{}", ended.logs[0]);
    };
    assert!(has_compiled(project.push("succeeded").await.says(0, "own cache is filled")));
    push_branch("first").await;
    let hit = project.push("succeeded").await;
    assert!(!has_compiled(&hit) && count(&hit, "stored") == 0, "{}", usage(&hit));

    // A new secret ends all shortcuts, but not the job's own cache.
    team.set("secret set team/demo GITHUB_TOKEN").await;
    let hit = project.push("succeeded").await;
    assert!(!has_compiled(&hit) && count(&hit, "stored") == 1, "{}", usage(&hit));
    push_branch("second").await;

    change_module("merged");
    assert!(has_compiled(project.push("succeeded").await.says(0, "own cache is filled")));
    team.git.commit("a.go", &source.replace("RuneLen", "Missing")).unwrap();
    change_module("broken");
    team.in_git(&["branch", "broken"]);
    team.push("refs/heads/broken").await.says(0, "undefined: utf8.Missing");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn step_that_turns_the_caches_off_does_not_see_gos_directory() {
    // A job that names the variable gets no directory, so the name is put together.
    let steps = "      - run: echo first $(go env GO$(echo CACHE))
      - { run: echo second $(go env GO$(echo CACHE)), env: { TROUPE_COMPILER_CACHES: false } }";
    let project = Project::checked_out(steps, &[("go.mod", "module a")]).await;
    let ended = project.push("succeeded").await;
    let [first, second] =
        ["first /", "second /"].map(|start| ended.logs[0].split(start).nth(1).unwrap().lines().next());
    assert_ne!(first, second);
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cargo_gets_its_dependencies_back_but_runs_their_build_scripts() {
    let script = format!(
        "test -d dep/.git || (cd dep; git init -q; git add .; git -c user.name=a -c user.email=a@a commit -qm a)
        rm -rf app/target home; export CARGO_HOME=$PWD/home PATH={}:$PATH; cd app; cargo run --color never",
        env!("CARGO").trim_end_matches("/cargo")
    );
    // The script does not tell Cargo of its input.
    let build = r#"fn main() {
        let var = |name| std::env::var(name).unwrap();
        std::fs::copy(var("CARGO_HOME") + "/../input", var("OUT_DIR") + "/made").unwrap();
    }"#;
    let made = r#"pub const MADE: u8 = include!(concat!(env!("OUT_DIR"), "/made"));"#;
    let project = Project::start(&[
        ("script", &script),
        ("dep/Cargo.toml", "package = { name = 'dep', edition = '2021' }"),
        ("input", "1"),
        ("dep/build.rs", build),
        ("dep/src/lib.rs", made),
        ("app/build.rs", build),
        ("app/src/lib.rs", made),
        ("app/src/main.rs", "fn main() { println!(\"got {}\", dep::MADE + app::MADE) }"),
    ])
    .await;
    let dependency = format!("dependencies.dep.git = 'file://{}/dep'", project.directory.path().display());
    project.write("app/Cargo.toml", &format!("package = {{ name = 'app', edition = '2021' }}\n{dependency}"));
    project.push("succeeded").await;
    let second = project.push("succeeded").await;
    second.says(0, "Compiling app").says(0, "got 2");
    assert_eq!(usage(&second), &json!({ "hits": 1, "stored": 0, "saved_millis": 0 }));
    project.write("input", "2");
    project.push("succeeded").await.says(0, "got 4");
    project.write("app/build.rs", "fn main() {}");
    project.push("failed").await.says(0, "out/made");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_are_kept_as_far_as_they_fit_and_a_failure_gives_a_warning() {
    // In the first run, a path is too long for the init to list.
    let script = "[ $GITHUB_RUN_NUMBER != 1 ] || mkdir -p ~/.m2/repository/$(printf '%0200d/' $(seq 21))
        mkdir -p ~/.m2/repository/a/1; cd ~/.m2/repository/a/1; echo maven has $(ls *.jar) end
        printf 'a.jar>central=\\nb.jar>central=\\n' >_remote.repositories; truncate -s 3G a.jar; echo b >b.jar";
    let project =
        Project::checked_out("      - run: sh -e script", &[("script", script), ("pom.xml", "1")]).await;

    let ended = project.push("succeeded").await;
    let shown = project.team.set(&format!("run show {}", ended.run["id"].as_str().unwrap())).await;
    assert!(shown.contains("cannot keep maven-downloads: "), "{shown}");

    project.push("succeeded").await.says(0, "maven has end");
    project.push("succeeded").await.says(0, "maven has b.jar end");
    project.team.node.stop().await;
}

/// Serves the files of a directory on loopback, until the tasks are dropped. Returns the port.
async fn serve(directory: &TempDir) -> (String, JoinSet<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut tasks = JoinSet::new();
    tasks.spawn(warp::serve(warp::fs::dir(directory.path().to_owned())).incoming(listener).run());
    (port.to_string(), tasks)
}
