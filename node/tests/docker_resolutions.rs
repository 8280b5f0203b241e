//! Snapshots of floating installs, with the real pip and the real apt.

use std::fs;
use std::io::{Cursor, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use sha2::{Digest, Sha256};
use tempfile::TempDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::setup_support::{Project, docker, line, setup, until};

/// A job that may save no caches asks for no snapshot, so every later push is compared with the first.
const NO_MORE_SNAPSHOTS: &str = "    cache-mode: read";

/// Serves files in the network of the node's only slot, because jobs cannot reach the ports of this machine.
struct Registry {
    container: String,
    address: String,
    folder: TempDir,
}

impl Registry {
    async fn start(project: &Project) -> Self {
        // The node creates that network for its first job.
        project.push().await;
        let network = project.docker("network ls -q --filter name=slot-0").remove(0);

        let folder = tempfile::tempdir().unwrap();
        let mount = format!("{}:/www:ro", folder.path().display());
        let server = "--entrypoint busybox troupe/busybox:local httpd -f -h /www";
        let container = docker(&format!("run -d --network {network} -v {mount} {server}")).remove(0);
        let format = "{{range.NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address = docker(&format!("inspect --format {format} {container}")).remove(0);
        let registry = Self { container, address, folder };

        registry.put("ready", "yes");
        let ask = format!("exec {} busybox wget -qO- http://127.0.0.1/ready", registry.container);
        until("the registry answers", async || docker(&ask) == ["yes"]).await;
        registry
    }

    fn put(&self, path: &str, bytes: impl AsRef<[u8]>) {
        let file = self.folder.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, bytes).unwrap();
    }

    /// Each release has its version, and further attributes of its link.
    fn set_wheels(&self, project: &str, requirements: &str, releases: &[(&str, &str)]) {
        let mut page = "<!DOCTYPE html>".to_owned();
        for (version, attributes) in releases {
            let file = format!("{project}-{version}-py3-none-any.whl");
            self.put(&file, wheel(project, version, requirements));
            page += &format!("<a href='/{file}' {attributes}>{file}</a>");
        }
        self.put(&format!("simple/{project}/index.html"), page);
    }

    /// Each package has its name, its version, and further fields.
    fn set_debs(&self, packages: &[(&str, &str, &str)]) {
        for file in fs::read_dir(&self.folder).unwrap() {
            fs::remove_file(file.unwrap().path()).unwrap();
        }

        let mut index = String::new();
        for (name, version, fields) in packages {
            let control = format!(
                "Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: t\nDescription: t\n{fields}"
            );
            let bytes = deb(&control);
            let file = format!("{name}_{version}.deb");
            let hash = hex::encode(Sha256::digest(&bytes));
            index += &format!("{control}Filename: {file}\nSize: {}\nSHA256: {hash}\n\n", bytes.len());
            self.put(&file, bytes);
        }
        self.put("Packages", index);
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        docker(&format!("rm -f {}", self.container));
    }
}

