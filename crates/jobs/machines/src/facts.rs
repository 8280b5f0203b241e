//! What an agent says about its machine, once it is checked.

use std::io;

use common::system::System;
use job_protocol::agent_wire::MachineFacts;

const MAX_PATH_BYTES: usize = 1024;
const MAX_ARCHITECTURE_BYTES: usize = 16;

#[derive(Debug, Clone)]
pub struct Facts {
    pub system: System,
    pub stated: MachineFacts,
}

impl Facts {
    /// # Errors
    /// Fails with `InvalidData` if a fact is unfit for a job's variables.
    pub fn check(stated: MachineFacts) -> io::Result<Self> {
        let invalid = |what: &str, found: &str| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the agent reports an invalid {what}: {found:.80?}"),
            )
        };
        let system = System::from_name(&stated.system).ok_or_else(|| invalid("system", &stated.system))?;
        let architecture = &stated.architecture;
        let is_word = architecture.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_word || !(1..=MAX_ARCHITECTURE_BYTES).contains(&architecture.len()) {
            return Err(invalid("architecture", architecture));
        }
        for path in [&stated.directory, &stated.home, &stated.tool_cache] {
            let is_plain = !path.contains(char::is_control) && path.split('/').all(|part| part != "..");
            if !is_plain || !path.starts_with('/') || path.len() > MAX_PATH_BYTES {
                return Err(invalid("path", path));
            }
        }
        Ok(Self { system, stated })
    }
}
