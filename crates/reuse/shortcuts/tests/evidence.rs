//! Which traces prove that a set-up is fixed.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use git::{Listing, TrackedKind};
use job_protocol::trace::{self, Access, Record};
use shortcuts::resolutions::Resolver;
use shortcuts::setup::error::Obstacle;
use shortcuts::setup::evidence::{Circumstances, Evidence, examine};
use shortcuts::setup::tracked::TrackedInputs;

const NPM_CI: &str = "run node /usr/bin/npm ci; read package-lock.json; peer 10.0.0.1:443";

fn listing(id_of_extra: &str) -> Listing {
    let same = "package.json package-lock.json yarn.lock uv.lock poetry.lock .npmrc setup.py .yarn/releases/yarn-4.cjs";
    let files =
        same.split(' ').map(|path| (path, "1")).chain([("extra.txt", id_of_extra), ("app.py", id_of_extra)]);
    files.map(|(path, id)| (PathBuf::from(path), (TrackedKind::File, id.to_owned()))).collect()
}

/// Writes the trace of one step. Each `run` is a child of the current program.
fn trace(events: &str) -> Vec<u8> {
    let mut records = vec![Record::Step];
    for event in events.split("; ") {
        let (kind, rest) = event.split_once(' ').unwrap_or((event, ""));
        records.push(match kind {
            "run" => Record::Executed,
            "in" => Record::Switch(rest.parse().unwrap()),
            "read" => Record::Access(Access::Read, Path::new(rest)),
            "measure" => Record::Access(Access::Measured, Path::new(rest)),
            "peer" => Record::Peer(rest.parse().unwrap()),
            "word" => rest.split_once(' ').map(|(word, file)| Record::Word(word, Path::new(file))).unwrap(),
            "log" => Record::HasPipLog,
            other => panic!("unknown event {other}"),
        });
        if kind == "run" {
            records.extend(rest.split(' ').map(|word| Record::Argument(OsStr::new(word))));
        }
    }
    records.into_iter().flat_map(trace::encode).collect()
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Script,
    Action,
    Stated,
}

fn judge(step: Step, trace: &[u8]) -> Result<Evidence, Obstacle> {
    let listing = listing("1");
    let circumstances = Circumstances {
        are_actions: &[step == Step::Action],
        is_stated: step == Step::Stated,
        token_variables: &["GH_TOKEN".to_owned()],
        services: "127.0.0.1:61087".parse().unwrap(),
        listing: &listing,
    };
    examine(trace, Some(TrackedInputs::new("/w".to_owned(), String::new(), &listing)), &circumstances)
}

/// An empty reason stands for a snapshot. `NPM` stands for a real `npm ci`.
#[track_caller]
fn assert_judged(step: Step, cases: &[(&str, &str)]) {
    for (events, reason) in cases {
        let found = judge(step, &trace(&events.replace("NPM", NPM_CI))).err().map(|why| why.to_string());
        assert_eq!(found.is_none(), reason.is_empty(), "{events}: {found:?}");
        assert!(found.as_deref().unwrap_or_default().contains(reason), "{events}: {found:?}");
    }
}

#[test]
fn only_fixed_installs_and_their_fetchers_may_use_the_network() {
    let release = "run wget https://example.com/a-1.2.3.tgz; peer 10.0.0.1:443";
    assert_judged(
        Step::Script,
        &[
            ("NPM", ""),
            ("NPM; run git fetch; run /usr/lib/git-core/git-remote-https origin; peer 10.0.0.1:443", ""),
            ("NPM; run node hook.js; peer 10.0.0.2:53; peer 127.0.0.1:61087", ""),
            ("NPM; run sh -c x; run node /lib/node-gyp/bin/node-gyp.js rebuild; peer 10.0.0.1:443", ""),
            (release, ""),
            (
                "NPM; run node hook.js; peer 127.0.0.1:3128",
                "`hook.js` (started by `npm ci`) uses the network",
            ),
            ("NPM; run sh -c x; run git clone; peer 10.0.0.1:443", "`git clone` (started by `npm ci`) uses"),
            (
                "NPM; run sh -c x; run node /bin/npm i -g a; peer 10.0.0.1:443",
                "what `npm i` fetches can change",
            ),
            ("run /bin/sh /bin/npm ci; peer 10.0.0.1:80", "`npm ci` uses the network"),
            (
                &format!("run /bin/sh /bin/pip install a; run sh ./x; {release}"),
                "`wget` (started by `pip install`)",
            ),
            ("run curl -O https://example.com/latest/a.tgz; peer 10.0.0.1:443", "an exact version"),
            ("run python3 -m pip install a; peer 10.0.0.1:443", "`pip install` uses the network"),
        ],
    );
}

