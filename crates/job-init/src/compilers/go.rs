//! The program that Go 1.24 and later start for their cache (`GOCACHEPROG`). Go's package `cmd/go/internal/cacheprog`
//! describes the protocol: one line of JSON for each request and answer.
//!
//! An object of the build cache is a line with the id of Go's output, and then the output.

use std::fs::{self, File};
use std::io::{self, BufRead, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

use super::base64;
use super::build_cache::BuildCache;
use super::step::{MODE_VARIABLE, Step, may_save};

pub const SUBCOMMAND: &str = "go-cache";
const WORKERS: usize = 4;
/// Go finds the result of a test through an output that begins so. Without that output, it runs the test.
const TEST_LOG: &[u8] = b"# test log\n";
const FIRST_CGO_OBJECT: &[u8] = b"_x001.o";
/// Go has the C compiler write this into the objects of the standard library, in place of their directory.
const STANDARD_DIRECTORY: &[u8] = b"/_/GOROOT/";
const MAX_SEARCHED_BYTES: usize = 1 << 20;
/// A SHA-256 in base64.
const ID_BYTES: usize = 44;
/// A multiple of four, so that each piece of base64 can be decoded alone.
const PIECE_BYTES: u64 = 1 << 16;

enum Task {
    Get { request: u64, action: String },
    Upload { action: String, output: String },
}

/// The job's own copy of the cache. Several `go` commands may use it at once.
struct Store(PathBuf);

pub(super) fn connect(step: &Step, command: &mut Command) -> io::Result<()> {
    if step.leaves_to_init("go", &["GOCACHE"]) && !has_tools(&step.workspace) {
        let init = std::env::current_exe()?;
        command.env("GOCACHEPROG", format!("'{}' {SUBCOMMAND} '{}'", init.display(), step.temp.display()));
    }
    Ok(())
}

/// Returns whether the module declares tools. With another cache than its own, Go keeps no programs, so `go tool -n` would
/// name one that is gone.
fn has_tools(workspace: &Path) -> bool {
    let module = fs::read_to_string(workspace.join("go.mod")).unwrap_or_default();
    module.lines().any(|line| line.split([' ', '\t', '(']).next() == Some("tool"))
}

/// Serves one `go` command. `temp` is the job's temporary directory.
pub fn serve(temp: &Path) -> io::Result<()> {
    let store = Store(temp.join(format!("troupe-go-cache-{}", super::user_id()?)));
    fs::create_dir_all(&store.0)?;
    answer(0, r#","KnownCommands":["get","put","close"]"#)?;
    let (tasks, queue) = mpsc::channel();
    let queue = Mutex::new(queue);
    let close = thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| work(&store, &queue));
        }
        read_requests(&store, tasks)
    })?;
    // Go ends this program after the answer, so it waits for the uploads.
    close.map_or(Ok(()), |request| answer(request, ""))
}

