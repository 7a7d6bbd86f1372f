//! `meridian.cluster.v1`: the operator's view of this Region and, through it, of the cluster.

mod compared_settings;
mod extend_lease;
mod held_dates;
mod key_counts;
mod set_aside;
mod unlock;

pub(super) use key_counts::KeyCounts;

use super::blocking::on_own_thread;
use super::recording::Call;
use super::{pages, status, volumes};
use crate::node::audit;
use crate::node::handles::Handles;
use crate::node::key_hierarchy::root_key_change;
use kms_audit::{Elements, Member};
use kms_control::{ControlError, MemberPart, PeerProbe};
use kms_core::control::{FormatLevel, HolderStatus, KeySet, MaterialVersion};
use kms_core::regional::KeyRecord;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::cluster_server::Cluster;
use kms_service::{AuditDetails, ControlLog as _, ControlLogError, FoundKey, HolderReports};
use kms_types::{KeyId, RegionName, RotationType, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// Most keys in one answer.
const KEYS_MAX: u32 = 1000;
/// Deadline of Sync when the caller names none.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest deadline that Sync takes.
const SYNC_TIMEOUT_MAX: Duration = Duration::from_secs(25);
/// How long the status mentions that the Region came with an empty store.
const STORE_LOSS_SHOWN: Duration = Duration::from_secs(30 * 24 * 60 * 60);

#[derive(Debug)]
pub(crate) struct ClusterService {
    handles: Arc<Handles>,
}

impl ClusterService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    async fn find(&self, reference: &str) -> Result<FoundKey, Status> {
        self.handles.service.find_for_operator(reference).await.map_err(|error| status::from_kms(&error))
    }

    async fn activate(
        &self,
        details: &AuditDetails,
        request: pb::ActivateRotationRequest,
    ) -> Result<pb::ActivateRotationResponse, Status> {
        let found = self.find(&request.key_id).await?;
        let mut without = BTreeSet::new();
        for region in &request.without_regions {
            let region = RegionName::parse(region);
            without.insert(region.map_err(|_invalid| Status::invalid_argument("without_regions: not a Region name"))?);
        }
        let activated = self.handles.service.activate_without(details, &found, without).await;
        let material = activated.map_err(|error| status::from_kms(&error))?;
        Ok(pb::ActivateRotationResponse { material_id: material.to_string(), without_regions: request.without_regions })
    }

    /// Returns the status of this Region with these counts of keys.
    pub(super) fn report(&self, counts: &KeyCounts) -> pb::StatusResponse {
        let handles = &self.handles;
        let control = handles.control.status();
        let missing = handles.keys.missing.count();
        let now = handles.clock.now();
        let state = handles.control.state();
        let store_lost_at = state.region(handles.service.region()).and_then(|line| line.recovery.store_lost_at);
        let audit = handles.audit.status();
        let lease = (!handles.is_witness()).then(|| handles.identity.known.identities.lease());
        let (root_key_change, root_key_fault) = root_key_change::status(&handles.hierarchy);
        pb::StatusResponse {
            verdict: Some(verdict(handles)),
            root_key_change: root_key_change.to_owned(),
            root_key_fault,
            cluster_id: handles.member.cluster_id.to_string(),
            region: handles.service.region().to_string(),
            node_id: handles.member.node_id,
            raft_role: control.role.as_str().to_owned(),
            term: control.term,
            leader_region: control.leader.as_ref().map(ToString::to_string).unwrap_or_default(),
            last_log_index: control.last_log,
            committed_index: control.committed,
            applied_index: control.applied,
            snapshot_index: control.snapshot,
            snapshot_received_bytes: control.receiving.map(|snapshot| snapshot.received),
            snapshot_total_bytes: control.receiving.map(|snapshot| snapshot.total),
            quorum_ack_ms: control.quorum_ack_ms,
            peers: control.peers.iter().map(|peer| peer_status(peer, now)).collect(),
            key_count: count(counts.keys),
            multi_region_key_count: count(counts.held),
            single_region_key_count: count(counts.single_region),
            key_set_count: count(counts.key_sets),
            least_living_holders: counts.least_living_holders.map(count),
            keys_behind: count(missing.all),
            keys_not_installed: count(missing.not_installed),
            joining: control.joining,
            group_epoch: state.group_epoch(),
            former_voters: former_voters(handles),
            awaits_trust: state
                .region(handles.service.region())
                .is_some_and(|it| handles.member.registration.is_unconfirmed(it)),
            keys_staged: count(counts.staged),
            keys_by_unreachable_primary: counts.by_unreachable_primary.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: handles.process.commit.to_owned(),
            uptime_ms: millis(handles.process.started.elapsed()),
            pending_steps: count(handles.keys.pending.len()),
            audit_state: audit::state_name(audit.state).to_owned(),
            audit_refusal: handles.audit.refusal().unwrap_or_default().to_owned(),
            audit_sequence: audit.head.sequence,
            audit_unrecorded: audit.unrecorded,
            audit_waiting: audit.waiting,
            audit_head_hash: audit.head.hash.to_string(),
            audit_mirror_lag_ms: handles.audit.mirror.lag().map(millis),
            audit_file_taken_at_ms: audit.taken.map(|taken| taken.last.millis()),
            audit_file_lost_records: audit.taken.is_some_and(|taken| taken.has_lost_records),
            volumes: handles.audit.volumes.forecasts().into_iter().map(volumes::to_message).collect(),
            doubt: control.doubt.map(|doubt| doubt.as_str().to_owned()).unwrap_or_default(),
            doubt_reason: control.doubt.map(|doubt| doubt.to_string()).unwrap_or_default(),
            identity_lease_ms: lease.map(|lease| millis(lease.length())),
            identity_confirmed_age_ms: lease.and_then(|lease| lease.age()).map(millis),
            identity_lease_holds: lease.is_some_and(|lease| lease.holds()),
            identity_extension_left_ms: lease.and_then(|lease| lease.extension_left()).map(millis),
            held_date_count: count(handles.service.published().read(|regional, _| regional.held_dates(None).count())),
            set_aside_count: count(handles.keys.set_aside.count()),
            keys_pending_deletion: Some(count(counts.pending_deletion)),
            next_deletion: counts
                .next_deletion
                .map(|(at, key_id)| pb::ScheduledDeletion { key_id: key_id.to_string(), at_ms: at.millis() }),
            file_differences: handles.member.fingerprints.differences(&state),
            accounts: handles.identity.known.principals.accounts().iter().map(ToString::to_string).collect(),
            role: if handles.is_witness() { "witness" } else { "full" }.to_owned(),
            settings: compared_settings::of(handles).collect(),
            issuer_faults: handles.identity.issuers.faults(),
            reload_faults: handles.process.reload_faults.lock().clone(),
            backup_folder: handles.backups.folder.as_ref().map(|folder| folder.status()),
            keys_without_backup: Some(count(counts.without_backup)),
            last_backup_at_ms: handles.backups.made.last().map(Timestamp::millis),
            format_level: Some(state.format_level().0),
            readable_format_level: Some(FormatLevel::LATEST.0),
            store_lost_at_ms: store_lost_at.filter(|lost| now.since(*lost) < STORE_LOSS_SHOWN).map(Timestamp::millis),
        }
    }
}

