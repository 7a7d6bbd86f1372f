//! The check before every gRPC call: its certificate is not revoked, an operator has the right that the call needs, and no migration
//! forbids it.

use super::new_operators;
use super::recording::Call;
use super::rights::{self, Need};
use crate::node::handles::Handles;
use crate::tls::Peer;
use http::request::Parts;
use kms_audit::Elements;
use kms_control::RevokedPeer;
use kms_tls::PeerIdentity;
use kms_types::Rights;
use std::sync::Arc;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The one call that a Region's revoked certificate can make; see [`RevokedPeer`].
const PROBE: &str = "/meridian.peer.v1.Peer/Probe";
/// The administrators' calls that end a migration, get a majority for that, or keep cryptography working meanwhile.
const DURING_MIGRATION: [&str; 5] = ["FinishUpgrade", "GiveUp", "AcceptRestored", "ExtendLease", "ArchiveAudit"];

/// Returns whether a call needs no [`admit`]: it is that of a Region or a principal whose certificate is in force.
pub(super) fn is_open<B>(handles: &Handles, request: &http::Request<B>) -> bool {
    request.extensions().get::<Peer>().is_some_and(|Peer { certificate, .. }| {
        !matches!(certificate.identity, PeerIdentity::Operator(..))
            && !handles.tls.revocations().cover(certificate)
            && !waits_for_space(handles, &certificate.identity)
    })
}

/// Returns whether the caller is a Region, and this node has started on a full volume.
fn waits_for_space(handles: &Handles, caller: &PeerIdentity) -> bool {
    matches!(caller, PeerIdentity::Region(_)) && handles.start_reserve.is_waiting()
}

/// Decides about a call. The refusal of an operator in force is recorded. That of a revoked certificate is only logged,
/// so that its holder cannot fill the audit log.
pub(super) async fn admit(handles: &Arc<Handles>, head: &mut Parts) -> Result<(), Status> {
    let peer = head.extensions.get::<Peer>().ok_or_else(|| Status::unauthenticated("no client certificate"))?;
    let certificate = Arc::clone(&peer.certificate);
    if waits_for_space(handles, &certificate.identity) {
        return Err(Status::unavailable("the data volume of this Region is full"));
    }

    let method = rights::of(head.uri.path());
    let is_reading = matches!(method, Some((_, Need::Anyone | Need::Right(Rights::Read))));
    // It is the way to a majority when every Region is a copy, so there is nothing to catch up with.
    let precedes_a_leader = matches!(method, Some(("AcceptRestored", _)));
    // An administrator's call allows the destruction.
    let may_change = !is_reading || matches!(method, Some(("AwaitDestruction", _)));
    if may_change && !precedes_a_leader {
        // A Region that was away, or has a new or older store, may not know a revocation yet.
        handles.caught_up.done().await;
    }
    if handles.tls.revocations().cover(&certificate) {
        let refusal = format!("the certificate {} is revoked", certificate.id.serial);
        if let PeerIdentity::Region(region) = &certificate.identity
            && head.uri.path() == PROBE
        {
            head.extensions.insert(RevokedPeer { region: region.clone(), refusal });
            return Ok(());
        }
        tracing::warn!(serial = %certificate.id.serial, holder = ?certificate.identity, "a revoked certificate was refused");
        return Err(Status::permission_denied(refusal));
    }
    let PeerIdentity::Operator(name, held) = &certificate.identity else { return Ok(()) };
    if new_operators::needs_listing(handles, name) {
        Box::pin(new_operators::list(handles, without_body(head), name, *held)).await;
    }

    let (method, needed) = match method {
        Some((_, Need::Anyone | Need::OtherHolder)) => return Ok(()),
        Some((method, Need::Right(needed))) => (method, needed),
        None => return Err(Status::unimplemented("this Region does not know the method")),
    };
    let Some(rights) = lacking(handles, &certificate.identity, needed) else {
        return check_migration(handles, method, needed);
    };
    if method == "CreateOperator" && held.include(needed) {
        // The authority's key has made a new administrator under a name that is taken. That operator did not call.
        tracing::warn!(serial = %certificate.id.serial, %name, "a new certificate has the name of another operator");
        return Err(Status::already_exists(format!("the operator {name} has `{rights}`; choose another name")));
    }
    let refusal = Status::permission_denied(format!(
        "{method} needs the permission `{needed}`, and the operator {name} has `{rights}`"
    ));
    let recording = Call::own(method, is_reading, Elements::new()).begin(handles, &without_body(head))?;
    recording.finish::<()>(Err(refusal)).await.map(drop)
}

/// Refuses a change during a migration, before any part of it is made.
fn check_migration(handles: &Handles, method: &str, needed: Rights) -> Result<(), Status> {
    let is_allowed = matches!(needed, Rights::Read | Rights::Backup) || DURING_MIGRATION.contains(&method);
    if is_allowed || !handles.control.state().needs_migration() {
        return Ok(());
    }
    Err(Status::failed_precondition(
        "the cluster is being migrated, and accepts no change: update every Region, then run `meridian upgrade finish`",
    ))
}

/// Returns a call with what its audit record needs.
fn without_body(head: &Parts) -> tonic::Request<()> {
    tonic::Request::from_parts(MetadataMap::from_headers(head.headers.clone()), head.extensions.clone(), ())
}

/// Returns whether the caller of an admitted call is an operator with the permission `admin`.
pub(super) fn is_administrator<T>(handles: &Handles, request: &tonic::Request<T>) -> bool {
    let caller = request.extensions().get::<Peer>().map(|peer| &peer.certificate.identity);
    caller.is_some_and(|it| matches!(it, PeerIdentity::Operator(..)) && lacking(handles, it, Rights::Admin).is_none())
}

/// Returns an operator's rights if they do not include `needed`. The list wins over a certificate that claims more.
fn lacking(handles: &Handles, caller: &PeerIdentity, needed: Rights) -> Option<Rights> {
    let PeerIdentity::Operator(name, held) = caller else { return None };
    let listed = handles.control.state().operators().named.get(name).map(|entry| entry.rights);
    [Some(*held), listed].into_iter().flatten().find(|rights| !rights.include(needed))
}