#[test]
fn pip_and_apt_must_be_asked_again_if_they_have_fetched() {
    let pip = "run /v/bin/python3.12 -I /v/bin/pip3 install a; log";
    let apt = "run apt-get update; run /usr/lib/apt/methods/http; peer 10.0.0.1:80";
    let resolvers = |step, events: &str| judge(step, &trace(events)).unwrap().resolvers;

    let both = format!("{pip}; peer 10.0.0.1:443; in 0; {apt}");
    assert_eq!(resolvers(Step::Script, &both), [Resolver::Pip, Resolver::Apt].into());
    assert!(resolvers(Step::Script, pip).is_empty());
    assert!(resolvers(Step::Stated, &both).is_empty());
}

#[test]
fn locked_install_needs_its_lock_file_tracked_read_and_unchanged() {
    assert_judged(
        Step::Script,
        &[
            ("run node /lib/npm-cli.js install; measure package-lock.json", "commit package-lock.json"),
            ("run node /bin/npm ci; read web/package-lock.json", "commit package-lock.json"),
            ("run node /y/yarn-4.1.0.cjs; read package-lock.json", "commit yarn.lock"),
            ("run node /shims/npm ci; NPM", ""),
        ],
    );

    let mut evidence = judge(Step::Script, &trace(NPM_CI)).unwrap();
    assert_eq!(evidence.add_changes(&["extra.txt".into()], &listing("1")), Ok(()));
    let changed = evidence.add_changes(&["package-lock.json".into()], &listing("1"));
    assert_eq!(changed, Err(Obstacle::ChangesLockFile("package-lock.json".into())));
}

#[test]
fn action_may_fetch_its_tool_but_its_installs_of_the_project_count() {
    assert_judged(
        Step::Action,
        &[
            (
                "run node index.js; peer 10.0.0.1:443; run node pnpm.cjs install pnpm@9.1.0; peer 10.0.0.1:443",
                "",
            ),
            ("run node index.js; NPM", ""),
            ("run node index.js; NPM; run node hook.js; peer 10.0.0.1:443", "`hook.js`"),
            (
                "run node index.js; run php /bin/composer update; read extra.txt; peer 10.0.0.1:443",
                "composer.lock",
            ),
        ],
    );
}

#[test]
fn hooks_must_not_name_the_run_or_the_processor() {
    let asks_ci =
        "NPM; run node hook.js; word isPR m/ci-info/index.js; word GITHUB_EVENT_NAME m/ci-info/vendors.json";
    assert_judged(
        Step::Script,
        &[
            ("NPM; word GITHUB_SHA /usr/lib/npm/provenance.js", ""),
            ("NPM; run sh /tmp/hook; word GITHUB_WORKSPACE /tmp/hook; word GITHUB_SHARD /tmp/hook", ""),
            (
                "NPM; run sh /tmp/hook; word GITHUB_SHA /tmp/hook",
                "it reads /tmp/hook, which names GITHUB_SHA",
            ),
            ("NPM; read .npmrc; word GH_TOKEN .npmrc", "it reads .npmrc, which names GH_TOKEN"),
            ("NPM; run node -e f(process.env.GITHUB_REF_NAME)", "with code that names GITHUB_REF_NAME"),
            (
                "run node .yarn/releases/yarn-4.cjs; read yarn.lock; read .yarn/releases/yarn-4.cjs; \
                 word GITHUB_SHA .yarn/releases/yarn-4.cjs",
                "",
            ),
            (asks_ci, ""),
            (&format!("{asks_ci}; word isPR hook.js"), "names GITHUB_EVENT_NAME"),
            ("NPM; run cc -march=native a.c", "it builds with -march=native"),
        ],
    );
}

