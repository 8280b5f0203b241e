//! API operations on the cluster, its nodes and its tokens.

use domain::Right;

use super::operation::{Access, Media, Open, Operation, Parameter, Success, Values, of};
use crate::api::dto::{
    ActorView, ClusterView, Drain, HealthView, Leads, LostOutputView, MemberRemoved, MemberView, NewToken,
    NodeStorageView, NodeView, Ready, SignInLink, StorageView, TokenMade, TokenRevoked, TokenView,
    TransferLeader,
};
use crate::api::page::Page;
use crate::api::problem::Code;
use crate::api::{backup, members, nodes, sessions, storage, tokens};

const CLUSTER: &str = "cluster";
const TOKENS: &str = "tokens";

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get("/healthz", Access::Open(Open::Health))
        .named(CLUSTER, "health", "Check that the process is alive")
        .answers(&[Success {
            status: 200,
            about: "The process is alive.",
            media: &[Media::Text("text/plain; charset=utf-8")],
            headers: &[],
        }]),
    Operation::get("/readyz", Access::Open(Open::Ready))
        .named(CLUSTER, "ready", "Check that the node is ready")
        .answers(&[Success {
            status: 200,
            about: "The node belongs to a cluster and knows a leader, its log is complete, its actors are running, and it can work.",
            media: &[Media::Json(of::<Ready>())],
            headers: &[],
        }])
        .fails(&[Code::Unavailable]),
    Operation::get("/v1/openapi.json", Access::Open(Open::Description))
        .named(CLUSTER, "describe", "Get this API description")
        .answers(&[Success {
            status: 200,
            about: "The OpenAPI 3.1 document.",
            media: &[Media::Json(|_| schemars::json_schema!({ "type": "object" }))],
            headers: &[],
        }]),
    Operation::get(
        "/v1/cluster",
        Access::Token(Right::Read, |api, _, _| Box::pin(async move { nodes::cluster(api) })),
    )
    .named(CLUSTER, "getCluster", "Get the cluster as this node sees it: leader, term, log and members")
    .about_health()
    .answers(&[Success {
        status: 200,
        about: "The cluster.",
        media: &[Media::Json(of::<ClusterView>())],
        headers: &[],
    }]),
    Operation::get("/v1/health", Access::Token(Right::Read, |api, _, _| Box::pin(nodes::health(api))))
        .named(CLUSTER, "getHealth", "Check whether the cluster is well")
    .about_health()
        .details("The answering node asks all others. That needs no leader, and takes a few seconds at most.")
        .answers(&[Success {
            status: 200,
            about: "The verdict, also if the cluster is unwell.",
            media: &[Media::Json(of::<HealthView>())],
            headers: &[],
        }]),
    Operation::get(
        "/v1/cluster/members",
        Access::Token(Right::Read, |api, _, _| Box::pin(async move { members::list(api).await })),
    )
    .named(CLUSTER, "listMembers", "List the members of the cluster")
    .about_health()
    .details(
        "The leader reports the members. Without a leader, the answering node reports those it knows; \
             then there is no leader in the list, and it does not say how far members are behind.",
    )
    .answers(&[Success {
        status: 200,
        about: "All members; `next` is null.",
        media: &[Media::Json(of::<Page<MemberView>>())],
        headers: &[],
    }]),
    Operation::delete(
        "/v1/cluster/members/{member}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { members::remove(api, caller, request).await })
        }),
    )
    .named(CLUSTER, "removeMember", "Remove a member permanently")
    .details(
        "The id is never used again; the name is free at once. Its running jobs are tried again on \
             other nodes. If the node is running, it stops. The request is refused if no safe majority \
             would be left.",
    )
    .answers(&[Success {
        status: 202,
        about: "The member is removed. If it votes, another member replaces it as a voter first.",
        media: &[Media::Json(of::<MemberRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::post(
        "/v1/cluster/transfer-leader",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { members::transfer_leader(api, caller, request).await })
        }),
    )
    .named(CLUSTER, "transferLeader", "Make another voter the leader")
    .takes(&[Media::Json(of::<TransferLeader>())])
    .answers(&[Success {
        status: 200,
        about: "The member that leads now.",
        media: &[Media::Json(of::<Leads>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::get(
        "/v1/cluster/backup",
        Access::Token(Right::Admin, |api, _, request| {
            Box::pin(async move { backup::take(api, request).await })
        }),
    )
    .named(CLUSTER, "takeBackup", "Back up the cluster for `troupe cluster restore`")
    .details(
        "The backup has the cluster state at one log entry, including every change that was \
             acknowledged before the request. It contains sealed secrets and hashes of tokens. It ends with \
             a checksum: an incomplete backup cannot be restored.",
    )
    .query(&[Parameter {
        name: "blobs",
        about: "True to include the logs, artifacts and caches of all nodes.",
        values: Values::Flag,
    }])
    .answers(&[Success {
        status: 200,
        about: "The backup as a stream.",
        media: &[Media::Bytes],
        headers: &[],
    }])
    .fails(&[Code::Unavailable]),
    Operation::get(
        "/v1/nodes",
        Access::Token(Right::Read, |api, _, _| Box::pin(async move { nodes::list(api) })),
    )
    .named(CLUSTER, "listNodes", "List the nodes")
    .about_health()
    .answers(&[Success {
        status: 200,
        about: "All nodes; `next` is null.",
        media: &[Media::Json(of::<Page<NodeView>>())],
        headers: &[],
    }]),
    Operation::get("/v1/storage", Access::Token(Right::Read, |api, _, _| Box::pin(storage::get(api))))
        .named(CLUSTER, "getStorage", "Count the stored blobs, and those that lack copies")
        .about_health()
        .answers(&[Success {
            status: 200,
            about: "The counts.",
            media: &[Media::Json(of::<StorageView>())],
            headers: &[],
        }]),
    Operation::get("/v1/storage/lost", Access::Token(Right::Read, |api, _, _| Box::pin(storage::lost(api))))
        .named(CLUSTER, "getLostOutput", "List the logs, artifacts and caches of which no member has a copy")
        .answers(&[Success {
            status: 200,
            about: "What is lost.",
            media: &[Media::Json(of::<LostOutputView>())],
            headers: &[],
        }])
        .fails(&[Code::Unavailable]),
    Operation::delete(
        "/v1/storage/lost",
        Access::Token(Right::Admin, |api, caller, _| Box::pin(storage::forget_lost(api, caller))),
    )
    .named(CLUSTER, "forgetLostOutput", "Forget the logs, artifacts and caches of which no member has a copy")
    .details("Their runs stay. What a lost node has is not forgotten until that node is removed.")
    .answers(&[Success {
        status: 200,
        about: "What was lost just before it was forgotten.",
        media: &[Media::Json(of::<LostOutputView>())],
        headers: &[],
    }]),
    Operation::get(
        "/v1/storage/nodes/{node}",
        Access::Token(Right::Read, |api, _, request| Box::pin(storage::of_node(api, request))),
    )
    .named(CLUSTER, "getNodeStorage", "Count the logs, artifacts and caches that would be lost with a node")
    .answers(&[Success {
        status: 200,
        about: "The counts.",
        media: &[Media::Json(of::<NodeStorageView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/actors",
        Access::Token(Right::Read, |api, _, _| Box::pin(async move { nodes::actors(api) })),
    )
    .named(CLUSTER, "listActors", "List the actors of the answering node")
    .about_health()
    .answers(&[Success {
        status: 200,
        about: "All actors and supervised tasks, then the runners of attempts; `next` is null.",
        media: &[Media::Json(of::<Page<ActorView>>())],
        headers: &[],
    }]),
    Operation::get(
        "/v1/nodes/{node}",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { nodes::get(api, request) })),
    )
    .named(CLUSTER, "getNode", "Get a node")
    .about_health()
    .answers(&[Success {
        status: 200,
        about: "The node.",
        media: &[Media::Json(of::<NodeView>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::post(
        "/v1/nodes/{node}/drain",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { nodes::drain(api, caller, request).await })
        }),
    )
    .named(CLUSTER, "drainNode", "Stop or allow new placements on a node")
    .details(
        "Jobs that are running may finish. If there is a deadline, the node then ends those that are \
             left, and they go to the front of the queue; this does not count as a lost attempt. A new \
             request replaces the deadline.",
    )
    .takes(&[Media::Json(of::<Drain>())])
    .answers(&[Success {
        status: 200,
        about: "The new setting.",
        media: &[Media::Json(of::<Drain>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/tokens",
        Access::Token(Right::Admin, |api, _, _| Box::pin(async move { tokens::list(api) })),
    )
    .named(TOKENS, "listTokens", "List the tokens, without their secrets")
    .answers(&[Success {
        status: 200,
        about: "All tokens; `next` is null.",
        media: &[Media::Json(of::<Page<TokenView>>())],
        headers: &[],
    }]),
    Operation::post(
        "/v1/tokens",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { tokens::create(api, caller, request).await })
        }),
    )
    .named(TOKENS, "createToken", "Create a token")
    .details(
        "A token with the right `join` gives no access to the API. It lets one node join the cluster: \
             `troupe node --join TOKEN`.",
    )
    .takes(&[Media::Json(of::<NewToken>())])
    .answers(&[Success {
        status: 201,
        about: "The token was created. Its secret is shown only in this answer.",
        media: &[Media::Json(of::<TokenMade>())],
        headers: &[],
    }]),
    Operation::post(
        "/v1/sign-in-links",
        Access::Token(Right::Read, |api, caller, _| {
            Box::pin(async move { sessions::create_link(api, caller).await })
        }),
    )
    .named(TOKENS, "createSignInLink", "Create a one-time link that signs a browser in with this token")
    .answers(&[Success {
        status: 201,
        about: "The link works once, within an hour.",
        media: &[Media::Json(of::<SignInLink>())],
        headers: &[],
    }]),
    Operation::delete(
        "/v1/tokens/{token}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { tokens::revoke(api, caller, request).await })
        }),
    )
    .named(TOKENS, "revokeToken", "Revoke a token and end the streams that it opened")
    .answers(&[Success {
        status: 200,
        about: "The token no longer gives access.",
        media: &[Media::Json(of::<TokenRevoked>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
];
