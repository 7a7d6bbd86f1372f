//! The ID of the bootstrap to which this node's log belongs.
//!
//! Empty nodes can bootstrap a second cluster with the same name and certificates. Raft would take it for the same one,
//! and let an election decide which log survives. So each bootstrap draws an ID, every call names it, and a node
//! refuses any other. A node with an empty log accepts all callers, and takes the ID of the first one that writes to
//! its log.

use crate::ControlError;
use kms_proto::peer::v1::peer_client::PeerClient;
use kms_store::{Keyspace, Store, WriteBatch};
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Status};

/// Row of [`Keyspace::Node`] with the ID, 16 bytes. It counts only beside a log.
const ROW: &[u8] = b"raft/founding";
const HEADER: &str = "meridian-founding";
/// The header of a node with an empty log.
const EMPTY: &str = "empty";
/// How long a refused Region is reported. Its probes come more often.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// A bootstrap. One from before 0.4 has no ID.
type Id = Option<u128>;

/// This node's bootstrap.
#[derive(Debug)]
pub(crate) struct BootstrapId {
    store: Arc<dyn Store>,
    /// `None` while the log is empty.
    own: Mutex<Option<Id>>,
    refused: Mutex<BTreeMap<RegionName, Instant>>,
}

impl BootstrapId {
    pub(crate) fn open(store: &Arc<dyn Store>, is_log_empty: bool) -> Result<Self, ControlError> {
        let stored = store.get(Keyspace::Node, ROW)?.and_then(|row| row.try_into().ok()).map(u128::from_be_bytes);
        let own = Mutex::new((!is_log_empty).then_some(stored));
        Ok(Self { store: Arc::clone(store), own, refused: Mutex::default() })
    }

    fn own(&self) -> Option<Id> {
        *self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this node has no bootstrap yet.
    pub(crate) fn is_unset(&self) -> bool {
        self.own().is_none()
    }

    /// Lets a client name this node's bootstrap in its calls.
    pub(crate) fn introduce(&self, client: PeerClient) -> PeerClient {
        let value = match self.own() {
            None => Some(AsciiMetadataValue::from_static(EMPTY)),
            Some(id) => id.and_then(|id| format!("{id:032x}").parse().ok()),
        };
        value.into_iter().fold(client, |client, value| client.with_header(HEADER, value))
    }

    /// Refuses a caller of another bootstrap.
    pub(crate) fn check<T>(&self, region: &RegionName, request: &Request<T>) -> Result<(), Status> {
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_shared_by(request)? {
            refused.remove(region);
            return Ok(());
        }
        if refused.insert(region.clone(), Instant::now()).is_none() {
            tracing::error!(%region, "this Region belongs to another bootstrap of the cluster, and is refused");
        }
        Err(other_bootstrap())
    }

    /// Returns whether a caller belongs to this node's bootstrap, or one of the two has none yet.
    pub(crate) fn is_shared_by<T>(&self, request: &Request<T>) -> Result<bool, Status> {
        Ok(self.own().zip(of_caller(request)?).is_none_or(|(own, other)| own == other))
    }

    /// Takes the bootstrap of a caller that is about to write to this node's log, unless the node has one.
    pub(crate) fn join<T>(&self, request: &Request<T>) -> Result<(), Status> {
        // A caller with an empty log is no leader and no candidate.
        let Some(other) = of_caller(request)? else { return Ok(()) };
        let own = self.take(other).map_err(|error| Status::unavailable(error.to_string()))?;
        if own == other { Ok(()) } else { Err(other_bootstrap()) }
    }

    /// Takes a bootstrap unless this node has one, and returns the one that it has then. The barrier of the first vote or entry
    /// makes it durable.
    pub(crate) fn take(&self, id: Id) -> Result<Id, ControlError> {
        let mut own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        if own.is_none() {
            let mut batch = WriteBatch::new();
            match id {
                Some(id) => batch.put(ROW, id.to_be_bytes()),
                None => batch.remove(ROW),
            }
            self.store.write(Keyspace::Node, batch)?;
        }
        Ok(*own.get_or_insert(id))
    }

    /// Returns the Regions that have recently been refused.
    pub(crate) fn refused(&self) -> Vec<RegionName> {
        let refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        refused.iter().filter(|(_, at)| at.elapsed() < REPORTED_FOR).map(|(region, _)| region.clone()).collect()
    }
}

/// Returns the caller's bootstrap; `None` if its log is empty.
fn of_caller<T>(request: &Request<T>) -> Result<Option<Id>, Status> {
    let Some(value) = request.metadata().get(HEADER) else { return Ok(Some(None)) };
    if value == EMPTY {
        return Ok(None);
    }
    let id = value.to_str().ok().and_then(|text| u128::from_str_radix(text, 16).ok());
    id.map(|id| Some(Some(id))).ok_or_else(|| Status::invalid_argument("the ID of the bootstrap is malformed"))
}

fn other_bootstrap() -> Status {
    Status::permission_denied("this node belongs to another bootstrap of the cluster")
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_store::MemoryStore;

    fn call(header: Option<&'static str>) -> Request<()> {
        let mut request = Request::new(());
        header.into_iter().for_each(|it| drop(request.metadata_mut().insert(HEADER, it.parse().unwrap())));
        request
    }

    #[test]
    fn a_log_belongs_to_the_bootstrap_that_first_wrote_to_it() {
        let (store, region): (Arc<dyn Store>, _) =
            (Arc::new(MemoryStore::default()), RegionName::parse("eu-west-1").unwrap());
        let callers = [None, Some("a"), Some("b"), Some(EMPTY)];
        let accepted = |it: &BootstrapId| callers.map(|header| it.check(&region, &call(header)).is_ok());
        for (first, expected) in [(Some("a"), [false, true, false, true]), (None, [true, false, false, true])] {
            let empty = BootstrapId::open(&store, true).unwrap();
            assert_eq!(accepted(&empty), [true; 4]);
            empty.join(&call(first)).unwrap();
            empty.join(&call(Some("b"))).unwrap_err();
            assert_eq!(accepted(&empty), expected);
            assert_eq!(accepted(&BootstrapId::open(&store, false).unwrap()), expected, "after a restart");
        }
    }
}