#[test]
fn stated_set_up_need_not_be_fixed_but_meets_the_other_checks() {
    assert_judged(
        Step::Stated,
        &[
            ("run ./get; peer 10.0.0.1:443; run node /bin/npm install", ""),
            ("run ./get; word GITHUB_SHA /opt/get", "names GITHUB_SHA"),
        ],
    );
}

#[test]
fn measured_file_counts_unless_the_package_manager_has_measured_it() {
    let fits_other_file = |events: &str| {
        let tracked = judge(Step::Script, &trace(events)).unwrap().tracked.unwrap();
        tracked.check_same(&listing("2")).is_ok()
    };
    assert!(!fits_other_file("run bash -e /step; measure extra.txt"));
    assert!(!fits_other_file("run /bin/sh /bin/npm ci; measure extra.txt"));
    assert!(fits_other_file(&format!("{NPM_CI}; measure extra.txt")));

    let backend = "run python3 /pip/_in_process.py build_editable";
    assert!(fits_other_file(&format!("{backend}; measure app.py; measure extra.txt")));
    assert!(fits_other_file(&format!("{backend}; read setup.py; measure app.py")));
    assert!(!fits_other_file(&format!("{backend}; read setup.py; measure extra.txt")));
}

#[test]
fn unlocked_build_tools_may_only_make_editable_installs() {
    let uv = "run uv sync; read uv.lock; run /c/builds-v0/a/bin/python -c";
    let hook = "run python /lib/_in_process.py build_wheel";
    assert_judged(
        Step::Script,
        &[
            (&format!("{uv} backend.build_editable()"), ""),
            (&format!("{uv} backend.build_editable(); run gcc -c a.c -o a.o"), "no lock file lists"),
            (&format!("{uv} backend.build_wheel()"), "no lock file lists"),
            (&format!("run poetry install; read poetry.lock; {hook}"), "no lock file lists"),
            (&format!("run pip install a; {hook}"), ""),
        ],
    );
}

#[test]
fn toolchain_file_counts_if_its_reader_has_fetched() {
    let files = |events: &str| judge(Step::Script, &trace(events)).unwrap().toolchain_files;
    let rustup = "run rustup component add clippy; read rust-toolchain.toml";

    assert!(files(rustup).is_empty());
    assert_eq!(files(&format!("{rustup}; peer 10.0.0.1:443")), [PathBuf::from("rust-toolchain.toml")].into());
}

#[test]
fn only_a_command_or_an_unchanged_package_file_can_fix_corepack() {
    let yarn = "run node /bin/yarn; read package.json; read yarn.lock";
    let prepared = format!("run node /bin/corepack prepare yarn@4.1.0 --activate; in 0; {yarn}");
    assert_eq!(judge(Step::Script, &trace(&prepared)).unwrap().package_files, None);

    let mut evidence = judge(Step::Script, &trace(yarn)).unwrap();
    assert_eq!(evidence.package_files, Some([PathBuf::from("package.json")].into()));
    evidence.add_changes(&["package.json".into()], &listing("1")).unwrap();
    assert!(evidence.package_files.unwrap().is_empty());
}

#[test]
fn trace_of_an_earlier_init_proves_nothing() {
    for trace in [&b""[..], b"rpackage-lock.json\0"] {
        assert_eq!(judge(Step::Stated, trace).err(), Some(Obstacle::IncompleteTrace));
    }
}
