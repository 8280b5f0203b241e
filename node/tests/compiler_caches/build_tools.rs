//! Gradle and Maven, which are installed at their first use.

use serde_json::json;
use tempfile::TempDir;

use super::{Project, count, serve};

/// Returns a step that runs the script with an installed tool.
pub(super) fn step_with(tool: &str, script: &str) -> String {
    let installed = testbed::binary::script("build-tool.sh", &[tool]);
    assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
    let programs = String::from_utf8(installed.stdout).unwrap();
    format!("      - {}", json!({ "run": format!("export PATH={}:$PATH; {script}", programs.trim()) }))
}

#[tokio::test(flavor = "multi_thread")]
async fn gradle_reuses_classes_and_downloads_but_runs_its_other_tasks() {
    let build = "plugins { id 'java' }
        repositories { maven { url = 'http://127.0.0.1:' + file('port').text.trim(); allowInsecureProtocol = true } }
        dependencies { implementation 'team:dep:1' }
        compileTestJava.doLast { println 'CHECKING' }
        tasks.register('lint') { outputs.cacheIf { true }; outputs.file 'linted'; doLast { file('linted').text = ''; println 'LINTING' } }";
    let repository = maven_repository("jar");
    let (port, server) = serve(&repository).await;
    let script = "unset JAVA_HOME; gradle --no-daemon --console plain compileTestJava lint";
    let files = [
        ("build.gradle", build),
        ("port", &port),
        ("src/main/java/A.java", "class A {}"),
        ("src/test/java/B.java", "class B {}"),
    ];
    let project = Project::checked_out(&step_with("gradle", script), &files).await;
    project.push("succeeded").await.says(0, "LINTING");
    drop(server);
    project.push("succeeded").await.says(0, ":compileJava FROM-CACHE").says(0, "CHECKING").says(0, "LINTING");
    project.team.git.commit("src/main/java/A.java", "class A { Missing field; }").unwrap();
    project.push("failed").await.says(0, "cannot find symbol");
    project.team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gradle_finds_a_new_version_and_runs_annotation_processors() {
    let build = "plugins { id 'java' }
        repositories { maven { url = 'http://127.0.0.1:' + file('port').text.trim(); allowInsecureProtocol = true } }
        dependencies { annotationProcessor 'team:dep:+' }";
    let repository = maven_repository("jar");
    let announce = |version: u8| {
        let list = format!(
            "<metadata><versioning><versions><version>{version}</version></versions></versioning></metadata>"
        );
        std::fs::write(repository.path().join("team/dep/maven-metadata.xml"), list).unwrap();
    };
    announce(1);
    let (port, _server) = serve(&repository).await;
    let script = "unset JAVA_HOME; gradle --no-daemon --console plain compileJava";
    let files = [("build.gradle", build), ("port", &port), ("src/main/java/A.java", "class A {}")];
    let project = Project::checked_out(&step_with("gradle", script), &files).await;
    project.push("succeeded").await;
    let second = project.push("succeeded").await;
    assert!(count(&second, "hits") > 0 && !second.logs[0].contains("FROM-CACHE"), "{}", second.logs[0]);
    announce(22);
    project.push("failed").await.says(0, "dep-22.pom");
    project.team.node.stop().await;
}

/// Returns a Maven repository with `team:dep:1`, whose jar is empty.
fn maven_repository(packaging: &str) -> TempDir {
    let repository = tempfile::tempdir().unwrap();
    let version = repository.path().join("team/dep/1");
    std::fs::create_dir_all(&version).unwrap();
    std::fs::write(
        version.join("dep-1.pom"),
        pom(&format!("{DEPENDENCY}<packaging>{packaging}</packaging>")),
    )
    .unwrap();
    std::fs::write(version.join("dep-1.jar"), [&b"PK\x05\x06"[..], &[0; 18]].concat()).unwrap();
    repository
}

const DEPENDENCY: &str = "<groupId>team</groupId><artifactId>dep</artifactId><version>1</version>";

fn pom(content: &str) -> String {
    format!("<project><modelVersion>4.0.0</modelVersion>{content}</project>")
}

#[tokio::test(flavor = "multi_thread")]
async fn maven_finds_its_downloads() {
    let repository = maven_repository("pom");
    let (port, server) = serve(&repository).await;
    let mirror = format!("<id>own</id><mirrorOf>*</mirrorOf><url>http://127.0.0.1:{port}</url>");
    let settings = format!("<settings><mirrors><mirror>{mirror}</mirror></mirrors></settings>");
    let own = pom(&format!("<parent>{DEPENDENCY}<relativePath/></parent><artifactId>app</artifactId>"));
    // Java takes the home from the list of users. In a container, that is the same as the variable's.
    let script = "unset JAVA_HOME; MAVEN_OPTS=-Duser.home=$HOME mvn -B -s settings.xml validate $([ $GITHUB_RUN_NUMBER = 1 ] || echo -o)";
    let files = [("pom.xml", &*own), ("settings.xml", &settings)];
    let project = Project::checked_out(&step_with("mvn", script), &files).await;
    project.push("succeeded").await.says(0, "Downloaded from own");
    drop(server);
    assert_eq!(count(&project.push("succeeded").await, "hits"), 1);
    project.team.node.stop().await;
}
