//! `meridian.cluster.v1.Members`: the members of the cluster, and the changes that operators decide. The leader of the
//! control log carries them out.

use super::copies::{self, Consent, Probed, texts};
use super::pages;
use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_control::{ControlRole, ControlStatus, MemberPart};
use kms_core::control::{
    ControlBody, ControlOutcome, ControlState, FileKind, HolderStatus, KeySet, MemberEntry, MemberStanding,
    MembershipBody, NewMember, RecoveryBody, RegionRole,
};
use kms_core::recovery::copies::{Copies, Departure, LossPlan};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::members_server::Members;
use kms_service::{AuditDetails, Committed, ControlLog as _, ControlLogError};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};

/// Longest wait until the leader has recorded the initial members, which it does once every member reads that record.
const RECORD_WAIT: Duration = Duration::from_secs(5);
/// Pause between two checks.
const RECORD_PAUSE: Duration = Duration::from_millis(50);
/// Longest wait for the newest control state. It includes an election.
const BARRIER_DEADLINE: Duration = Duration::from_secs(10);
/// Most keys in one answer.
const KEYS_MAX: usize = 1000;

#[derive(Debug)]
pub(crate) struct MembersService {
    handles: Arc<Handles>,
}

impl MembersService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    /// Waits until the initial members are on record. Before that, no change of the members is possible.
    async fn founders_are_recorded(&self) -> Result<(), Status> {
        let started = Instant::now();
        while self.handles.control.state().members().len() == 0 {
            if started.elapsed() > RECORD_WAIT {
                let text = "the members of the cluster are not on record yet: no majority answers";
                return Err(Status::unavailable(text));
            }
            tokio::time::sleep(RECORD_PAUSE).await;
        }
        Ok(())
    }

    async fn propose(&self, details: &AuditDetails, body: MembershipBody) -> Result<(), Status> {
        let committed = self.handles.control.propose(ControlBody::Membership(body)).await;
        if let Ok(Committed { outcome: ControlOutcome::Done, index: Some(index) }) = &committed {
            details.committed_at(*index);
        }
        match committed.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => Ok(()),
            Ok(ControlOutcome::Refused(refusal)) => Err(Status::failed_precondition(refusal.to_string())),
            Err(error @ (ControlLogError::NoMajority { .. } | ControlLogError::EarlierVersions)) => {
                Err(Status::unavailable(error.to_string()))
            }
            Err(error @ ControlLogError::Stopped) => Err(Status::internal(error.to_string())),
        }
    }

    /// Returns the Region of a node that can still be given up. `None` if the command is a repetition or names no member,
    /// so that it loses nothing.
    fn region_at_stake(&self, node_id: u64) -> Option<RegionName> {
        let state = self.handles.control.state();
        let entry = state.member(node_id)?;
        matches!(entry.standing, MemberStanding::Present | MemberStanding::Lost).then(|| entry.node.region.clone())
    }

    /// Waits until the members are on record, and this Region knows every change of them.
    async fn know_members(&self) -> Result<(), Status> {
        self.founders_are_recorded().await?;
        let newest = self.handles.control.read_barrier(BARRIER_DEADLINE).await;
        newest.map(drop).map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn replace(&self, details: &AuditDetails, request: pb::ReplaceMemberRequest) -> Result<(), Status> {
        let pb::ReplaceMemberRequest { node_id, by, loss_hash, new_root_key } = request;
        let by = new_member(by.ok_or_else(|| Status::invalid_argument("by: the new node is missing"))?)?;
        self.know_members().await?;
        let Some(region) = self.region_at_stake(node_id) else {
            return self.propose(details, MembershipBody::Replace { node_id, by, relies_on: BTreeSet::new() }).await;
        };
        let departure = if new_root_key { Departure::DiskAndRootKey } else { Departure::Disk };
        let commands = |copies: Copies<'_>, _: &LossPlan| {
            Ok(vec![MembershipBody::Replace { node_id, by, relies_on: copies.relied_on(&region) }])
        };
        let propose = |body| self.propose(details, body);
        copies::give_up(&self.handles, (&region, departure), &Consent::to(loss_hash), commands, propose).await
    }

    async fn remove(&self, details: &AuditDetails, request: pb::RemoveMemberRequest) -> Result<(), Status> {
        let pb::RemoveMemberRequest { node_id, lose_keys, loss_hash } = request;
        self.know_members().await?;
        let Some(region) = self.region_at_stake(node_id) else {
            return self.propose(details, MembershipBody::BeginRemoval { node_id, relies_on: BTreeSet::new() }).await;
        };
        let consent = if lose_keys { Consent::to(loss_hash) } else { Consent::Nothing };
        let commands = |copies: Copies<'_>, plan: &LossPlan| copies.removal(plan, node_id);
        let propose = |body| self.propose(details, body);
        copies::give_up(&self.handles, (&region, Departure::Region), &consent, commands, propose).await
    }
}

