//! Declares the operations for members.

use crate::declaration::operation;
use crate::dto;
use crate::dto::{MemberRemoved, MemberView, NewLeader};
use crate::page::Page;

operation! {
    /// List the members of the cluster
    ///
    /// The list comes from the leader. If there is no leader, the answering node lists the members that it
    /// knows. No member then has the role `leader`, and `behind` is null.
    ListMembers: GET "/v1/cluster/members",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: Page<MemberView> { 200 => "All members; `next` is null." },
}

operation! {
    /// Remove a member or a worker permanently
    ///
    /// The member's id is never used again; its name is free at once. Its running jobs are retried on other
    /// nodes. If the node is running, it stops. The request is refused if no safe majority would be left.
    RemoveMember: DELETE "/v1/cluster/members/{member}" { member: String },
    access: Admin,
    operators: true,
    tag: "cluster",
    answer: MemberRemoved {
        202 => "The member is removed. If it votes, another member replaces it as a voter first.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Make another voter the leader
    TransferLeader: POST "/v1/cluster/transfer-leader",
    access: Admin,
    operators: true,
    tag: "cluster",
    body: dto::TransferLeader,
    answer: NewLeader { 200 => "The member that leads now." },
    errors: [NotFound, Conflict],
}
