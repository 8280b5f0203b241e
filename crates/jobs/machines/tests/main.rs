//! A node's connection to an agent that lies, or does not obey.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::io::{self, ErrorKind, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use job_protocol::agent_wire::{
    FileEntry, Found, GREETING, MAX_NODE_MESSAGE, MachineFacts, Request, SpoolPart,
};
use job_protocol::link::{Channel, ChannelWriter, Link, Side};
use job_protocol::message::{self, Bytes};
use machines::{
    Connection, ConnectionOptions, Driver, Facts, FileKind, Files, Instruction, JobEnd, JobStatus, Program,
};

type Answer = fn(&Request, &mut ChannelWriter) -> io::Result<()>;

fn facts() -> MachineFacts {
    MachineFacts {
        system: "linux".to_owned(),
        architecture: "x86_64".to_owned(),
        has_musl: false,
        cpus: 1,
        memory_mib: 1,
        directory: "/job".to_owned(),
        home: "/home".to_owned(),
        tool_cache: "/tools".to_owned(),
        services_port: 1,
    }
}

/// Keeps the channel open after its answer, until the node drops it.
fn serve(Channel { mut reader, mut writer }: Channel, answer: Answer) -> io::Result<u64> {
    match message::receive(&mut reader, MAX_NODE_MESSAGE)? {
        Request::Permits => {
            message::send(
                &mut writer,
                &(facts(), JobStatus { has_started: true, is_paused: false, now_ms: 0 }),
            )?;
        }
        request => answer(&request, &mut writer)?,
    }
    io::copy(&mut reader, &mut io::sink())
}

fn connect(directory: &Path, answer: Answer) -> Arc<Connection> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let script =
        format!("exec 3<>/dev/tcp/127.0.0.1/{}; cat <&3 & cat >&3", listener.local_addr().unwrap().port());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            write!(stream, "a line of a login script\n{GREETING}").unwrap();
            for channel in Link::start(Side::Agent, stream.try_clone().unwrap(), stream, || {}).unwrap().1 {
                thread::spawn(move || serve(channel, answer));
            }
        }
    });
    let program = Program { path: "bash".to_owned(), arguments: vec!["-c".to_owned(), script] };
    let options = ConnectionOptions {
        driver: Driver::new(program, directory.to_owned(), directory.to_owned()),
        machine: "machine".to_owned(),
        spool: directory.join("spool"),
        services: directory.join("services"),
        permit: Box::new(|| Duration::from_secs(60)),
        notify: Box::new(drop),
    };
    Arc::new(Connection::start(options).unwrap())
}

#[test]
fn facts_that_are_unfit_for_variables_are_refused() {
    assert!(Facts::check(facts()).is_ok());
    for wrong in [
        MachineFacts { system: "other".to_owned(), ..facts() },
        MachineFacts { architecture: "../x".to_owned(), ..facts() },
        MachineFacts { directory: "/a/../b".to_owned(), ..facts() },
        MachineFacts { home: "/a\nb".to_owned(), ..facts() },
        MachineFacts { tool_cache: "relative".to_owned(), ..facts() },
    ] {
        assert_eq!(Facts::check(wrong).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}

#[test]
fn wrong_names_and_sizes_are_refused_and_silence_times_out() {
    let directory = tempfile::tempdir().unwrap();
    let connection = connect(directory.path(), |request, to| match request {
        Request::List { directories } => {
            let entry = FileEntry {
                name: directories[0].clone(),
                kind: FileKind::File,
                followed_kind: FileKind::File,
                link_target: Bytes::default(),
                mode: 0,
                size: 0,
                modified_ms: 0,
            };
            message::send(to, &Found::Entry { entry })
        }
        Request::Read { .. } => message::send(to, &Found::Content { size: u64::MAX }),
        Request::Write => to.write_all(&u32::MAX.to_le_bytes()),
        _ => Ok(()),
    });
    let files = Files::new(Arc::clone(&connection), || Ok(()));
    for name in ["..", "/etc", "a/b", ""] {
        assert_eq!(files.find(name.as_ref(), false, &|_| true).unwrap_err().kind(), ErrorKind::InvalidData);
    }
    assert_eq!(files.read("/a".as_ref(), 100).unwrap_err().kind(), ErrorKind::FileTooLarge);
    assert_eq!(files.write(|_| Ok(())).unwrap_err().kind(), ErrorKind::InvalidData);
    let impatient = Files::with_time_limit(connection, Duration::from_millis(200));
    assert_eq!(impatient.inspect("/a".as_ref()).unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn agent_that_ignores_a_kill_is_given_up_before_it_fills_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let connection = connect(directory.path(), |request, to| match request {
        Request::Spool { .. } => {
            (0..4096).try_for_each(|_| message::send(to, &SpoolPart::Data { bytes: Bytes(vec![0; 1 << 16]) }))
        }
        _ => Ok(()),
    });
    connection.instruct(Instruction::Kill);
    assert!(matches!(connection.ended().await, JobEnd::Lost(why) if why.contains("not confirmed")));
    assert!(directory.path().join("spool").metadata().unwrap().len() < 256 << 20);
}
