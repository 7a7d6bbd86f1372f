//! `meridian.cluster.v1.Members`: the members of the cluster, and the changes that operators decide. The leader of the
//! control log carries them out.

mod held_keys;

use super::pages;
use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_control::{ControlRole, ControlStatus, MemberPart};
use kms_core::control::{
    ControlBody, ControlOutcome, ControlState, KeySet, MemberEntry, MemberStanding, MembershipBody, NewMember,
    RELEASED_MAX, Refusal, RegionRole,
};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::members_server::Members;
use kms_service::{AuditDetails, Committed, ControlLog as _, ControlLogError};
use kms_types::{KeyId, RegionName, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};

/// Longest wait until the leader has recorded the founding members, which it does once every member reads that record.
const RECORD_WAIT: Duration = Duration::from_secs(5);
/// Pause between two checks.
const RECORD_PAUSE: Duration = Duration::from_millis(50);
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

    /// Waits until the founding members are on record. Before that, no change of the members is possible.
    async fn founders_are_recorded(&self) -> Result<(), Status> {
        let started = Instant::now();
        while self.handles.control.state().members().len() == 0 {
            if started.elapsed() > RECORD_WAIT {
                let text = "the members of the cluster are not on record yet: a Region runs an earlier version, or does \
                            not answer";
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

    /// Deletes the keys that only the Region of this node holds. Deletes none if the Region cannot be removed afterwards.
    async fn give_up_keys(&self, details: &AuditDetails, node_id: u64) -> Result<(), Status> {
        let keys = keys_to_give_up(&self.handles.control.state(), node_id);
        let keys = keys.map_err(|refusal| Status::failed_precondition(refusal.to_string()))?;
        for some in keys.chunks(RELEASED_MAX) {
            self.propose(details, MembershipBody::GiveUpKeys { node_id, keys: some.iter().copied().collect() }).await?;
        }
        Ok(())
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
        let able = held_keys::Able::new(&self.handles, &state, &status.peers);
        let held = state.key_sets().filter(|set| set.is_held_by(&region) && Some(set.key_id) > after);
        let (keys, truncated) =
            pages::fill(held.map(|set| held_keys::describe(set, &region, &able)), KEYS_MAX, pages::PAGE_BYTES_MAX);
        Ok(Response::new(pb::ListHeldKeysResponse { keys, truncated }))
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
            let by = request.by.ok_or_else(|| Status::invalid_argument("by: the new node is missing"))?;
            let body = MembershipBody::Replace { node_id: request.node_id, by: new_member(by)? };
            self.founders_are_recorded().await?;
            self.propose(&details, body).await?;
            Ok(pb::ReplaceMemberResponse {})
        };
        Call::change("ReplaceMember", shown).make_and_show(&self.handles, request, replace, |_| Elements::new()).await
    }

    async fn remove_member(
        &self,
        request: Request<pb::RemoveMemberRequest>,
    ) -> Result<Response<pb::RemoveMemberResponse>, Status> {
        let pb::RemoveMemberRequest { node_id, lose_keys } = *request.get_ref();
        let region = self.handles.control.state().member(node_id).map(|entry| entry.node.region.to_string());
        let shown = Elements::new().number(Member::NODE_ID, node_id).flag(Member::LOSE_KEYS, lose_keys);
        let shown = region.into_iter().fold(shown, |shown, region| shown.text(Member::REGION, region));
        let remove = async |_, details: Arc<AuditDetails>| {
            self.founders_are_recorded().await?;
            if lose_keys {
                self.give_up_keys(&details, node_id).await?;
            }
            self.propose(&details, MembershipBody::BeginRemoval { node_id }).await?;
            Ok(pb::RemoveMemberResponse {})
        };
        Call::change("RemoveMember", shown).make_and_show(&self.handles, request, remove, |_| Elements::new()).await
    }
}

/// Returns the keys that only the Region of a node holds.
///
/// # Errors
/// The refusal that the removal would get even without these keys.
fn keys_to_give_up(state: &ControlState, node_id: u64) -> Result<Vec<KeyId>, Refusal> {
    let region = &state.member(node_id).ok_or(Refusal::MemberNotFound)?.node.region;
    let can_hold_keys = |entry: &MemberEntry| entry.standing == MemberStanding::Present && !entry.node.witness;
    if !state.members().any(|other| other.node.region != *region && can_hold_keys(other)) {
        return Err(Refusal::LastMember);
    }
    let (alone, movable): (Vec<&Arc<KeySet>>, Vec<_>) =
        state.key_sets().filter(|set| set.primary == *region).partition(|set| set.holders.len() == 1);
    if movable.is_empty() { Ok(alone.iter().map(|set| set.key_id).collect()) } else { Err(Refusal::KeysRemain) }
}

/// Returns the members on record. Until the founding members are, returns those of this node's configuration.
fn entries(handles: &Handles, state: &ControlState, status: &ControlStatus) -> Vec<MemberEntry> {
    if state.members().len() > 0 {
        return state.members().map(|entry| MemberEntry::clone(entry)).collect();
    }
    let own = (handles.node_id, handles.service.region().clone());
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
        if node_id == handles.node_id {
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
    if node_id == handles.node_id {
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

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::control::{ControlChange, Holder, InitialProperties};
    use kms_types::{AccountId, KeySpec, KeyUsage, Origin};

    fn region(number: u64) -> RegionName {
        RegionName::parse(&format!("us-east-{number}")).unwrap()
    }

    /// Returns a state with these members, `true` for a witness, and keys with these holders, the primary first.
    fn state(members: &[(u64, bool)], keys: &[(u8, &[u64])]) -> ControlState {
        let mut state = ControlState::default();
        for (node_id, witness) in members {
            let node =
                NewMember { node_id: *node_id, region: region(*node_id), address: "h:1".to_owned(), witness: *witness };
            let entry = MemberEntry { node, standing: MemberStanding::Present, since: Timestamp::default() };
            state.absorb(&ControlChange::PutMember(Arc::new(entry)));
        }
        for (number, holders) in keys {
            let holder =
                |node_id: &u64| (region(*node_id), Holder::new(Timestamp::default(), InitialProperties::default()));
            state.absorb(&ControlChange::PutKeySet(Arc::new(KeySet {
                key_id: key(*number),
                account: AccountId::parse("111122223333").unwrap(),
                spec: KeySpec::SymmetricDefault,
                usage: KeyUsage::EncryptDecrypt,
                origin: Origin::AwsKms,
                created_at: Timestamp::default(),
                primary: region(holders[0]),
                epoch: 1,
                holders: holders.iter().map(holder).collect(),
                rotation: None,
                on_demand_rotations: 0,
                materials: Vec::new(),
            })));
        }
        state
    }

    fn key(number: u8) -> KeyId {
        KeyId::parse(&format!("mrk-{number:032x}")).unwrap()
    }

    #[test]
    fn keys_are_given_up_only_when_the_region_can_leave_without_them() {
        let two = [(1, false), (2, false)];
        assert_eq!(keys_to_give_up(&state(&two, &[(7, &[1]), (8, &[2]), (9, &[2, 1])]), 1), Ok(vec![key(7)]));
        assert_eq!(keys_to_give_up(&state(&two, &[(7, &[1]), (9, &[1, 2])]), 1), Err(Refusal::KeysRemain));
        assert_eq!(keys_to_give_up(&state(&two, &[]), 3), Err(Refusal::MemberNotFound));
        let last = state(&[(1, false), (2, true)], &[(7, &[1])]);
        assert_eq!(keys_to_give_up(&last, 1), Err(Refusal::LastMember), "a witness cannot hold keys");
    }
}
