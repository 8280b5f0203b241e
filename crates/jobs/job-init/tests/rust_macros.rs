//! Tests the real binary as Cargo's wrapper, with macros that read what they do not tell the compiler of.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// The application prints what a macro has given to its dependency, which gets the macro through a third crate.
struct Project(TempDir);

struct Build {
    printed: String,
    has_compiled_dependency: bool,
}

impl Project {
    /// The macro gives the text of `expression`, which may use the project's directory `root`.
    fn new(expression: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        let root = project.0.path();
        let definition = format!(
            "#[proc_macro] pub fn text(_: proc_macro::TokenStream) -> proc_macro::TokenStream {{
                let root = std::path::Path::new({root:?});
                format!(\"{{:?}}\", {expression}).parse().unwrap()
            }}"
        );
        project.add_crate("reader", "lib.proc-macro = true", &definition);
        project.add_crate("facade", "dependencies.reader = '1'", "pub use reader::text;");
        project.add_crate("dep", "dependencies.facade = '1'", "pub const TEXT: &str = facade::text!();");
        project.write("Cargo.toml", "package = { name = 'app', edition = '2021' }\ndependencies.dep = '1'");
        project.write("src/main.rs", "fn main() { print!(\"{}\", dep::TEXT) }");
        project
            .write("home/config.toml", "source.crates-io.replace-with = 'a'\nsource.a.directory = 'vendor'");

        let rustc = Path::new(env!("CARGO")).with_file_name("rustc");
        let calls = project.path("calls");
        project.write("rustc", &format!("#!/bin/sh\necho \"$@\" >>{calls:?}; exec {rustc:?} \"$@\""));
        fs::set_permissions(project.path("rustc"), fs::Permissions::from_mode(0o755)).unwrap();
        symlink(env!("CARGO_BIN_EXE_troupe-init"), project.path("rustc-wrapper")).unwrap();
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn add_crate(&self, name: &str, settings: &str, source: &str) {
        let package = format!("package = {{ name = '{name}', version = '1.0.0', edition = '2021' }}");
        self.write(&format!("vendor/{name}/Cargo.toml"), &format!("{package}\n{settings}"));
        self.write(&format!("vendor/{name}/.cargo-checksum.json"), r#"{"files": {}}"#);
        self.write(&format!("vendor/{name}/src/lib.rs"), source);
    }

    /// Starts without `target`, as a job does. The kept directory stays in place, so no node is needed.
    fn build(&self, variables: &[(&str, &str)]) -> Build {
        let _missing = fs::remove_dir_all(self.path("target"));
        self.write("calls", "");

        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["run", "--offline"]).current_dir(&self.0).env_clear().envs(variables.iter().copied());
        cargo.env("PATH", std::env::var_os("PATH").unwrap()).env("CARGO_HOME", self.path("home"));
        cargo.env("RUSTC", self.path("rustc")).env("RUSTC_WRAPPER", self.path("rustc-wrapper"));
        cargo.env("TROUPE_COMPILER_CACHES", "cargo-directory").env("TROUPE_BUILD_CACHE_URL", "none");
        let output = cargo.env("RUNNER_TEMP", self.0.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

        let calls = fs::read_to_string(self.path("calls")).unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        Build { printed, has_compiled_dependency: calls.contains("--crate-name dep ") }
    }
}

#[test]
fn dependency_is_reused_until_a_file_or_a_variable_of_its_macro_changes() {
    let project = Project::new(
        r#"[
            std::fs::read_to_string(root.join("input")).unwrap_or_default(),
            root.join("list").read_dir().unwrap().count().to_string(),
            std::env::var("mode".to_uppercase()).unwrap_or_default(),
            std::env::var("GITHUB_SHA").unwrap_or_default(),
        ].join(",")"#,
    );
    project.write("list/a", "");
    assert!(project.build(&[("CI_RUN_ID", "1")]).has_compiled_dependency);
    assert!(!project.build(&[("CI_RUN_ID", "2")]).has_compiled_dependency);

    project.write("input", "a");
    assert_eq!(project.build(&[]).printed, "a,1,,");
    project.write("input", "b");
    assert_eq!(project.build(&[]).printed, "b,1,,");
    project.write("list/b", "");
    assert_eq!(project.build(&[]).printed, "b,2,,");
    assert_eq!(project.build(&[("MODE", "c")]).printed, "b,2,c,");
    assert_eq!(project.build(&[("MODE", "c"), ("GITHUB_SHA", "d")]).printed, "b,2,c,d");
}

#[test]
fn macro_that_writes_or_asks_the_clock_or_a_program_always_runs() {
    for expression in [
        r#"format!("{:?}", std::fs::write(root.join("target/report"), "a"))"#,
        r#"format!("{:?}", std::time::SystemTime::now())"#,
        r#"format!("{:?}", std::process::Command::new("true").status())"#,
    ] {
        let project = Project::new(expression);
        project.build(&[]);
        assert!(project.build(&[]).has_compiled_dependency, "{expression}");
    }
}
