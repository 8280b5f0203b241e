//! Starts processes with the attributes that stable Rust cannot give to a command.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::windows::io::{FromRawHandle, OwnedHandle};
use std::process::Command;
use std::ptr::{null, null_mut};

use windows_sys::Win32::Foundation::HANDLE;
use windows_sys::Win32::System::Console::HPCON;
use windows_sys::Win32::System::Threading::{
    CREATE_UNICODE_ENVIRONMENT, CreateProcessW, DeleteProcThreadAttributeList, EXTENDED_STARTUPINFO_PRESENT,
    InitializeProcThreadAttributeList, PROC_THREAD_ATTRIBUTE_HANDLE_LIST,
    PROC_THREAD_ATTRIBUTE_PSEUDOCONSOLE, PROCESS_INFORMATION, STARTF_USESTDHANDLES, STARTUPINFOEXW,
    UpdateProcThreadAttribute,
};

use super::{check, console, wide};

/// The standard streams of a new process. It inherits no other handle.
pub(super) enum Streams {
    Pseudoconsole(HPCON),
    /// An inheritable handle for output and errors. There is no input.
    Output(HANDLE),
}

/// Returns this process's variables with those of the command, sorted and each followed by a zero.
fn environment_block(command: &Command) -> Vec<u16> {
    let inherited = std::env::vars_os().map(|(name, value)| (name, Some(value)));
    let own = command.get_envs().map(|(name, value)| (name.to_owned(), value.map(OsStr::to_owned)));
    let mut all = BTreeMap::new();
    for (name, value) in inherited.chain(own) {
        let key = name.to_ascii_uppercase();
        all.insert(key, value.map(|value| [name, value].join(OsStr::new("="))));
    }
    all.into_values().flatten().flat_map(wide).chain([0]).collect()
}

/// `flags` are those of `CreateProcessW`.
pub(super) fn spawn(command: &Command, streams: Streams, flags: u32) -> io::Result<OwnedHandle> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let mut line = wide(console::command_line(words.map(|word| word.to_string_lossy().into_owned())));
    let variables = environment_block(command);
    let directory = command.get_current_dir().map(wide);
    let mut startup = STARTUPINFOEXW::default();
    startup.StartupInfo.cb = size_of::<STARTUPINFOEXW>() as u32;
    // With no handles of its own, the program takes those of its console instead of this process's.
    startup.StartupInfo.dwFlags = STARTF_USESTDHANDLES;
    // Both values have the size of a handle.
    let (attribute, value) = match &streams {
        Streams::Pseudoconsole(handle) => (PROC_THREAD_ATTRIBUTE_PSEUDOCONSOLE, *handle as *const _),
        Streams::Output(handle) => {
            startup.StartupInfo.hStdOutput = *handle;
            startup.StartupInfo.hStdError = *handle;
            (PROC_THREAD_ATTRIBUTE_HANDLE_LIST, std::ptr::from_ref(handle).cast())
        }
    };
    let mut started = PROCESS_INFORMATION::default();
    // SAFETY: the first call only reports the size of the list, for which `list` then has room. The texts end with zeros.
    // All of them live until the list is deleted. The two handles are new.
    unsafe {
        let mut size = 0;
        InitializeProcThreadAttributeList(null_mut(), 1, 0, &mut size);
        let mut list = vec![0_usize; size.div_ceil(size_of::<usize>())];
        startup.lpAttributeList = list.as_mut_ptr().cast();
        check(InitializeProcThreadAttributeList(startup.lpAttributeList, 1, 0, &mut size))?;
        let spawned = check(UpdateProcThreadAttribute(
            startup.lpAttributeList,
            0,
            attribute as usize,
            value,
            size_of::<HANDLE>(),
            null_mut(),
            null(),
        ))
        .and_then(|()| {
            check(CreateProcessW(
                null(),
                line.as_mut_ptr(),
                null(),
                null(),
                matches!(streams, Streams::Output(_)).into(),
                flags | EXTENDED_STARTUPINFO_PRESENT | CREATE_UNICODE_ENVIRONMENT,
                variables.as_ptr().cast(),
                directory.as_ref().map_or(null(), Vec::as_ptr),
                (&raw const startup).cast(),
                &mut started,
            ))
        });
        DeleteProcThreadAttributeList(startup.lpAttributeList);
        spawned?;
        drop(OwnedHandle::from_raw_handle(started.hThread));
        Ok(OwnedHandle::from_raw_handle(started.hProcess))
    }
}