impl Cluster for ClusterService {
    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        self.handles.settle().await;
        let handles = Arc::clone(&self.handles);
        let counts = on_own_thread(move || KeyCounts::take(&handles, &handles.control.status().peers)).await?;
        Ok(Response::new(self.report(&counts)))
    }

    async fn list_keys(&self, request: Request<pb::ListKeysRequest>) -> Result<Response<pb::ListKeysResponse>, Status> {
        let request = request.into_inner();
        let limit = if request.limit == 0 { KEYS_MAX } else { request.limit.min(KEYS_MAX) };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let after = match request.after_key_id.as_str() {
            "" => None,
            id => Some(KeyId::parse(id).map_err(|_invalid| Status::invalid_argument("after_key_id is not a key ID"))?),
        };
        let (keys, truncated) = self.handles.service.published().read(|regional, control| {
            let wanted = |r: &&Arc<KeyRecord>| !request.multi_region_only || r.is_multi_region();
            let summaries = regional.keys_after(after.as_ref()).filter(wanted).map(|record| {
                let aliases = regional.aliases_of(&record.key_id).map(ToString::to_string).collect();
                summary(record, control.key_set(&record.key_id).map(AsRef::as_ref), aliases)
            });
            pages::fill(summaries, limit, pages::KEYS_BYTES_MAX)
        });
        Ok(Response::new(pb::ListKeysResponse { keys, truncated }))
    }

    async fn describe_key(
        &self,
        request: Request<pb::DescribeKeyRequest>,
    ) -> Result<Response<pb::DescribeKeyResponse>, Status> {
        let found = self.find(&request.into_inner().key_id).await?;
        let service = &self.handles.service;
        let reports = match &found.set {
            Some(set) => service.holder_reports(set).await,
            None => BTreeMap::new(),
        };
        let aliases = service
            .published()
            .read(|regional, _| regional.aliases_of(&found.key_id).map(ToString::to_string).collect());
        let applied_index = self.handles.control.status().applied;
        Ok(Response::new(description(&found, aliases, &reports, applied_index)))
    }

    async fn activate_rotation(
        &self,
        request: Request<pb::ActivateRotationRequest>,
    ) -> Result<Response<pb::ActivateRotationResponse>, Status> {
        let asked = request.get_ref();
        let shown = Elements::new()
            .text(Member::KEY_ID, asked.key_id.clone())
            .texts(Member::WITHOUT_REGIONS, asked.without_regions.clone());
        let activate = async |request, details: Arc<AuditDetails>| self.activate(&details, request).await;
        Call::change("ActivateRotation", shown)
            .make_and_show(&self.handles, request, activate, |_| Elements::new())
            .await
    }

    async fn sync(&self, request: Request<pb::SyncRequest>) -> Result<Response<pb::SyncResponse>, Status> {
        let timeout = match request.into_inner().timeout_ms {
            0 => SYNC_TIMEOUT,
            ms => Duration::from_millis(ms.into()).min(SYNC_TIMEOUT_MAX),
        };
        match self.handles.control.read_barrier(timeout).await {
            Ok(applied_index) => Ok(Response::new(pb::SyncResponse { applied_index })),
            Err(error @ (ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions)) => {
                Err(Status::unavailable(error.to_string()))
            }
            Err(error @ ControlLogError::Stopped) => Err(Status::internal(error.to_string())),
        }
    }

    async fn accept_restored(
        &self,
        request: Request<pb::AcceptRestoredRequest>,
    ) -> Result<Response<pb::AcceptRestoredResponse>, Status> {
        let control = &self.handles.control;
        let accept = async |_| {
            let hold = control.hold_proposals();
            match control.accept_store().await {
                Ok(accepted) => {
                    if accepted {
                        self.handles.member.review.went_back_to(control.state().identities().revision(), hold);
                    }
                    Ok(pb::AcceptRestoredResponse { accepted, applied_index: control.status().applied })
                }
                Err(error @ ControlError::NothingToAccept) => Err(Status::failed_precondition(error.to_string())),
                Err(error) => Err(Status::internal(error.to_string())),
            }
        };
        Call::change("AcceptRestoredStore", Elements::new()).make(&self.handles, request, accept).await
    }

    async fn extend_lease(
        &self,
        request: Request<pb::ExtendLeaseRequest>,
    ) -> Result<Response<pb::ExtendLeaseResponse>, Status> {
        extend_lease::extend(&self.handles, request).await
    }

    async fn list_held_dates(
        &self,
        request: Request<pb::ListHeldDatesRequest>,
    ) -> Result<Response<pb::ListHeldDatesResponse>, Status> {
        held_dates::list(&self.handles, request.get_ref()).map(Response::new)
    }

    async fn resolve_held_dates(
        &self,
        request: Request<pb::ResolveHeldDatesRequest>,
    ) -> Result<Response<pb::ResolveHeldDatesResponse>, Status> {
        held_dates::resolve(&self.handles, request).await
    }

    async fn list_set_aside(
        &self,
        request: Request<pb::ListSetAsideRequest>,
    ) -> Result<Response<pb::ListSetAsideResponse>, Status> {
        set_aside::list(&self.handles, request.get_ref()).map(Response::new)
    }

    async fn resolve_set_aside(
        &self,
        request: Request<pb::ResolveSetAsideRequest>,
    ) -> Result<Response<pb::ResolveSetAsideResponse>, Status> {
        set_aside::resolve(&self.handles, request).await
    }

    async fn unlock_key(
        &self,
        request: Request<pb::UnlockKeyRequest>,
    ) -> Result<Response<pb::UnlockKeyResponse>, Status> {
        unlock::unlock(&self.handles, request).await
    }
}

