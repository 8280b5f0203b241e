//! What workflow files need of a cluster, and what in them works only on GitHub.

use domain::EventKind;
use workflow::prerequisites::GitHubFeature::{
    Attestations, BotLogin, CodeScanning, DependencyGraph, Kernel, Kvm, Packages, Pages, RunApi, RunPage,
    Snap,
};
use workflow::prerequisites::Prerequisite::{
    Docker, Emulation, Environment, ForgeToken, GitHub, IdentityToken, Label, Secret, System, Variable,
};
use workflow::prerequisites::{OtherSystem, Prerequisite, find};

use crate::support::{Tree, event, run_of};

fn file(step: &str) -> String {
    format!("on: push\njobs:\n  a:\n    runs-on: x\n    steps:\n      - {step}\n")
}

fn of_file(text: &str, tree: &Tree) -> Vec<Prerequisite> {
    assert_eq!(workflow::lint(text.as_bytes(), tree).err(), None, "{text}");
    let mut found = Vec::from_iter(find(text.as_bytes(), tree).into_iter().map(|usage| usage.prerequisite));
    found.retain(|one| *one != Label("x".to_owned()));
    found.sort();
    found.dedup();
    found
}

fn of_script(script: &str) -> Vec<Prerequisite> {
    of_file(&file(&format!("run: {}", serde_json::json!(script))), &Tree::default())
}

#[test]
fn commands_have_prerequisites() {
    for (script, wanted) in [
        ("make && sudo docker build .", &[Docker][..]),
        ("id=\"$(docker-compose ps -q)\"", &[Docker]),
        ("docker buildx build \\\n --platform linux/amd64,linux/arm64 .", &[Docker, Emulation]),
        ("docker run --platform=linux/amd64 x; docker pull --platform linux/arm64 x", &[Docker]),
        ("docker run --privileged tonistiigi/binfmt --install all", &[Docker, Emulation]),
        ("gh pr comment 1", &[ForgeToken]),
        ("gh run download 1", &[ForgeToken, GitHub(RunApi)]),
        ("curl $API/repos/$REPO/actions/runs/$ID/jobs", &[GitHub(RunApi)]),
        ("echo $GITHUB_SERVER_URL/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID", &[GitHub(RunPage)]),
        ("sudo sysctl -w vm.max_map_count=262144", &[GitHub(Kernel)]),
        ("echo 0 | sudo tee /proc/sys/kernel/yama/ptrace_scope", &[GitHub(Kernel)]),
        ("sudo modprobe ip6table_filter", &[GitHub(Kernel)]),
        ("sudo snap install yq", &[GitHub(Snap)]),
        ("sudo udevadm trigger --name-match=kvm", &[GitHub(Kvm)]),
        ("npm publish --provenance", &[GitHub(Attestations)]),
        ("echo ${{ secrets.key }} ${{ vars['A'] }}", &[Secret("KEY".to_owned()), Variable("A".to_owned())]),
        ("echo ${{ secrets.GITHUB_TOKEN }} ${{ github.token }}", &[ForgeToken]),
    ] {
        assert_eq!(of_script(script), wanted, "{script}");
    }
}

#[test]
fn similar_texts_have_none() {
    for script in [
        "echo 'docker build'; make docker # docker run",
        "cat <<END >README\ndocker run x\nEND",
        "command -v docker; docker --version; ./docker/build.sh",
        "sysctl -n hw.ncpu; mount | grep tmp; swapon --show",
        "sudo systemctl start postgresql.service; sudo service redis start",
        "# see https://a.test/o/r/actions/runs/$ID\necho https://a.test/o/r/actions/runs/123",
        "node -e \"github.rest.actions.createWorkflowDispatch({\n owner,\n repo: 'other' })\"",
        "echo secrets.KEY ${{ github.event.secrets.KEY }} ${{ 'github.token' }}",
    ] {
        assert_eq!(of_script(script), [], "{script}");
    }
    assert_eq!(of_file(&file("{shell: python, run: docker = 1}"), &Tree::default()), []);
}

