//! How the real binary stops the programs of a step.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use job_protocol::stopping::{REFUSED_AT_CANCEL_EXIT_CODE, REFUSED_AT_TIMEOUT_EXIT_CODE};
use job_protocol::trace;
use job_protocol::wire::{Order, Outcome, Work};

use crate::run::{Bench, finish, last, order, outcomes, run, sh, stdout};

/// Longer than any test may take, so a step must end because its programs have.
const LONG_GRACE_MS: u64 = 3_600_000;
/// Needs a moment to release its lock. Like Terraform, it gives up at a second signal.
const TOOL: &str = r#"exec 2>/dev/null
trap 'trap "echo aborted; exit 2" TERM; sleep 0.4 & wait; echo unlocked; exit 1' TERM
(echo locked; exec sleep 600) &
wait
"#;

fn start(first: Order, grace_ms: u64) -> (Bench, Child) {
    let bench = Bench::create(first, 0, grace_ms);
    std::fs::write(bench.dir.path().join("tool"), TOOL).unwrap();
    let child = bench.command().spawn().unwrap();
    (bench, child)
}

fn output(bench: &Bench) -> String {
    String::from_utf8(stdout(&bench.frames())).unwrap()
}

fn cleanup(script: &str) -> Order {
    Order { stopping: true, ..last(script) }
}

#[test]
fn tool_gets_one_signal_and_its_time_wherever_it_runs() {
    let scripts = [
        "sh tool; true",
        "setsid sh tool; true",
        "env -i setsid sh tool; true",
        "(setsid sh tool &); sleep 600",
        "(env -i sh tool &); sleep 600",
        "timeout 600 sh tool; true",
        "setsid bash --norc -ic 'sh tool; true' 2>/dev/null",
        "sh tool | cat; echo next",
        "sh tool | tee log | (cat; echo next)",
        // This shell passes the signal on, as npm does.
        "sh tool & trap 'kill $!; wait' TERM; wait",
    ];
    let stop = |script: &str| {
        let (bench, mut child) = start(last(script), LONG_GRACE_MS);
        bench.until(&mut child, |frames| stdout(frames) == b"locked\n");
        bench.say("cancel\n");
        child.wait().unwrap();
        assert_eq!(output(&bench), "locked\nunlocked\n", "{script}");
        assert_eq!(outcomes(&bench.frames()), [Outcome::Cancelled], "{script}");
    };
    std::thread::scope(|scope| {
        scripts.into_iter().for_each(|script| drop(scope.spawn(move || stop(script))))
    });
}

#[test]
fn script_that_reads_a_tool_outlives_it_and_runs_nothing_more() {
    let tool = "trap 'sleep 0.1; echo stopping; rm lock; exit' TERM; (touch lock; exec sleep 600) & wait";
    let (bench, mut child) = start(last(&format!("out=$({tool}); touch next")), LONG_GRACE_MS);
    let exists = |name: &str| bench.dir.path().join(name).exists();
    bench.until(&mut child, |_| exists("lock"));

    bench.say("cancel\n");
    child.wait().unwrap();

    assert!(!exists("lock") && !exists("next"));
    assert_eq!(outcomes(&bench.frames()), [Outcome::Cancelled]);
}

#[test]
fn traced_tool_gets_its_time() {
    let script = format!(
        "touch {}; {} trace . . sh -c 'sh tool; true'",
        trace::FILE,
        env!("CARGO_BIN_EXE_troupe-init")
    );
    let (bench, mut child) = start(last(&script), LONG_GRACE_MS);
    bench.until(&mut child, |frames| stdout(frames) == b"locked\n");

    bench.say("cancel\n");
    child.wait().unwrap();

    assert_eq!(output(&bench), "locked\nunlocked\n");
}

