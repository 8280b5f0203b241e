//! Real package managers, whose registry changes between the pushes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use sha2::{Digest, Sha256};
use tempfile::TempDir;
use tokio::task::JoinSet;
use warp::Filter;
use warp::http::Response;
use warp::path::FullPath;

use super::build_tools::step_with;
use super::{Project, count};

/// Publishes `$VERSION` of the package `dep` with the file `$CONTENT`, and makes it the latest.
const PUBLISH_TO_NPM: &str = r#"
    mkdir -p package; echo $CONTENT >package/content
    echo '{"name": "dep", "version": "'$VERSION'"}' >package/package.json; tar -czf dep-$VERSION.tgz package
    sum=$(node -p "crypto.createHash('sha512').update(fs.readFileSync('dep-$VERSION.tgz')).digest('base64')")
    dist='{"tarball": "'$URL/dep-$VERSION.tgz'", "integrity": "sha512-'$sum'"}'
    release='{"name": "dep", "version": "'$VERSION'", "dist": '$dist'}'
    echo '{"name": "dep", "dist-tags": {"latest": "'$VERSION'"}, "versions": {"'$VERSION'": '$release'}}' >dep"#;

/// Lists only `$VERSION` of two packages with the file `$CONTENT`: `dep` as a wheel, and `built` as a source.
const PUBLISH_TO_PIP: &str = r#"
    for name in dep built; do
        info=$name-$VERSION.dist-info; mkdir -p $info $name; echo $CONTENT >$name.txt; touch $info/RECORD
        printf 'Metadata-Version: 2.1\nName: %s\nVersion: %s\n' $name $VERSION >$info/METADATA
        printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >$info/WHEEL
        python3 -m zipfile -c $name-$VERSION-py3-none-any.whl $info $name.txt
    done
    source=built-$VERSION; wheel=$source-py3-none-any.whl; mkdir -p $source; mv $wheel $source
    printf '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n' >$source/pyproject.toml
    echo "import shutil; build_wheel = lambda to, *_, **__: shutil.copy('$wheel', to) and '$wheel'" >$source/backend.py
    tar -czf $source.tar.gz $source
    for file in dep-$VERSION-py3-none-any.whl $source.tar.gz; do
        printf '<a href="/%s#sha256=%.64s">%s</a>' $file "$(sha256sum $file)" $file >${file%%-*}/index.html
    done"#;

/// Serves a directory on loopback, and allows as much caching as the public registries do.
struct Registry {
    directory: TempDir,
    url: String,
    /// How many packages it has sent whole.
    downloads: Arc<AtomicUsize>,
    _server: JoinSet<()>,
}

impl Registry {
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let downloads = Arc::new(AtomicUsize::new(0));

        let root = directory.path().to_owned();
        let counter = Arc::clone(&downloads);
        let requests = warp::path::full().and(warp::header::optional::<String>("if-none-match"));
        let answers = requests.map(move |path: FullPath, known: Option<String>| {
            answer(&root, path.as_str(), known.as_deref(), &counter)
        });
        let mut server = JoinSet::new();
        server.spawn(warp::serve(answers).incoming(listener).run());
        Self { directory, url, downloads, _server: server }
    }

    fn publish(&self, script: &str, version: &str, content: &str) {
        let variables = [("URL", &*self.url), ("VERSION", version), ("CONTENT", content)];
        let status =
            Command::new("sh").args(["-ec", script]).envs(variables).current_dir(&self.directory).status();
        assert!(status.unwrap().success());
    }

    fn path(&self, file: &str) -> PathBuf {
        self.directory.path().join(file)
    }

    fn take_downloads(&self) -> usize {
        self.downloads.swap(0, Ordering::SeqCst)
    }
}

fn answer(root: &Path, path: &str, known_tag: Option<&str>, downloads: &AtomicUsize) -> Response<Vec<u8>> {
    let is_package = path.contains('.');
    let (file, kind, caching) = match &path[1..] {
        file if is_package => {
            (file.to_owned(), "application/octet-stream", "max-age=365000000, immutable, public")
        }
        page if page.ends_with('/') => (format!("{page}index.html"), "text/html", "max-age=600, public"),
        list => (list.to_owned(), "application/json", "public, max-age=300"),
    };
    let Ok(content) = std::fs::read(root.join(file)) else {
        return Response::builder().status(404).body(Vec::new()).unwrap();
    };

    let tag = format!("\"{}\"", hex::encode(Sha256::digest(&content)));
    let response = Response::builder().header("cache-control", caching).header("etag", &tag);
    if known_tag == Some(tag.as_str()) {
        return response.status(304).body(Vec::new()).unwrap();
    }
    downloads.fetch_add(usize::from(is_package), Ordering::SeqCst);
    response.header("content-type", kind).body(content).unwrap()
}