fn wheel(project: &str, version: &str, requirements: &str) -> Vec<u8> {
    let metadata = format!("Metadata-Version: 2.1\nName: {project}\nVersion: {version}\n{requirements}");
    let format = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n";
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in [("METADATA", metadata.as_str()), ("WHEEL", format), ("RECORD", "")] {
        archive
            .start_file(format!("{project}-{version}.dist-info/{name}"), SimpleFileOptions::default())
            .unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn deb(control: &str) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    let inner = folder.path().join("tree/DEBIAN");
    fs::create_dir_all(&inner).unwrap();
    fs::set_permissions(&inner, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(inner.join("control"), control).unwrap();

    let built = Command::new("dpkg-deb").args(["--build", "tree"]).current_dir(&folder).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    fs::read(folder.path().join("tree.deb")).unwrap()
}

async fn start_project() -> Project {
    let workflow = "on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }\n";
    Project::reusing(workflow, |config| config.runner.default_image = "troupe/runner-small:local".to_owned())
        .await
}

/// The image has Python without pip, so the repository gets that of this machine's package `python3-pip-whl`.
fn commit_pip(project: &Project) {
    let mut wheels = fs::read_dir("/usr/share/python-wheels").unwrap().map(Result::unwrap);
    let pip = wheels.find(|wheel| wheel.file_name().to_string_lossy().starts_with("pip-")).unwrap();
    fs::copy(pip.path(), project.team.git.repo().join("pip.whl")).unwrap();
    // Debian 12's pip names a class that the image's Python no longer has.
    project.commit("site/sitecustomize.py", "import pkgutil; pkgutil.ImpImporter = type('Unused', (), {})");
}

async fn build_only_snapshot(project: &Project, workflow: &str) {
    project.set_workflow(workflow);
    let first = project.push().await;
    project.builder(&first).await.is("protected_ref", "succeeded");
    project.set_workflow(&format!("{workflow}{NO_MORE_SNAPSHOTS}"));
}

/// Pushes. `miss` is the expected reason for not using the snapshot.
async fn assert_push(project: &Project, miss: Option<&str>, installed: &str) {
    project.commit("note", &format!("{miss:?} {installed}"));
    let ended = project.push().await;

    let report = setup(&ended);
    assert_eq!(report["reuse"], if miss.is_some() { "miss" } else { "hit" }, "{report}");
    assert_eq!(miss.and(report["why"].as_str()), miss);
    assert_eq!(line(&ended, "got"), installed);
    assert_eq!(project.docker("ps -aq --filter label=troupe.part=resolver"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn pip_install_is_reused_until_its_index_changes() {
    let project = start_project().await;
    let registry = Registry::start(&project).await;
    registry.set_wheels("app", "Requires-Dist: lib\n", &[("1.0", "")]);
    registry.set_wheels("lib", "", &[("0.9", ""), ("1.0", "")]);
    let workflow = format!(
        "on: push
jobs:
  test:
    runs-on: linux
    env: {{ PYTHONPATH: 'site:pip.whl', PIP_INDEX_URL: 'http://{}/simple', PIP_TRUSTED_HOST: '{}' }}
    steps:
      - uses: actions/checkout@v4
      - run: python3 -m pip install --upgrade --target out app==1.0
      - run: sh ./check
",
        registry.address, registry.address
    );
    commit_pip(&project);
    project.commit("check", "echo got $PIP_LOG $(ls out | sed s/.dist-info//)");
    build_only_snapshot(&project, &workflow).await;

    registry.set_wheels("app", "Requires-Dist: lib\n", &[("1.0", ""), ("2.0", "")]);
    assert_push(&project, None, "app-1.0 lib-1.0").await;

    registry.set_wheels("lib", "", &[("0.9", ""), ("1.0", ""), ("1.1", "")]);
    assert_push(&project, Some("lib 1.1 has been released; pin it with `==`"), "app-1.0 lib-1.1").await;

    registry.set_wheels("lib", "", &[("0.9", ""), ("1.0", "data-yanked=''")]);
    let why = "lib 1.0 has been withdrawn; pin another version with `==`";
    assert_push(&project, Some(why), "app-1.0 lib-0.9").await;
    drop(registry);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apt_install_is_reused_until_apt_chooses_otherwise() {
    let project = start_project().await;
    let registry = Registry::start(&project).await;
    let app = ("app", "1.0", "Depends: base\n");
    let old_base = ("base", "0.9", "");
    let base = ("base", "1.0", "");
    registry.set_debs(&[app, old_base, base, ("later", "1.0", "")]);
    let workflow = format!(
        "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          echo 'deb [trusted=yes] http://{}/ ./' | sudo tee /etc/apt/sources.list
          sudo apt-get update
          sudo apt-get install -y app
      - run: sh -e ./check
",
        registry.address
    );
    project.commit("check", "sudo apt-get install -y later\necho got $(dpkg-query -W app base later)");
    build_only_snapshot(&project, &workflow).await;

    // The snapshot's own lists name a file that is gone.
    let later = ("later", "2.0", "");
    registry.set_debs(&[app, old_base, base, later]);
    assert_push(&project, None, "app 1.0 base 1.0 later 2.0").await;

    registry.set_debs(&[app, base, ("base", "1.1", ""), later]);
    let why = "apt would now install base 1.1; put it into the job's image";
    assert_push(&project, Some(why), "app 1.0 base 1.1 later 2.0").await;

    registry.set_debs(&[app, old_base, later]);
    let why = "apt would now install base 0.9; put it into the job's image";
    assert_push(&project, Some(why), "app 1.0 base 0.9 later 2.0").await;
    drop(registry);
    project.stop().await;
}