#[test]
fn time_limit_kills_what_ignores_term_and_spares_what_earlier_steps_have_left() {
    let (bench, mut child) = start(sh("setsid sleep 60 >/dev/null 2>&1 & echo $! > database"), 100);
    bench.until(&mut child, |frames| outcomes(frames).len() == 1);
    let stubborn = sh("trap '' TERM; (setsid sleep 600 & echo $! > stubborn); sleep 600");
    bench.give(2, &Order { timeout_ms: 1000, ..stubborn });
    bench.until(&mut child, |frames| outcomes(frames).len() == 2);

    // A process that is dead but not reaped has no command line.
    let check =
        "for one in database stubborn; do grep -qs sleep /proc/$(cat $one)/cmdline && echo $one; done";
    bench.give(3, &last(&format!("{check}; kill $(cat database)")));
    child.wait().unwrap();

    assert_eq!(outcomes(&bench.frames()), [Outcome::Succeeded, Outcome::TimedOut, Outcome::Succeeded]);
    assert_eq!(output(&bench), "database\n");
}

#[test]
fn background_step_has_ended_before_the_cleanup_begins() {
    let (bench, mut child) = start(order(Work::Detach(run("sh tool > said; true"))), LONG_GRACE_MS);
    let is_locked = || std::fs::read(bench.dir.path().join("said")).is_ok_and(|said| said == b"locked\n");
    bench.until(&mut child, |_| is_locked());

    bench.say("cancel\n");
    bench.give(2, &cleanup("cat said"));
    child.wait().unwrap();

    assert_eq!(output(&bench), "locked\nunlocked\n");
}

#[test]
fn cleanup_may_take_longer_than_the_grace_period() {
    for is_cancelled in [true, false] {
        let bench = Bench::create(order(Work::Host), if is_cancelled { 0 } else { 1 }, 10);
        let mut child = bench.command().spawn().unwrap();
        bench.until(&mut child, |frames| !frames.is_empty());
        if is_cancelled {
            bench.say("cancel\n");
        }
        bench.until(&mut child, |frames| outcomes(frames).len() == 1);

        bench.give(2, &Order { stopping: true, ..sh("sleep 0.2; echo destroyed") });
        bench.until(&mut child, |frames| outcomes(frames).len() == 2);
        bench.give(3, &Order { stopping: true, ..sh("echo reported") });
        bench.until(&mut child, |frames| outcomes(frames).len() == 3);
        bench.give(4, &finish(false));
        child.wait().unwrap();

        assert_eq!(output(&bench), "destroyed\nreported\n");
    }
}

/// Makes `kill` fail with EACCES, as AppArmor does.
#[expect(unsafe_code, reason = "a filter must be installed between fork and exec")]
fn refuse_signals(command: &mut Command) -> &mut Command {
    let statement = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = [
        statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        statement(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, libc::SYS_kill as u32),
        statement(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ERRNO | libc::EACCES as u32),
        statement(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let install = move || {
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        rustix::thread::set_no_new_privs(true)?;
        // SAFETY: the program and its filter live through the call.
        match unsafe { libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    };
    // SAFETY: the hook makes only system calls.
    unsafe { command.pre_exec(install) }
}

#[test]
fn refused_signals_end_the_init_with_a_code_that_says_why() {
    for (timeout_ms, code) in [(1, REFUSED_AT_TIMEOUT_EXIT_CODE), (0, REFUSED_AT_CANCEL_EXIT_CODE)] {
        // No container ends this step, so it ends with its directory.
        let step = Order { timeout_ms, ..last("echo up; while [ -e plan ]; do sleep 0.05; done") };
        let bench = Bench::create(step, 0, 10);
        let mut child = refuse_signals(&mut bench.command()).spawn().unwrap();
        if timeout_ms == 0 {
            bench.until(&mut child, |frames| stdout(frames) == b"up\n");
            bench.say("cancel\n");
        }
        assert_eq!(child.wait().unwrap().code(), Some(code));
    }
}

#[test]
fn probe_tells_whether_signals_are_refused() {
    let questions = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&questions, "signal child\n").unwrap();
    let mut probe = Command::new(env!("CARGO_BIN_EXE_troupe-init"));
    probe.arg("probe").arg(questions.path());

    assert_eq!(probe.output().unwrap().stdout, b"signal child => sent\n");
    assert!(refuse_signals(&mut probe).output().unwrap().stdout.starts_with(b"signal child => refused "));
}
