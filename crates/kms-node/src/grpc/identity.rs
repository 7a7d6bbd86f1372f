//! Which certificates may call which service, and which principal a certificate identifies.

use super::identity_of;
use crate::node::identity::identities::KnownPrincipals;
use crate::node::peers::peer_partitions::PeerPartitions;
use crate::tls::Peer;
use kms_control::{PeerRegion, RevokedPeer};
use kms_service::{Identity, IdentityKind, Origin, RequestId};
use kms_tls::PeerIdentity;
use kms_types::{ClusterId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Status};

/// Admits the nodes of Regions and passes the calling Region to the peer service. Records the partition that the
/// caller names. A revoked certificate gets neither.
pub(super) fn admit_regions(mut request: Request<()>, partitions: &PeerPartitions) -> Result<Request<()>, Status> {
    match identity_of(&request)? {
        PeerIdentity::Region(_) if request.extensions().get::<RevokedPeer>().is_some() => Ok(request),
        PeerIdentity::Region(region) => {
            if let Some(agent) = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok()) {
                partitions.heard(region, agent);
            }
            let region = PeerRegion(region.clone());
            request.extensions_mut().insert(region);
            Ok(request)
        }
        PeerIdentity::Operator(..) | PeerIdentity::Principal(_) => {
            Err(Status::permission_denied("only nodes of the cluster may call this service"))
        }
    }
}

/// Creates an ID for a request over gRPC.
pub(super) fn new_request_id() -> RequestId {
    RequestId::from_random(*uuid::Uuid::new_v4().as_bytes())
}

/// Returns the origin of a request. Every connection has TLS.
pub(super) fn origin_of<T>(request: &Request<T>) -> Origin {
    let user_agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok());
    let source_ip = request.extensions().get::<Peer>().and_then(|peer| peer.address);
    Origin { source_ip, secure_transport: true, user_agent: user_agent.map(Into::into), ..Origin::default() }
}

pub(super) fn admit_operators(request: Request<()>) -> Result<Request<()>, Status> {
    match identity_of(&request)? {
        PeerIdentity::Operator(..) => Ok(request),
        PeerIdentity::Region(_) | PeerIdentity::Principal(_) => {
            Err(Status::permission_denied("only operators may call this service; use the operator certificate"))
        }
    }
}

/// Finds the principals that certificates identify.
#[derive(Debug)]
pub(crate) struct CallerLookup {
    identity: Arc<KnownPrincipals>,
    cluster_id: ClusterId,
}

impl CallerLookup {
    /// Finds principals of the principals file and of the directory.
    pub(crate) fn new(cluster_id: ClusterId, identity: Arc<KnownPrincipals>) -> Self {
        Self { identity, cluster_id }
    }

    /// Finds the principal of a certificate; the principals file takes precedence.
    fn find(&self, uri: &str) -> Result<Arc<Identity>, Status> {
        if let Some(known) = self.identity.file.load().by_certificate.get(uri) {
            return Ok(Arc::clone(known));
        }
        let directory = &self.identity.identities;
        let known = directory.by_certificate(uri);
        let known = known.ok_or_else(|| Status::permission_denied("no principal has this certificate"))?;
        if !directory.lease().holds() {
            return Err(Status::unavailable("this Region could not confirm its directory of principals in time"));
        }
        Ok(known)
    }

    /// Finds the principal with this ARN or access key ID, or a session of the role with this ARN that begins now. The
    /// principals file takes precedence.
    pub(super) fn named(&self, name: &str, now: Timestamp) -> Option<Arc<Identity>> {
        let is = |identity: &&Arc<Identity>| *identity.arn == *name || identity.access_key_id.as_deref() == Some(name);
        let found = self.identity.file.load().all.iter().find(is).cloned();
        found.or_else(|| self.identity.identities.named(name, now))
    }

    /// Returns the enabled principals by ARN. The principals file can give one ARN other policies for each access key.
    pub(super) fn all(&self, now: Timestamp) -> BTreeMap<Arc<str>, Vec<Arc<Identity>>> {
        let file = self.identity.file.load();
        let of_file = file.all.iter().map(|identity| (Arc::clone(&identity.arn), Arc::clone(identity)));

        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (arn, identity) in of_file.chain(self.identity.identities.all(now)) {
            all.entry(arn).or_default().push(identity);
        }
        all
    }

    /// Returns the users with this name, of the principals file and of the directory, by ARN.
    pub(super) fn users_named(&self, name: &str) -> Vec<Arc<Identity>> {
        let is = |user: &&Arc<Identity>| {
            matches!(user.kind, IdentityKind::User) && user.arn.rsplit_once('/').is_some_and(|(_, last)| last == name)
        };
        let mut users: Vec<_> = self.identity.file.load().all.iter().filter(is).cloned().collect();
        users.extend(self.identity.identities.users_named(name));
        // The sort is stable, so the file takes precedence.
        users.sort_by(|a, b| a.arn.cmp(&b.arn));
        users.dedup_by(|a, b| a.arn == b.arn);
        users
    }

    /// Returns whether requests of this principal are refused regardless of policies, because it belongs to the
    /// directory and the lease on that has expired.
    pub(super) fn is_unconfirmed(&self, identity: &Arc<Identity>) -> bool {
        let is_of_file = self.identity.file.load().all.iter().any(|known| Arc::ptr_eq(known, identity));
        !is_of_file && !self.identity.identities.lease().holds()
    }

    /// Authenticates the caller by its verified certificate.
    pub(super) fn principal<T>(&self, request: &Request<T>) -> Result<Arc<Identity>, Status> {
        match identity_of(request)? {
            PeerIdentity::Principal(name) => self.find(&format!("spiffe://{}/principal/{name}", self.cluster_id)),
            PeerIdentity::Region(_) | PeerIdentity::Operator(..) => {
                Err(Status::permission_denied("only principals may call this operation; use a principal's certificate"))
            }
        }
    }
}