fn peer_status(peer: &PeerProbe, now: Timestamp) -> pb::PeerStatus {
    pb::PeerStatus {
        region: peer.region.to_string(),
        node_id: peer.node_id,
        voter: peer.voter,
        reachable: peer.reachable,
        relayed: peer.relayed,
        round_trip_us: peer.round_trip.map_or(0, micros),
        applied_index: peer.applied.unwrap_or_default(),
        last_seen_ms: peer.last_seen.map(|seen| millis(now.since(seen))),
        role: peer.role.map(|role| role.as_str().to_owned()).unwrap_or_default(),
        joining: peer.joining,
        keys_behind: peer.missing_material.as_ref().map(|missing| missing.count),
        clock_ahead_ms: peer.clocks.map(|clocks| clocks.ahead_ms),
    }
}

fn verdict(handles: &Handles) -> pb::Verdict {
    let (present, upcoming) = handles.present_and_upcoming_findings();
    pb::Verdict {
        findings: present.into_iter().map(pb::Finding::from).collect(),
        upcoming_findings: upcoming.into_iter().map(pb::Finding::from).collect(),
    }
}

fn former_voters(handles: &Handles) -> u64 {
    let members = handles.control.members();
    let others = members.iter().filter(|member| member.entry.node.node_id != handles.member.node_id);
    count(others.filter(|member| member.part == MemberPart::Voter && !member.entry.standing.takes_part()).count())
}

