//! Private items that this crate's tests use. No other crate may use them.

pub mod archive {
    pub use crate::archive::Packer;
}

pub mod dates {
    pub use crate::operations::run_list::dates::{DAY, parse};
}

pub mod events {
    pub use crate::operations::events::{EventFilter, frames, parse_types};
}

pub mod health {
    pub use crate::health::assessment::{Assessment, Facts, MemberFacts};
    pub use crate::health::work_checks::{copies, statuses};
}

pub mod log_search {
    pub use crate::operations::log_search::lines::{LineSearch, pattern};
}

pub mod logs {
    pub use crate::logs::failure::path_in_repository;
    pub use crate::logs::steps::find_step;
    pub use crate::logs::text::Text;
}

pub mod network_proposals {
    pub use crate::query::runs::network::proposal::{MAX_HOSTS, Proposal};
}

pub mod openapi {
    pub use crate::openapi::schemas::Schemas;
    pub use crate::openapi::{code_descriptions, paths};
    pub use crate::operations::ALL;
}

pub mod requests {
    pub use crate::request::{MAX_OBJECTS, MAX_VALUES};
}

pub mod routing {
    pub use crate::request::PathValues;
    pub use crate::routing::{PATHS, RoutingError, find};
}

pub mod usage {
    pub use crate::operations::usage::{parse_period, to_csv};
}