/// `step` installs the latest `dep`, and would take any list of versions that it found in a cache.
async fn check_client_of_npm(step: &str) {
    let registry = Registry::start().await;
    registry.publish(PUBLISH_TO_NPM, "1.0.0", "first");
    let settings =
        format!("registry={}\nprefer-offline=true\naudit=false\nupdate-notifier=false\n", registry.url);
    let files = [("package.json", r#"{"dependencies": {"dep": "latest"}}"#), (".npmrc", &*settings)];
    let check = "echo got $(cat node_modules/dep/content); test $GITHUB_RUN_NUMBER != 1";
    let steps = format!("{step}\n      - run: {check}");
    let project = Project::checked_out(&steps, &files).await;

    assert_eq!(count(project.push("failed").await.says(0, "got first"), "stored"), 1);
    assert_eq!(registry.take_downloads(), 1);
    assert_eq!(count(project.push("succeeded").await.says(0, "got first"), "stored"), 0);
    assert_eq!(registry.take_downloads(), 0);

    registry.publish(PUBLISH_TO_NPM, "2.0.0", "released");
    assert_eq!(count(project.push("succeeded").await.says(0, "got released"), "stored"), 1);
    assert_eq!(registry.take_downloads(), 1);
    project.push("succeeded").await.says(0, "got released");
    assert_eq!(registry.take_downloads(), 0);

    registry.publish(PUBLISH_TO_NPM, "1.0.0", "replaced");
    project.push("succeeded").await.says(0, "got replaced");
    std::fs::remove_file(registry.path("dep")).unwrap();
    project.push("failed").await.says(0, "404");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn npm_finds_its_tarballs_and_follows_the_registry() {
    check_client_of_npm("      - run: npm install").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pnpm_finds_its_packages_and_follows_the_registry() {
    check_client_of_npm(&step_with("pnpm", "pnpm install")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pip_finds_its_wheels_and_follows_the_index() {
    let registry = Registry::start().await;
    registry.publish(PUBLISH_TO_PIP, "1", "first");
    let script = format!(
        "pip install --disable-pip-version-check --trusted-host 127.0.0.1 -i {} -t out 'dep>0' 'built>0'; \
         echo got $(cat out/dep.txt out/built.txt)",
        registry.url
    );
    let project = Project::checked_out(&step_with("pip", &format!("set -e; {script}")), &[]).await;

    assert_eq!(count(project.push("succeeded").await.says(0, "got first first"), "stored"), 1);
    assert_eq!(registry.take_downloads(), 2);
    assert_eq!(count(project.push("succeeded").await.says(0, "got first first"), "stored"), 0);
    assert_eq!(registry.take_downloads(), 1, "a source is downloaded and built in every run");

    registry.publish(PUBLISH_TO_PIP, "1", "replaced");
    project.push("succeeded").await.says(0, "got replaced replaced");
    registry.publish(PUBLISH_TO_PIP, "2", "released");
    project.push("succeeded").await.says(0, "got released released");

    let page = std::fs::read_to_string(registry.path("dep/index.html")).unwrap();
    std::fs::write(registry.path("dep/index.html"), page.replace("<a ", "<a data-yanked=\"\" ")).unwrap();
    project.push("failed").await.says(0, "No matching distribution");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_caches_a_tool_or_installs_offline_gets_no_downloads_of_it() {
    let steps = "      - { uses: actions/cache@v4, with: { key: own, path: ~/.cache/pip } }
      - run: echo $TROUPE_COMPILER_CACHES | tr , '\\n' | grep downloads | xargs -I% echo -n %+; echo end; echo npm ci --offline";
    let project = Project::checked_out(steps, &[]).await;

    project.push("succeeded").await.says(0, "cargo-downloads+go-downloads+end");
    project.team.node.stop().await;
}