impl Members for MembersService {
    async fn list_members(
        &self,
        _: Request<pb::ListMembersRequest>,
    ) -> Result<Response<pb::ListMembersResponse>, Status> {
        let (state, status) = (self.handles.control.state(), self.handles.control.status());
        let (entries, keys) = (entries(&self.handles, &state, &status), key_counts(&state));
        let greatest = entries.iter().map(|entry| entry.node.node_id).max().unwrap_or_default();
        let members = entries.iter().map(|entry| {
            let position = Position::of(entry.node.node_id, &self.handles, &status);
            member_status(entry, &state, position, keys.get(&entry.node.region).copied().unwrap_or_default())
        });
        Ok(Response::new(pb::ListMembersResponse {
            members: members.collect(),
            group_epoch: state.group_epoch(),
            last_log_index: status.last_log,
            next_node_id: greatest.saturating_add(1),
            partition: self.handles.service.config().partition.to_string(),
        }))
    }

    async fn list_addresses(
        &self,
        _: Request<pb::ListAddressesRequest>,
    ) -> Result<Response<pb::ListAddressesResponse>, Status> {
        let state = self.handles.control.state();
        let nodes = state.members().map(|entry| pb::NodeAddress {
            region: entry.node.region.to_string(),
            node_id: entry.node.node_id,
            address: entry.node.address.clone(),
            removed: entry.standing == MemberStanding::Removed,
        });
        Ok(Response::new(pb::ListAddressesResponse { nodes: nodes.collect(), node_id: self.handles.member.node_id }))
    }

    async fn list_held_keys(
        &self,
        request: Request<pb::ListHeldKeysRequest>,
    ) -> Result<Response<pb::ListHeldKeysResponse>, Status> {
        let pb::ListHeldKeysRequest { region, after_key_id } = request.into_inner();
        let region = region_name(&region)?;
        let after = match after_key_id.as_str() {
            "" => None,
            id => Some(KeyId::parse(id).map_err(|_invalid| Status::invalid_argument("after_key_id is not a key ID"))?),
        };
        let (state, status) = (self.handles.control.state(), self.handles.control.status());
        let probed = Probed::new(&self.handles, &status.peers);
        let held = state.key_sets().filter(|set| set.is_held_by(&region) && Some(set.key_id) > after);
        let (keys, truncated) =
            pages::fill(held.map(|set| held_key(set, &region, &state, &probed)), KEYS_MAX, pages::PAGE_BYTES_MAX);
        Ok(Response::new(pb::ListHeldKeysResponse { keys, truncated }))
    }

    async fn list_settings(
        &self,
        _: Request<pb::ListSettingsRequest>,
    ) -> Result<Response<pb::ListSettingsResponse>, Status> {
        let config = Arc::clone(&self.handles.process.config.lock());
        let message = |it: crate::config::Setting| pb::NodeSetting {
            key: it.key,
            value: it.value.to_string(),
            files: it.files,
            file_names: it.file_names,
        };
        let local = config.settings.local().map(message).collect();
        let exported = tokio::task::spawn_blocking(move || config.settings.export()).await;
        let exported = exported.map_err(|error| Status::internal(error.to_string()))?;
        let settings = exported.map_err(|error| Status::failed_precondition(format!("{error:#}")))?.into_iter();
        Ok(Response::new(pb::ListSettingsResponse { settings: settings.map(message).collect(), local }))
    }

    async fn list_fingerprints(
        &self,
        _: Request<pb::ListFingerprintsRequest>,
    ) -> Result<Response<pb::ListFingerprintsResponse>, Status> {
        let cluster = self.handles.member.fingerprints.of_cluster(&self.handles.control.state());
        let all = cluster.regions.into_iter().flat_map(|(region, of_region)| {
            let region = region.to_string();
            let one = move |(kind, values): (FileKind, _)| pb::RegionFingerprints {
                region: region.clone(),
                kind: kind.as_str().to_owned(),
                values,
            };
            of_region.0.into_iter().map(one)
        });
        Ok(Response::new(pb::ListFingerprintsResponse { fingerprints: all.collect() }))
    }

