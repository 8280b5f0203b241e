//! The leases that a leader grants.

use std::time::Duration;

use actors::internals::Leases;
use domain::{BootId, NodeId};
use planner::{LeaseTable, RenewError};
use tokio::time::Instant;

const NODE: NodeId = NodeId(1);
const BOOT: BootId = BootId(5);
const LEASE: Duration = Duration::from_secs(600);

#[test]
fn leases_are_limited_by_the_last_quorum_confirmation() -> Result<(), &'static str> {
    let ago = Duration::from_secs(1);
    let confirmed = Instant::now().checked_sub(ago).ok_or("this machine has only just started")?;
    // This leader has led for longer than a lease without another confirmation.
    let leases = Leases::new(1, LeaseTable::new(ago), confirmed);
    assert_eq!(leases.renew(NODE, BOOT, Vec::new(), 1), Err(RenewError::NotLeader));
    leases.confirm(Instant::now() + LEASE);
    assert!(leases.renew(NODE, BOOT, Vec::new(), 1).is_ok());
    let granted = Leases::new(1, LeaseTable::new(LEASE), confirmed).renew(NODE, BOOT, Vec::new(), 1);
    assert!(granted.is_ok_and(|granted| granted <= LEASE - ago), "{granted:?}");
    Ok(())
}
