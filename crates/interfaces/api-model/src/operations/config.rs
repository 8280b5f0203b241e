//! Declares the operations for the settings that concern all nodes.

use crate::declaration::operation;
use crate::dto::{ConfigChanges, ConfigView};
use crate::page::Page;

operation! {
    /// List the settings that concern all nodes
    ListConfig: GET "/v1/cluster/config",
    access: Admin,
    tag: "cluster",
    answer: Page<ConfigView> { 200 => "The settings, with the source of each value." },
}

operation! {
    /// Store settings for all nodes
    ///
    /// They apply without a restart, and override the nodes' files. Settings that the body does not name stay.
    ChangeConfig: PUT "/v1/cluster/config",
    access: Admin,
    tag: "cluster",
    body: ConfigChanges,
    answer: Page<ConfigView> { 200 => "The changes were committed by a quorum. Lists the settings that they concern." },
}