pub(super) fn summary(record: &KeyRecord, set: Option<&KeySet>, aliases: Vec<String>) -> pb::KeySummary {
    let local_current = record.current_material().map(|m| m.material_id);
    let current = set.map_or(local_current, |s| s.current().map(|m| m.material_id));
    pb::KeySummary {
        key_id: record.key_id.to_string(),
        account: record.account.to_string(),
        key_state: record.state().to_string(),
        key_spec: record.spec.to_string(),
        multi_region: record.is_multi_region(),
        primary_region: set.map(|s| s.primary.to_string()).unwrap_or_default(),
        replica_regions: set.map(|s| s.replicas().map(ToString::to_string).collect()).unwrap_or_default(),
        epoch: set.map_or(0, |s| s.epoch),
        current_material_id: current.map(|id| id.to_string()).unwrap_or_default(),
        staged_material_id: set.and_then(KeySet::staged).map(|m| m.material_id.to_string()).unwrap_or_default(),
        aliases,
    }
}

/// Summarises a key set that this Region does not hold, from the control state.
pub(super) fn summary_of_set(set: &KeySet) -> pb::KeySummary {
    pb::KeySummary {
        key_id: set.key_id.to_string(),
        account: set.account.to_string(),
        key_state: String::new(),
        key_spec: set.spec.to_string(),
        multi_region: true,
        primary_region: set.primary.to_string(),
        replica_regions: set.replicas().map(ToString::to_string).collect(),
        epoch: set.epoch,
        current_material_id: set.current().map(|m| m.material_id.to_string()).unwrap_or_default(),
        staged_material_id: set.staged().map(|m| m.material_id.to_string()).unwrap_or_default(),
        aliases: Vec::new(),
    }
}

