//! Tests who may propose a command, and the released forms of commands. The rules of `apply` are tested in
//! `tests/rules`.

mod authorization;
mod released;
