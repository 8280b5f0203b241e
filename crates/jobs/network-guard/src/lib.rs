//! Records where jobs connect, and enforces their allow-lists, from outside the jobs (docs/adr/0095).
//!
//! [`wire`] reads packets and [`session`] judges them, both without I/O. [`host`] gets them from the kernel.

mod bridge;
mod guard;
mod host;
mod registry;
mod session;
mod wire;

pub use bridge::{BRIDGE_PREFIX, Bridge, BridgeUse, NAME_SERVER, RESTRICTED_PREFIX};
pub use guard::{BridgeLoan, NetworkGuard, NetworkWatch};
pub use host::{GuardError, HelperSocket, trial_script};
pub use session::{Progress, Proxy, Settings, explain};