pub(super) fn description(
    found: &FoundKey,
    aliases: Vec<String>,
    reports: &HolderReports,
    applied_index: u64,
) -> pb::DescribeKeyResponse {
    let set = found.set.as_deref();
    let has = |region: &RegionName, version: Option<&MaterialVersion>| {
        let reported = reports.get(region)?.as_ref()?;
        version.map(|version| reported.materials.contains(&version.material_id))
    };
    let staged = set.and_then(KeySet::staged);
    let without_staged = |set: &KeySet| -> Vec<String> {
        let without = set.holders.keys().filter(|region| has(region, staged) != Some(true));
        without.map(ToString::to_string).collect()
    };
    let key = match (&found.record, set) {
        (Some(record), set) => Some(summary(record, set, aliases)),
        (None, Some(set)) => Some(summary_of_set(set)),
        (None, None) => None,
    };
    let materials = match (set, &found.record) {
        (Some(set), _) => set.materials.iter().map(|m| shared_material(set, m)).collect(),
        (None, Some(record)) => local_materials(record),
        (None, None) => Vec::new(),
    };
    let holders = set.map(|set| {
        let holder = |(region, holder): (&RegionName, &kms_core::control::Holder)| pb::HolderStatus {
            region: region.to_string(),
            primary: set.primary == *region,
            status: if holder.status == HolderStatus::Ready { "READY" } else { "CREATING" }.to_owned(),
            has_staged_material: staged.is_some().then(|| has(region, staged) == Some(true)),
            has_current_material: has(region, set.current()),
            key_state: reports.get(region).and_then(|report| report.as_ref()?.state).map(|state| state.to_string()),
            unopened_materials: u64::try_from(holder.unopened.len()).unwrap_or(u64::MAX),
        };
        set.holders.iter().map(holder).collect()
    });
    let schedule = set.map_or(found.record.as_ref().and_then(|r| r.rotation), |s| s.rotation);
    let on_demand = found.record.as_ref().map_or(0, |r| r.on_demand_rotations);
    let waits_for = match set.filter(|_| staged.is_some()).map(without_staged) {
        None => String::new(),
        Some(regions) if regions.is_empty() => "activation by the primary Region".to_owned(),
        Some(regions) => format!("{} to install the new material", regions.join(", ")),
    };
    pb::DescribeKeyResponse {
        key,
        arn: found.arn.to_string(),
        description: found.record.as_ref().map(|r| r.description.clone()).unwrap_or_default(),
        materials,
        holders: holders.unwrap_or_default(),
        rotation: Some(pb::RotationStatus {
            enabled: schedule.is_some(),
            period_days: schedule.map_or(0, |s| s.period_days),
            next_rotation_ms: schedule.map(|s| s.next_at.millis()),
            on_demand_rotations: set.map_or(on_demand, |s| s.on_demand_rotations),
            waits_for,
        }),
        applied_index,
    }
}

fn shared_material(set: &KeySet, material: &MaterialVersion) -> pb::MaterialStatus {
    let is_current = set.current().is_some_and(|current| current.material_id == material.material_id);
    let state = match &material.activation {
        None => "STAGED",
        Some(_) if is_current => "CURRENT",
        Some(_) => "NON_CURRENT",
    };
    let without = material.activation.iter().flat_map(|a| &a.without);
    pb::MaterialStatus {
        material_id: material.material_id.to_string(),
        state: state.to_owned(),
        created_at_ms: material.created_at.millis(),
        activated_at_ms: material.activation.as_ref().map(|a| a.at.millis()),
        rotation_type: rotation_type(material.rotation_type),
        without_regions: without.map(ToString::to_string).collect(),
    }
}

fn local_materials(record: &KeyRecord) -> Vec<pb::MaterialStatus> {
    let current = record.current_material().map(|m| m.material_id);
    let status = |m: &kms_core::regional::LocalMaterial| pb::MaterialStatus {
        material_id: m.material_id.to_string(),
        state: match m {
            m if m.is_pending() => "STAGED",
            m if Some(m.material_id) == current => "CURRENT",
            _ => "NON_CURRENT",
        }
        .to_owned(),
        created_at_ms: m.created_at.millis(),
        activated_at_ms: Some(m.created_at.millis()),
        rotation_type: rotation_type(m.rotation.map(|(kind, _)| kind)),
        without_regions: Vec::new(),
    };
    record.materials.iter().map(status).collect()
}

fn rotation_type(kind: Option<RotationType>) -> String {
    kind.map(RotationType::as_str).unwrap_or_default().to_owned()
}

fn count(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
