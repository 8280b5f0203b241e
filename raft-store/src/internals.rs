//! Private items that this crate's tests use. No other crate may use them.

pub mod changes {
    pub use crate::changes::{CAPACITY, ChangeRing};
}

pub mod checkpoints {
    pub use crate::checkpoints::{Checkpoints, KEPT_PER_STRIDE, STRIDES};
}

pub mod elections {
    pub use crate::members::elections::{Awaited, patience};
}

pub mod encoding {
    pub use crate::encoding::{Encodable, InvalidRecord, Membership, Vote};
}

pub mod frame {
    pub use crate::log::frame::{FrameScan, HEADER_BYTES, header_crc, highest_synced, put, scan};
}

pub mod join {
    use domain::NodeId;

    pub use crate::members::join::{JoinReply, JoinRequest};
    pub use crate::members::join_token::{MAX_BYTES, hash};
    use crate::{MembersError, Store};

    /// Asks the store to sign a certificate, as another member would.
    pub async fn sign(store: &Store, node: NodeId, csr_pem: &str) -> Result<(), MembersError> {
        store.membership().sign(node, csr_pem).await.map(drop)
    }
}

pub mod log {
    pub use crate::log::mark::{MARK_BYTES, Mark};
    pub use crate::log::record::{LogSummary, Record};
}

pub mod markers {
    pub use crate::markers::{
        FOUNDERS_FILE, is_marked_as_member, load_founders, mark_as_member, save_founders,
    };
}

pub mod members {
    pub use crate::members::address_book::AddressBook;
    pub use crate::members::failed_join::find_absent_joiner;
    pub use crate::members::joined::JoinedCluster;
    pub use crate::members::messages::{MembersReply, MembersRequest};
    pub use crate::members::timekeeper::choose;
}

pub mod network {
    pub use crate::connection::Connector;
    pub use crate::network::Network;
    pub use crate::server::{IDLE_TIMEOUT, PEER_TIMEOUT};
}

pub mod options {
    pub use crate::options::config;
}

pub mod proposer {
    pub use crate::proposer::{MAX_BATCH, MAX_PENDING, gather, result_of_repeat};
}

pub mod read_index {
    pub use crate::read_index::{ReadIndexSource, ReadQueue};
}

pub mod quarantine {
    pub use crate::quarantine::Quarantine;
    pub use crate::quarantine::rules::{VoterStatus, needed_learners, recovery_target};
}

pub mod snapshots {
    pub use crate::snapshot_dir::SnapshotDir;
    pub use crate::snapshot_trigger::is_due;
}

pub mod voting {
    pub use crate::members::progress::Progress;
    pub use crate::members::rules::{
        Change, LeaderView, Peer, VotingRules, decide, has_quorum, is_reachable, removal_objection, successor,
    };
}

pub mod wire {
    pub use crate::wire::{
        AppendAnswer, Hello, MAX_FRAME, ProposalResult, Request, Response, SNAPSHOT_CHUNK_BYTES, Welcome,
        receive, receive_raw, send, send_raw,
    };
}
