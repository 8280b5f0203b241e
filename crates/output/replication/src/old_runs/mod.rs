//! Moves finished runs out of the replicated state, reads them from this peer's index, and brings them back for a
//! command (docs/adr/0068).

mod archive;
mod overlay;
mod restore;
mod upkeep;

pub use archive::{SegmentBuilder, SegmentFiles};
pub(crate) use overlay::{EndedLog, OldOutput};
pub use overlay::{HistoryError, Overlay};