/// Returns the number of the request to close, if one came.
fn read_requests(store: &Store, tasks: mpsc::Sender<Task>) -> io::Result<Option<u64>> {
    let may_save = may_save(std::env::var_os(MODE_VARIABLE).as_deref());
    let (mut input, mut line) = (io::stdin().lock(), String::new());
    loop {
        line.clear();
        if input.read_line(&mut line)? == 0 {
            return Ok(None);
        }
        let number = |name| field(&line, name).parse::<u64>().unwrap_or(0);
        let (request, action) = (number("ID"), field(&line, "ActionID").to_owned());
        let task = match field(&line, "Command") {
            "close" => return Ok(Some(request)),
            "get" => Task::Get { request, action },
            "put" => {
                let output = field(&line, "OutputID").to_owned();
                let is_kept = store.receive(&action, &output, number("BodySize"), &mut input)?;
                answer(request, &format!(r#","DiskPath":{:?}"#, store.output_path(&output)))?;
                if !is_kept || !may_save {
                    continue;
                }
                Task::Upload { action, output }
            }
            _ => continue,
        };
        tasks.send(task).map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
    }
}

fn work(store: &Store, queue: &Mutex<mpsc::Receiver<Task>>) {
    let mut cache = BuildCache::from_environment();
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
    while let Some(task) = next() {
        // A failure is a miss in a later job, or means that Go has ended.
        let _result = match task {
            Task::Get { request, action } => {
                let found = store.describe(&action).or_else(|_| store.download(&action, &mut cache));
                answer(request, found.as_deref().unwrap_or(r#","Miss":true"#))
            }
            Task::Upload { action, output } => store.upload(&action, &output, &mut cache),
        };
    }
}

impl Store {
    fn output_path(&self, output: &str) -> PathBuf {
        self.0.join(format!("{}-d", file_name(output)))
    }

    fn action_path(&self, action: &str) -> PathBuf {
        self.0.join(format!("{}-a", file_name(action)))
    }

    /// Returns a path that no other thread or process writes to.
    fn draft_path(&self, purpose: &str) -> PathBuf {
        self.0.join(format!("{purpose}-{}-{:?}", std::process::id(), thread::current().id()))
    }

    /// Lets nobody see the file before it is whole.
    fn write(&self, path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        let draft = self.draft_path("draft");
        fill(&mut File::create(&draft)?).and_then(|()| fs::rename(draft, path))
    }

    fn link(&self, action: &str, output: &str) -> io::Result<()> {
        self.write(&self.action_path(action), |file| file.write_all(output.as_bytes()))
    }

    /// Returns the fields of the answer for a hit.
    fn describe(&self, action: &str) -> io::Result<String> {
        let output = fs::read_to_string(self.action_path(action))?;
        let path = self.output_path(&output);
        Ok(format!(r#","OutputID":"{output}","Size":{},"DiskPath":{path:?}"#, path.metadata()?.len()))
    }

    /// Stores the output that follows a request. Returns whether later requests may find it.
    fn receive(&self, action: &str, output: &str, size: u64, input: &mut impl BufRead) -> io::Result<bool> {
        let mut is_test_log = None;
        self.write(&self.output_path(output), |file| {
            if size == 0 {
                return Ok(());
            }
            input.skip_until(b'"')?;
            let (mut body, mut piece) = (input.by_ref().take(size.div_ceil(3) * 4), Vec::new());
            while body.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)? > 0 {
                let bytes = base64::decode(&piece).ok_or(io::ErrorKind::InvalidData)?;
                is_test_log.get_or_insert(bytes.starts_with(TEST_LOG));
                file.write_all(&bytes)?;
                piece.clear();
            }
            input.skip_until(b'\n').map(drop)
        })?;
        if is_test_log == Some(true) { Ok(false) } else { self.link(action, output).map(|()| true) }
    }

    fn download(&self, action: &str, cache: &mut BuildCache) -> io::Result<String> {
        let path = self.draft_path("download");
        let mut object = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        if !cache.get(&object_name(action), &mut object) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut line = [0; ID_BYTES + 1];
        object.rewind().and_then(|()| object.read_exact(&mut line))?;
        let output = str::from_utf8(&line[..ID_BYTES])
            .ok()
            .filter(|id| is_id(id))
            .ok_or(io::ErrorKind::InvalidData)?;
        self.write(&self.output_path(output), |file| io::copy(&mut object, file).map(drop))?;
        self.link(action, output).and_then(|()| self.describe(action))
    }

    fn upload(&self, action: &str, output: &str, cache: &mut BuildCache) -> io::Result<()> {
        let (file, line) = (File::open(self.output_path(output))?, format!("{output}\n"));
        if may_include_project_headers(&file) {
            return Ok(());
        }
        let size = line.len() as u64 + file.metadata()?.len();
        cache.put(&object_name(action), &mut line.as_bytes().chain(file), size);
        Ok(())
    }
}

/// Returns whether the file is the archive of a package with cgo, outside of Go's standard library. Go does not notice changes
/// to the headers that such a package includes from other directories.
fn may_include_project_headers(archive: &File) -> bool {
    let Some(start) = find_member(archive, FIRST_CGO_OBJECT) else { return false };
    let mut objects = vec![0; MAX_SEARCHED_BYTES];
    let length = archive.read_at(&mut objects, start).unwrap_or(0);
    !objects[..length].windows(STANDARD_DIRECTORY.len()).any(|bytes| bytes == STANDARD_DIRECTORY)
}

/// Returns the offset of a file in an archive of `ar`.
fn find_member(archive: &File, name: &[u8]) -> Option<u64> {
    let (mut magic, mut header, mut at) = ([0; 8], [0; 60], 8);
    archive.read_exact_at(&mut magic, 0).ok().filter(|()| magic == *b"!<arch>\n")?;
    loop {
        archive.read_exact_at(&mut header, at).ok()?;
        let size = str::from_utf8(&header[48..58]).ok()?.trim().parse::<u64>().ok()?;
        at += header.len() as u64;
        if header.starts_with(name) {
            return Some(at);
        }
        at += size.next_multiple_of(2);
    }
}

fn is_id(text: &str) -> bool {
    text.strip_suffix('=').and_then(|id| base64::decode(id.as_bytes())).is_some_and(|id| id.len() == 32)
}

fn file_name(id: &str) -> String {
    id.trim_end_matches('=').replace('/', "_").replace('+', "-")
}

fn object_name(action: &str) -> String {
    format!("go/{}", file_name(action))
}

/// Returns a field of a request, or an empty text. Its values are numbers, names and base64, which need no escapes.
fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let after = line.split_once(&format!("\"{name}\":")).map_or("", |(_, after)| after);
    after.split([',', '}']).next().unwrap_or_default().trim_matches('"')
}

fn answer(request: u64, fields: &str) -> io::Result<()> {
    io::stdout().lock().write_all(format!("{{\"ID\":{request}{fields}}}\n").as_bytes())
}
