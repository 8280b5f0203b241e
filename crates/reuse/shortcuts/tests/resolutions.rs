//! The lines of the logs have the forms that pip 20 to 26 and apt 3 write.

use job_protocol::resolver_logs::AptCall;
use shortcuts::resolutions::apt::Questions;
use shortcuts::resolutions::pip::{self, Listing};
use shortcuts::resolutions::pip_log::PipLog;
use shortcuts::resolutions::{Change, Unprovable};

const PAGE: &str = "https://index.example/simple/lib/";
const SEARCH: &str = "1 location(s) to search for versions of lib:
* https://index.example/simple/lib/
Getting page https://index.example/simple/lib/
  Found link https://files.example/lib-0.9.tar.gz#sha256=00 (from https://index.example/simple/lib/), version: 0.9
  Found link https://files.example/lib-1.0%2Bcpu-py3-none-any.whl (from https://index.example/simple/lib/) (requires-python:>=3), version: 1.0+cpu
  Skipping link: none of the wheel's tags (cp27-none-win32) are compatible: https://files.example/lib-0.9-cp27-none-win32.whl (from https://index.example/simple/lib/)
";
const DOWNLOAD: &str = "  Obtaining dependency information for lib from https://files.example/lib-1.0%2Bcpu-py3-none-any.whl.metadata
  Downloading https://files.example/lib-1.0%2Bcpu-py3-none-any.whl.metadata (60 bytes)
Using cached lib-1.0%2Bcpu-py3-none-any.whl (11 kB)
";
const OLD_FILES: &str = "offered\tlib-0.9.tar.gz\ta\noffered\tlib-0.9-cp27-none-win32.whl\tb\n";
const NEW_FILE: &str = "offered\tlib-1.0+cpu-py3-none-any.whl\tc\n";

fn parse(messages: &str) -> Result<PipLog, Unprovable> {
    let lines: Vec<_> =
        messages.lines().map(|message| format!("2027-01-08T21:00:00,000 {message}")).collect();
    PipLog::parse(&lines.join("\n"))
}

fn install(requirement: &str) -> String {
    format!("{SEARCH}Collecting {requirement}\n{DOWNLOAD}")
}

fn listings(files: &str) -> Vec<Listing> {
    Listing::parse_all(&format!("page\t{PAGE}\n{files}"), &[PAGE.to_owned()]).unwrap()
}

#[test]
fn only_projects_without_an_exact_version_are_asked_for() {
    for exact in ["lib==1.0", "Lib[extra]==1.0 (from -r requirements.txt (line 1))", "lib>=1,==1.0"] {
        assert_eq!(parse(&install(exact)).unwrap().floating_pages(), [""; 0], "{exact}");
    }

    let pinned = install("lib==1.0");
    for log in [
        install("lib"),
        install("lib==1.*"),
        install("lib>=1 (from app==2.0)"),
        install("lib; python_version == '3.12'"),
        // `--upgrade` has found nothing newer.
        format!("{pinned}{SEARCH}"),
        format!("{SEARCH}{pinned}"),
    ] {
        assert_eq!(parse(&log).unwrap().floating_pages(), [PAGE], "{log}");
    }
}

#[test]
fn download_that_no_index_explains_is_refused() {
    let direct = |name: &str| Unprovable::DirectUrl(name.to_owned());
    for (message, why) in [
        ("Collecting other==1.0", direct("other")),
        ("Collecting other@ https://files.example/main.zip", direct("main.zip")),
        ("Collecting git+https://git.example/other@main", direct("other@main")),
        ("Obtaining other from git+https://git.example/other#egg=other", direct("other")),
        ("  Cloning https://git.example/lib (to revision main) to /tmp/pip", direct("lib")),
        (
            "Downloading https://files.example/lib-2.0-py3-none-any.whl (9 kB)",
            Unprovable::UnlistedDownload("lib-2.0-py3-none-any.whl".to_owned()),
        ),
        ("Skipping link: Upload time 2027 not prior to 2026: x", Unprovable::ChoosesByAge),
    ] {
        assert_eq!(parse(&(install("lib") + message)).unwrap_err(), why);
    }

    assert_eq!(parse("").unwrap_err(), Unprovable::NoPipLog);
    let with_login = install("lib").replace("* https://", "* https://user:****@");
    assert_eq!(parse(&with_login).unwrap_err(), Unprovable::Login("lib".to_owned()));
}

