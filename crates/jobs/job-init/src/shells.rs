//! Runs somebody's shell beside the steps, and copies its input and output. Nothing of it enters the spool.

use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use init_system::launch;
use init_system::sys::{Session, SessionStreams};
use job_protocol::shell::{self, HEADER_BYTES, MAX_CHUNK, Reply, Request, Size};
use job_protocol::wire::{MAX_ORDER, Run};

use crate::orders::Job;
use crate::process;

/// How often to look whether the program has ended. Its children may keep its output open.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// A program that was hung up is killed after this time.
const HANG_UP_GRACE: Duration = Duration::from_secs(2);
/// How long to wait in all for output after the program has ended, if its children keep the output open.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);
/// Enough to empty the largest pipe. Children that go on writing cannot keep the shell open.
const MAX_BYTES_AFTER_EXIT: usize = 64 * MAX_CHUNK;

enum Event {
    Output(Reply),
    OutputEnded,
    Resize(Size),
}

/// None once the program's input is closed.
type ProgramInput = Arc<Mutex<Option<Box<dyn Write + Send>>>>;

/// Serves one shell to its end. `is_hung_up` says whether the node has stopped reading the replies.
pub fn serve(
    job: &Job,
    mut requests: impl Read + Send + 'static,
    mut replies: impl Write,
    is_hung_up: impl Fn() -> bool,
) -> io::Result<()> {
    let Request::Start { run, terminal } = read_request(&mut requests)? else {
        return Err(io::Error::other("the first request starts no program"));
    };
    let (mut session, streams) = match start(job, &run, terminal) {
        Ok(started) => started,
        Err(why) => return replies.write_all(&Reply::Failed(why).encode()),
    };
    let SessionStreams { input, output, errors } = streams;
    // This function keeps the input open, so that the program cannot take half of it for all of it.
    let input = Arc::new(Mutex::new(Some(input)));
    let (sender, events) = mpsc::sync_channel(1);
    let output_count = 1 + usize::from(errors.is_some());
    let connect = || {
        copy_output(output, Reply::Stdout, sender.clone())?;
        errors.map(|errors| copy_output(errors, Reply::Stderr, sender.clone())).transpose()?;
        copy_input(requests, Arc::clone(&input), terminal.is_some(), sender.clone())?;
        replies.write_all(&Reply::Started.encode())?;
        follow(&mut session, &events, output_count, &mut replies, is_hung_up)
    };
    let last = match connect() {
        Ok(code) => Reply::Exited(code),
        Err(error) => {
            hang_up(&mut session, &events, &input)?;
            Reply::Failed(error.to_string())
        }
    };
    // This fails if the node has hung up, and then nobody waits for the reply.
    let _closed = replies.write_all(&last.encode());
    Ok(())
}

fn read_request(requests: &mut impl Read) -> io::Result<Request> {
    let mut header = [0; HEADER_BYTES];
    requests.read_exact(&mut header)?;
    let (kind, length) = shell::parse_header(header, MAX_ORDER).map_err(io::Error::other)?;
    let mut body = vec![0; length];
    requests.read_exact(&mut body)?;
    Request::decode(kind, body).map_err(io::Error::other)
}

/// The error is a message for the user.
fn start(job: &Job, run: &Run, size: Option<Size>) -> Result<(Session, SessionStreams), String> {
    let path = process::search_path(run, &job.variables);
    let program = run.argv.first().map_or(launch::default_shell(&path), String::as_str);
    // The step may have failed because its directory is missing.
    let workspace = Path::new(&job.plan.workspace);
    let folder = Some(workspace.join(&run.cwd)).filter(|folder| folder.is_dir());
    let folder = folder.unwrap_or_else(|| workspace.to_owned());
    let started = launch::program_command(program, &path).and_then(|mut command| {
        command.args(run.argv.iter().skip(1)).current_dir(&folder);
        process::set_environment(&mut command, run, path, &job.variables);
        Session::spawn(command, size)
    });
    started.map_err(|error| job.describe_spawn_error(run, program, &folder, &error))
}

fn copy_output(
    mut from: Box<dyn Read + Send>,
    reply: fn(Vec<u8>) -> Reply,
    events: SyncSender<Event>,
) -> io::Result<()> {
    let copy = move || {
        let mut chunk = vec![0; MAX_CHUNK];
        loop {
            match from.read(&mut chunk) {
                Ok(count @ 1..) => events.send(Event::Output(reply(chunk[..count].to_vec())))?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // A terminal reports its end as an error.
                _ => return events.send(Event::OutputEnded),
            }
        }
    };
    thread::Builder::new().spawn(copy).map(drop)
}

fn copy_input(
    mut requests: impl Read + Send + 'static,
    input: ProgramInput,
    is_terminal: bool,
    events: SyncSender<Event>,
) -> io::Result<()> {
    let copy = move || {
        while let Ok(request) = read_request(&mut requests) {
            let lock = || input.lock().unwrap_or_else(PoisonError::into_inner);
            match request {
                // A write fails if the program has closed its input, as `head` does.
                Request::Input(bytes) => drop(lock().take_if(|to| to.write_all(&bytes).is_err())),
                Request::EndInput if !is_terminal => *lock() = None,
                Request::Resize(size) => drop(events.send(Event::Resize(size))),
                _ => {}
            }
        }
    };
    thread::Builder::new().spawn(copy).map(drop)
}

/// Passes output on until the program ends. Returns its exit code.
fn follow(
    session: &mut Session,
    events: &Receiver<Event>,
    mut open_outputs: usize,
    replies: &mut impl Write,
    is_hung_up: impl Fn() -> bool,
) -> io::Result<u8> {
    let code = loop {
        if is_hung_up() {
            return Err(ErrorKind::BrokenPipe.into());
        }
        match events.recv_timeout(CHECK_INTERVAL) {
            Ok(Event::Output(reply)) => replies.write_all(&reply.encode())?,
            Ok(Event::OutputEnded) => open_outputs -= 1,
            // A shell of the wrong size is better than none.
            Ok(Event::Resize(size)) => drop(session.resize(size)),
            Err(_) => {}
        }
        if let Some(code) = session.exit_code()? {
            break code;
        }
    };
    let mut waited = Duration::ZERO;
    let mut bytes = 0;
    while open_outputs > 0 && bytes < MAX_BYTES_AFTER_EXIT && waited < LAST_OUTPUT_TIMEOUT {
        let began = Instant::now();
        let event = events.recv_timeout(LAST_OUTPUT_TIMEOUT - waited);
        waited += began.elapsed();
        match event {
            Ok(Event::Output(reply)) => {
                let message = reply.encode();
                bytes += message.len();
                replies.write_all(&message)?;
            }
            Ok(Event::OutputEnded) => open_outputs -= 1,
            Ok(Event::Resize(_)) | Err(_) => {}
        }
    }
    Ok(code)
}

/// Ends the program as the loss of a terminal would, and kills it if it ignores that.
fn hang_up(session: &mut Session, events: &Receiver<Event>, input: &ProgramInput) -> io::Result<()> {
    if session.exit_code()?.is_some() {
        return Ok(());
    }
    session.hang_up();
    // The lock is taken only while the program does not read.
    drop(input.try_lock().map(|mut input| input.take()));
    let began = Instant::now();
    while began.elapsed() < HANG_UP_GRACE {
        // The output is still read: a program that prints something while it cleans up must not be held up.
        drop(events.recv_timeout(CHECK_INTERVAL));
        if session.exit_code()?.is_some() {
            return Ok(());
        }
    }
    session.kill()
}