    async fn accept_files(
        &self,
        request: Request<pb::AcceptFilesRequest>,
    ) -> Result<Response<pb::AcceptFilesResponse>, Status> {
        let accept = async |_request| {
            let (handles, files) = (&self.handles, &self.handles.member.fingerprints);
            let former = files.former_files(&handles.control.state());
            let outdated = files.outdated_files(&handles.control.state());
            let accepted: BTreeSet<FileKind> = former.keys().chain(&outdated).copied().collect();

            if !former.is_empty() {
                super::own_entry::report(handles, RecoveryBody::ReportFingerprints(former)).await?;
            }
            if !outdated.is_empty() {
                // The acceptance covers the secrets on record, and the Region does not report those of a former file itself.
                if let Some(secrets) = files.secrets() {
                    super::own_entry::report(handles, RecoveryBody::ReportSecrets(secrets)).await?;
                }
                super::own_entry::report(handles, RecoveryBody::AcceptSecrets).await?;
            }

            let kinds = accepted.iter().map(|kind| kind.as_str().to_owned()).collect();
            Ok(pb::AcceptFilesResponse { kinds })
        };
        Call::change("AcceptFiles", Elements::new()).make(&self.handles, request, accept).await
    }

    async fn add_member(
        &self,
        request: Request<pb::AddMemberRequest>,
    ) -> Result<Response<pb::AddMemberResponse>, Status> {
        let shown = shown(request.get_ref());
        let add = async |request, details: Arc<AuditDetails>| {
            let member = new_member(request)?;
            self.founders_are_recorded().await?;
            self.propose(&details, MembershipBody::Add(member)).await?;
            Ok(pb::AddMemberResponse {})
        };
        Call::change("AddMember", shown).make_and_show(&self.handles, request, add, |_| Elements::new()).await
    }

    async fn replace_member(
        &self,
        request: Request<pb::ReplaceMemberRequest>,
    ) -> Result<Response<pb::ReplaceMemberResponse>, Status> {
        let shown = request.get_ref().by.as_ref().map(shown).unwrap_or_default();
        let replace = async |request: pb::ReplaceMemberRequest, details: Arc<AuditDetails>| {
            self.replace(&details, request).await.map(|()| pb::ReplaceMemberResponse {})
        };
        Call::change("ReplaceMember", shown).make_and_show(&self.handles, request, replace, |_| Elements::new()).await
    }

    async fn remove_member(
        &self,
        request: Request<pb::RemoveMemberRequest>,
    ) -> Result<Response<pb::RemoveMemberResponse>, Status> {
        let pb::RemoveMemberRequest { node_id, lose_keys, .. } = *request.get_ref();
        let region = self.handles.control.state().member(node_id).map(|entry| entry.node.region.to_string());
        let shown = Elements::new().number(Member::NODE_ID, node_id).flag(Member::LOSE_KEYS, lose_keys);
        let shown = region.into_iter().fold(shown, |shown, region| shown.text(Member::REGION, region));
        let remove = async |request, details: Arc<AuditDetails>| {
            self.remove(&details, request).await.map(|()| pb::RemoveMemberResponse {})
        };
        Call::change("RemoveMember", shown).make_and_show(&self.handles, request, remove, |_| Elements::new()).await
    }
}

/// Describes a key that `region` holds.
fn held_key(set: &KeySet, region: &RegionName, state: &ControlState, probed: &Probed<'_>) -> pb::HeldKey {
    let others = || set.holders.iter().filter(|(other, _)| *other != region);
    let able = others().filter(|(other, it)| it.status == HolderStatus::Ready && probed.is_usable(state, set, other));
    let mut successors: Vec<_> = able.map(|(other, _)| other).collect();
    successors.sort_by_key(|other| set.is_disabled_in(other));
    pb::HeldKey {
        key_id: set.key_id.to_string(),
        primary: set.primary == *region,
        other_regions: texts(others().map(|(other, _)| other)),
        successors: texts(successors),
    }
}

/// Returns the members on record. Until the initial members are, returns those of this node's configuration.
fn entries(handles: &Handles, state: &ControlState, status: &ControlStatus) -> Vec<MemberEntry> {
    if state.members().len() > 0 {
        return state.members().map(|entry| MemberEntry::clone(entry)).collect();
    }
    let own = (handles.member.node_id, handles.service.region().clone());
    let nodes: BTreeMap<u64, RegionName> =
        status.peers.iter().map(|peer| (peer.node_id, peer.region.clone())).chain([own]).collect();
    let founder = |(node_id, region): (u64, RegionName)| {
        let witness = state.region(&region).is_some_and(|entry| entry.role == RegionRole::Witness);
        let node = NewMember { node_id, region, address: String::new(), witness };
        MemberEntry { node, standing: MemberStanding::Present, since: Timestamp::default() }
    };
    nodes.into_iter().map(founder).collect()
}