#[test]
fn hashes_commits_and_local_projects_are_fixed() {
    let commit = "0123456789".repeat(4);
    let more = format!(
        "Obtaining file:///srv/app
Collecting git+https://git.example/other@{commit}
  Cloning https://git.example/other (to revision {commit}) to /tmp/pip
Collecting third@ https://files.example/third.zip#sha256=00
  Downloading https://files.example/third.zip
  Using cached third-1.0-py3-none-any.whl"
    );
    assert_eq!(parse(&(install("lib==1.0") + &more)).unwrap().floating_pages(), [""; 0]);
}

#[test]
fn changed_listing_is_noticed_before_and_after_the_recording() {
    let log = parse(&install("lib")).unwrap();
    let files = format!("{OLD_FILES}{NEW_FILE}");
    let pages = pip::record(&log, &listings(&files)).unwrap();
    assert_eq!(pip::check(&pages, &listings(&format!("{NEW_FILE}{OLD_FILES}"))), Ok(()));

    let withdrawn = || Change::Withdrawn("lib 1.0+cpu".to_owned());
    for (files, change) in [
        (format!("{files}offered\tlib-1.1.tar.gz\td\n"), Change::Released("lib 1.1".to_owned())),
        (OLD_FILES.to_owned(), withdrawn()),
        (OLD_FILES.to_owned() + &NEW_FILE.replace("offered", "yanked"), withdrawn()),
    ] {
        assert_eq!(pip::record(&log, &listings(&files)).as_ref(), Err(&change));
        assert_eq!(pip::check(&pages, &listings(&files)), Err(change));
    }

    let other_hash = listings(&files.replace("\tc", "\td"));
    assert_eq!(pip::check(&pages, &other_hash), Err(Change::Replaced("lib 1.0+cpu".to_owned())));
    assert_eq!(Listing::parse_all("", &[PAGE.to_owned()]), None);
}

/// Each call has its command line, and the packages from before it.
fn questions(calls: &[(&str, &[(&str, &str)])]) -> Result<Questions, Unprovable> {
    let mut text = String::new();
    for (command, packages) in calls {
        let mut call = AptCall::default();
        call.words.extend(command.split_whitespace().map(str::to_owned));
        for (name, version) in *packages {
            call.status += &format!(
                "Package: {name}\nStatus: install ok installed\nArchitecture: all\nVersion: {version}\n\n"
            );
        }
        text += &call.encode();
    }
    Questions::from_calls(&AptCall::decode_all(&text).unwrap())
}

#[test]
fn simulation_must_choose_what_apt_has_installed() {
    let before = [("curl", "7"), ("libc", "1")];
    let after = [("curl", "7"), ("libc", "2"), ("tool", "1:1.0")];
    let install = "/usr/bin/apt-get -o Acquire::Retries=3 install -y tool curl";
    let asked = questions(&[("/usr/bin/apt update", &before), (install, &before), ("", &after)]).unwrap();
    let check = |simulation: &str| asked.installs[0].check(simulation);

    let same = "Inst libc [1] (2 Debian [all]) []\nInst tool:i386 (1:1.0 Debian [i386])\nConf tool (1:1.0)\n";
    assert_eq!(check(same), Ok(()));
    assert_eq!(check(&format!("{same}Inst curl [7] (7 Debian [all])")), Ok(()));
    assert_eq!(
        check(&format!("{same}Inst curl [7] (8 Debian [all])")),
        Err(Change::AptAdds("curl 8".into()))
    );
    assert_eq!(check("Inst tool (1:1.0 Debian [all])"), Err(Change::AptDrops("libc 2".into())));
}

#[test]
fn lists_of_the_image_need_no_question() {
    let asked = questions(&[("/usr/bin/apt-get install tool", &[]), ("", &[("tool", "1")])]);
    assert_eq!(asked, Ok(Questions::default()));
}

#[test]
fn command_that_cannot_be_simulated_is_refused() {
    for command in ["/usr/bin/apt-get download tool", "/usr/bin/apt install -yU tool", "/usr/bin/aptitude"] {
        assert_eq!(questions(&[(command, &[]), ("", &[])]), Err(Unprovable::AptCommand(command.to_owned())));
    }
    assert_eq!(questions(&[("/usr/bin/apt-get update", &[])]), Err(Unprovable::NoAptLog));
}
