//! Knows which program each traced thread runs, and writes the trace's records under that program.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::ffi::OsStrExt;

use job_protocol::trace::{self, Record};

pub(super) struct Programs {
    file: BufWriter<File>,
    of_thread: HashMap<i32, u32>,
    last: u32,
    current: u32,
    written: HashSet<(u32, Vec<u8>)>,
}

impl Programs {
    pub(super) fn begin(file: File, first: i32) -> io::Result<Self> {
        let mut file = BufWriter::new(file);
        file.write_all(&trace::encode(Record::Step))?;
        Ok(Self {
            file,
            of_thread: HashMap::from([(first, 0)]),
            last: 0,
            current: 0,
            written: HashSet::new(),
        })
    }

    pub(super) fn add_child(&mut self, parent: i32, child: i32) {
        let program = self.program_of(parent);
        self.of_thread.entry(child).or_insert(program);
    }

    pub(super) fn remove(&mut self, thread: i32) {
        self.of_thread.remove(&thread);
    }

    /// Call it before the program runs, because npm overwrites its arguments.
    pub(super) fn add_execution(&mut self, pid: i32) -> io::Result<()> {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        self.switch_to(pid)?;
        self.last += 1;
        self.current = self.last;
        self.of_thread.insert(pid, self.last);

        self.file.write_all(&trace::encode(Record::Executed))?;
        for argument in line.strip_suffix(&[0]).unwrap_or(&line).split(|byte| *byte == 0) {
            self.file.write_all(&trace::encode(Record::Argument(OsStr::from_bytes(argument))))?;
        }
        Ok(())
    }

    /// Writes a record once for each program.
    pub(super) fn write(&mut self, thread: i32, record: Record<'_>) -> io::Result<()> {
        let entry = (self.program_of(thread), trace::encode(record));
        if !self.written.contains(&entry) {
            self.switch_to(thread)?;
            self.file.write_all(&entry.1)?;
            self.written.insert(entry);
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }

    fn switch_to(&mut self, thread: i32) -> io::Result<()> {
        let program = self.program_of(thread);
        match std::mem::replace(&mut self.current, program) == program {
            true => Ok(()),
            false => self.file.write_all(&trace::encode(Record::Switch(program))),
        }
    }

    /// A new thread can stop before its creator has reported it. The creator is then still in the same program.
    fn program_of(&mut self, thread: i32) -> u32 {
        if let Some(program) = self.of_thread.get(&thread) {
            return *program;
        }

        let status = fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
        let field =
            |name: &str| status.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<i32>().ok());
        let creator = field("Tgid:").filter(|process| *process != thread).or_else(|| field("PPid:"));
        let program = creator.and_then(|creator| self.of_thread.get(&creator).copied()).unwrap_or(0);
        self.of_thread.insert(thread, program);
        program
    }
}
