//! Types for openraft. Commands and outcomes are bytes of `meridian.state.v1`, so that the log does not depend on
//! Rust's structs.

use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::responder::Responder;
use std::fmt;
use tokio::sync::oneshot;

/// A control command in its stored encoding.
#[derive(Clone, PartialEq, Eq)]
pub struct CommandBytes(pub(crate) Vec<u8>);

/// A control outcome in its stored encoding; `None` for entries that are not commands.
#[derive(Clone, PartialEq, Eq)]
pub struct OutcomeBytes(pub(crate) Option<Vec<u8>>);

/// A node in the membership. Addresses are configuration, so that a move needs no change of membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberNode {
    /// Region of the node.
    pub region: String,
}

/// The control log's types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

// `declare_raft_types!` cannot set the responder.
impl openraft::RaftTypeConfig for TypeConfig {
    type D = CommandBytes;
    type R = OutcomeBytes;
    type NodeId = u64;
    type Node = MemberNode;
    type Term = u64;
    type LeaderId = LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, MemberNode>;
    type Payload = openraft::EntryPayload<CommandBytes, Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as openraft::vote::RaftLeaderId>::Committed, Self::Payload>;
    type Responder<T: openraft::OptionalSend + 'static> = Reply<T>;
    type Batch<T: openraft::OptionalSend + 'static> = openraft::impls::InlineBatch<T>;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Passes the outcome of a proposal to its caller. openraft's own responders log a warning when the caller has stopped
/// waiting, which is normal after a deadline and at shutdown.
#[derive(Debug)]
pub struct Reply<T>(pub(crate) oneshot::Sender<T>);

impl<T: Send + 'static> Responder<TypeConfig, T> for Reply<T> {
    fn on_complete(self, outcome: T) {
        drop(self.0.send(outcome));
    }
}

pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, MemberNode>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

pub(crate) fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}

impl From<Vec<u8>> for CommandBytes {
    fn from(encoded: Vec<u8>) -> Self {
        Self(encoded)
    }
}

impl fmt::Debug for CommandBytes {
    /// Shows the size only, because commands hold sealed boxes and policies, which do not belong in logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommandBytes({})", self.0.len())
    }
}

impl fmt::Display for CommandBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Debug for OutcomeBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OutcomeBytes({})", self.0.as_ref().map_or(0, Vec::len))
    }
}