/// How far a node is in the control log.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    voter: bool,
    reachable: bool,
    joining: bool,
    applied: u64,
}

impl Position {
    /// Returns what this node knows of a member. Nothing but its vote is known of one that is not probed.
    fn of(node_id: u64, handles: &Handles, status: &ControlStatus) -> Self {
        let voter = votes(node_id, handles, status);
        if node_id == handles.member.node_id {
            return Self { voter, reachable: true, joining: status.joining, applied: status.applied };
        }
        let peer = status.peers.iter().find(|peer| peer.node_id == node_id);
        peer.map_or(Self { voter, ..Self::default() }, |peer| Self {
            voter,
            reachable: peer.reachable,
            joining: peer.joining,
            applied: peer.applied.unwrap_or_default(),
        })
    }
}

/// Returns whether a node votes in the control log. A removed one does until Raft's membership does not include it.
fn votes(node_id: u64, handles: &Handles, status: &ControlStatus) -> bool {
    if node_id == handles.member.node_id {
        return !matches!(status.role, ControlRole::Learner | ControlRole::Stopped);
    }
    let members = handles.control.members();
    if members.is_empty() {
        return status.peers.iter().any(|peer| peer.node_id == node_id && peer.voter);
    }
    // Former members are not among the peers.
    members.iter().any(|member| member.entry.node.node_id == node_id && member.part == MemberPart::Voter)
}

/// Number of multi-Region keys that a Region holds, and of those whose primary Region it is.
#[derive(Clone, Copy, Debug, Default)]
struct KeyCount {
    held: u64,
    primary: u64,
}

fn key_counts(state: &ControlState) -> BTreeMap<RegionName, KeyCount> {
    let mut counts: BTreeMap<RegionName, KeyCount> = BTreeMap::new();
    for set in state.key_sets() {
        for region in set.holders.keys() {
            if !counts.contains_key(region) {
                counts.insert(region.clone(), KeyCount::default());
            }
            if let Some(count) = counts.get_mut(region) {
                count.held = count.held.saturating_add(1);
                count.primary = count.primary.saturating_add(u64::from(set.primary == *region));
            }
        }
    }
    counts
}

fn member_status(entry: &MemberEntry, state: &ControlState, position: Position, keys: KeyCount) -> pb::MemberStatus {
    let MemberEntry { node, standing, since } = entry;
    // Region and keys belong to the node that serves the Region now.
    let serves = *standing != MemberStanding::Removed;
    let line = state.region(&node.region).filter(|_| serves);
    let keys = if serves { keys } else { KeyCount::default() };
    pb::MemberStatus {
        region: node.region.to_string(),
        node_id: node.node_id,
        address: node.address.clone(),
        role: if node.witness { "witness" } else { "full" }.to_owned(),
        standing: standing.as_str().to_owned(),
        voter: position.voter,
        reachable: position.reachable,
        joining: position.joining,
        applied_index: position.applied,
        registered: line.is_some(),
        awaits_trust: line.is_some_and(|line| line.recovery.unconfirmed.is_some()),
        keys: keys.held,
        primary_keys: keys.primary,
        since_ms: since.millis(),
    }
}

fn region_name(text: &str) -> Result<RegionName, Status> {
    RegionName::parse(text).map_err(|_invalid| Status::invalid_argument("region: this is no Region name"))
}

fn new_member(request: pb::AddMemberRequest) -> Result<NewMember, Status> {
    let pb::AddMemberRequest { region, node_id, address, witness } = request;
    let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(1..))) {
        return Err(Status::invalid_argument("address: must be HOST:PORT"));
    }
    Ok(NewMember { node_id, region: region_name(&region)?, address, witness })
}

/// Returns what the record of a call shows of a new member.
fn shown(member: &pb::AddMemberRequest) -> Elements<'static> {
    Elements::new()
        .text(Member::REGION, member.region.clone())
        .number(Member::NODE_ID, member.node_id)
        .text(Member::ADDRESS, member.address.clone())
        .flag(Member::WITNESS, member.witness)
}
