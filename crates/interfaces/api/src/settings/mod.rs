//! The stored settings. `catalog` describes each once, and the settings file, the forms and the audit log follow that
//! description (docs/adr/0092).

mod apply;
pub mod catalog;
mod description;
mod document;
mod key;
mod migration;
mod plan;
mod read;
mod write;

pub(crate) use apply::apply;
pub use cluster_state::{Editor, Field, Shape};
pub use description::{Kind, Topic};
pub use document::to_document;
pub use key::{Entries, Key, Values};
pub use read::describe_audited_changes;
pub(crate) use read::{describe_changes, entries_of};