#[test]
fn published_actions_have_prerequisites() {
    let own = [Secret("OWN".to_owned())];
    for (step, wanted) in [
        ("uses: docker/setup-qemu-action@v3", &[Docker, Emulation][..]),
        (
            "{uses: docker/build-push-action@v6, with: {platforms: 'linux/amd64, linux/arm/v7'}}",
            &[Docker, Emulation],
        ),
        ("uses: docker/metadata-action@v5", &[ForgeToken]),
        ("uses: actions/setup-node@v4", &[]),
        ("uses: docker://alpine", &[]),
        ("uses: actions/github-script@v7", &[ForgeToken]),
        ("{uses: actions/github-script@v7, with: {github-token: '${{ secrets.OWN }}'}}", &own),
        ("{run: gh pr list, env: {GH_TOKEN: '${{ secrets.OWN }}'}}", &own),
        ("uses: github/codeql-action/init@v3", &[GitHub(CodeScanning)]),
        ("uses: https://forge.test/Actions/deploy-pages@v4", &[GitHub(Pages)]),
        ("uses: actions/dependency-review-action@v4", &[ForgeToken, GitHub(DependencyGraph)]),
        ("uses: actions/attest-build-provenance@v2", &[GitHub(Attestations)]),
        ("{uses: pypa/gh-action-pypi-publish@v1, with: {password: '${{ secrets.OWN }}'}}", &own),
    ] {
        assert_eq!(of_file(&file(step), &Tree::default()), wanted, "{step}");
    }
}

#[test]
fn jobs_have_prerequisites_on_every_system() {
    let text = "on: push
permissions: {id-token: write}
jobs:
  a:
    if: vars.ON
    strategy: {matrix: {os: [Big-ARM, macos-15]}}
    runs-on: ${{ matrix.os }}
    environment: live
    steps: [run: docker build --platform linux/arm64 .]
  b:
    runs-on: [self-hosted, Windows]
    steps: [run: 'gh release view ${{ secrets.WINDOWS }}']
";
    let wanted = [
        Docker,
        ForgeToken,
        IdentityToken,
        Secret("WINDOWS".to_owned()),
        Variable("ON".to_owned()),
        Environment("live".to_owned()),
        Label("big-arm".to_owned()),
        System(OtherSystem::MacOs),
        System(OtherSystem::Windows),
    ];
    assert_eq!(of_file(text, &Tree::default()), wanted);
}

#[test]
fn local_actions_count_at_the_step_that_uses_them() {
    let outer =
        "inputs: {token: {default: '${{github.token}}'}}\nruns: {using: composite, steps: [uses: ./inner]}";
    let inner = "runs: {using: composite, steps: [{run: docker compose up, shell: bash}]}";
    let tree = Tree::of(&[("outer/action.yml", outer), ("inner/action.yml", inner)]);
    let found = find(file("uses: ./outer").as_bytes(), &tree);
    let found = Vec::from_iter(found.iter().map(|usage| (usage.at.line, usage.cause.as_str())));
    assert_eq!(found, [(4, "runs-on"), (6, "docker compose"), (6, "./outer")]);
}

#[test]
fn secrets_of_a_called_workflow_count_for_its_caller() {
    let called =
        file("run: echo ${{ secrets.PASSED }}").replace("push", "{workflow_call: {secrets: {PASSED: }}}");
    let tree = Tree::of(&[(".github/workflows/called.yml", &called)]);
    assert_eq!(of_file(&called, &tree), []);
    for (secrets, wanted) in [("inherit", "PASSED"), ("{PASSED: '${{ secrets.OWN }}'}", "OWN")] {
        let caller =
            format!("on: push\njobs: {{a: {{uses: ./.github/workflows/called.yml, secrets: {secrets}}}}}");
        assert_eq!(of_file(&caller, &tree), [Secret(wanted.to_owned())]);
    }
}

#[test]
fn what_works_only_on_github_is_a_warning_of_the_run() {
    for (step, cause) in [
        ("uses: styfle/cancel-workflow-action@v1", "styfle/cancel-workflow-action"),
        (
            "{uses: actions/github-script@v7, with: {script: 'github.rest.actions.cancelWorkflowRun({})'}}",
            "cancelWorkflowRun",
        ),
        (
            "{run: x, env: {A: '${{ github.server_url }}/o/r/actions/runs/${{ github.run_id }}'}}",
            "/actions/runs/",
        ),
        ("run: sudo sysctl -w vm.swappiness=1 && docker ps", "sysctl"),
    ] {
        let run = run_of(&file(step), &event(EventKind::Push, "refs/heads/main"), &Tree::default());
        let wanted = format!("`{cause}` works only in runs on GitHub: ");
        assert_eq!(run.error, None);
        assert!(
            matches!(&run.warnings[..], [one] if one.starts_with("ci.yml:6:") && one.contains(&wanted)),
            "{run:?}"
        );
    }
}

#[test]
fn token_for_github_packages_is_found_however_it_gets_there() {
    let head = "on: push\nenv: { HOST: ghcr.example }\njobs:\n  a:\n    runs-on: x\n    ";
    for (job, expected) in [
        (
            "steps: [{uses: docker/login-action@v3, with: {registry: '${{ env.HOST }}', password: 'OWN'}}]",
            true,
        ),
        ("steps: [run: 'echo OWN | docker login ghcr.example --password-stdin']", true),
        ("steps: [{run: 'helm registry login $HOST -p $KEY', env: {KEY: '${{ github.token }}'}}]", true),
        ("steps: [{run: npm ci, env: {NODE_AUTH_TOKEN: 'OWN'}}]", true),
        ("steps: [run: 'dotnet nuget push a.nupkg --source github --api-key OWN']", true),
        ("steps: [{run: mvn -B deploy, env: {GITHUB_TOKEN: 'OWN'}}]", true),
        ("permissions: {packages: read}; env: {GITHUB_TOKEN: 'OWN'}; steps: [run: ./gradlew build]", true),
        (
            "container: {image: ghcr.example/a, credentials: {username: a, password: 'OWN'}}; steps: [run: make]",
            true,
        ),
        (
            "steps: [{uses: docker/login-action@v3, with: {registry: ghcr.example, password: '${{ secrets.PAT }}'}}]",
            false,
        ),
        (
            "steps: [{uses: docker/metadata-action@v5, with: {images: ghcr.example/a, github-token: 'OWN'}}]",
            false,
        ),
        ("steps: [run: 'docker run -e TOKEN=OWN ghcr.example/a']", false),
        ("steps: [{run: mvn verify, env: {GITHUB_TOKEN: 'OWN'}}]", false),
        (
            "permissions: {packages: write}; steps: [{run: npm run release, env: {GH_TOKEN: 'OWN', NPM_TOKEN: '${{ secrets.PAT }}'}}]",
            false,
        ),
    ] {
        let text =
            head.to_owned() + &job.replace("; ", "\n    ").replace("OWN", "${{ secrets.GITHUB_TOKEN }}");
        assert_eq!(of_file(&text, &Tree::default()).contains(&GitHub(Packages)), expected, "{job}");
    }
}

#[test]
fn search_for_the_login_of_githubs_token_is_found() {
    assert_eq!(of_script(r#"jq '.[] | select(.user.login == "github-actions[bot]")'"#), [GitHub(BotLogin)]);
    assert_eq!(of_script("git config user.name 'github-actions[bot]'"), []);
    let step = "{uses: peter-evans/find-comment@v3, with: {comment-author: 'github-actions[bot]'}}";
    assert_eq!(of_file(&file(step), &Tree::default()), [ForgeToken, GitHub(BotLogin)]);
}
