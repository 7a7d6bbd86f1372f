//! The two logs. Every command passes the real codecs on its way, and the ledger checks its effect.

use super::losses::is_restore;
use super::{Sent, World};
use crate::rows;
use kms_core::LogPosition;
use kms_core::control::{
    ControlBody, ControlCommand, ControlEffect, ControlOutcome, MemberStanding, MembershipBody, ProposalId,
    RecoveryBody,
};
use kms_core::regional::{Lifecycle, RegionalBody, RegionalChange, RegionalCommand, RegionalOutcome};
use kms_proto::{control_codec, regional_codec};
use kms_types::Timestamp;
use std::sync::Arc;

impl World {
    /// Sends a proposal in the name of a Region. Returns `false` if the Region waits for the outcome of the same one, or
    /// accepts no new material.
    pub(crate) fn propose(&mut self, at: usize, body: ControlBody) -> bool {
        let Some((at, body)) = self.through_holder(at, body) else { return false };
        let node_id = self.sites[at].node_id;
        let same = |sent: &Sent| !sent.forgotten && sent.node_id == node_id && sent.command.body == body;
        if self.in_flight.iter().any(same) || body.adds_material() && !self.admits(at, &RegionalBody::AdmitMaterial) {
            return false;
        }
        if let ControlBody::Recovery(RecoveryBody::KeepProperties { key_id, kept, .. }) = &body {
            self.note_kept(at, *key_id, kept);
        }
        let proposal_id = ProposalId(u128::from(self.draw()).to_be_bytes());
        let time = if body.needs_passed_date() { self.earliest(at) } else { self.wall(at) };
        let command = ControlCommand { proposal_id, region: self.sites[at].region.clone(), at: time, body };
        if let Err(error) = control_codec::encode_readable(&command) {
            self.fail(format!("codec: no node can read {:?}: {error}", command.body));
        }
        self.in_flight.push(Sent { node_id, command: Arc::new(command), forgotten: false, drawn: self.drawn });
        true
    }

    /// Submits a command to a Region's own log, which is on the disk before anyone sees its effect. Returns whether it
    /// was accepted.
    pub(crate) fn submit(&mut self, at: usize, body: RegionalBody) -> bool {
        if !self.admits(at, &body) {
            return false;
        }
        let time = if body.needs_passed_date() { self.earliest(at) } else { self.wall(at) };
        let now = self.stamp_time(at, if body.needs_early_stamp() { self.earliest(at) } else { self.wall(at) });
        let (command, site) = (RegionalCommand { at: time, body }, &mut self.sites[at]);
        let before = Arc::clone(&site.disk.regional);
        let checked =
            Arc::make_mut(&mut site.disk.regional).apply_checked(&command, now, regional_codec::readable_rows);
        site.disk.view = site.view.clone();
        let (applied, written) = match checked {
            Ok(checked) => checked,
            Err(error) => {
                self.fail(format!("codec: the rows of {:?} cannot be read: {error}", command.body));
                return false;
            }
        };
        written.into_iter().for_each(|row| rows::write(Arc::make_mut(&mut site.disk.rows), row));
        if !applied.changes.is_empty() {
            self.trace(|world| match &command.body {
                RegionalBody::Merge(_) => format!("{} merges {:?}", world.sites[at].region, applied.changes),
                body => format!("{} applies {body:?}", world.sites[at].region),
            });
            self.record(at, &applied.changes);
            let is_new = |key_id| before.key(key_id).is_none_or(|record| record.lifecycle == Lifecycle::Creating);
            match &command.body {
                RegionalBody::CreateReplica(body) | RegionalBody::RenewReplica { new: body, .. } => {
                    self.tell_of_kept(at, body.key_id);
                }
                RegionalBody::ForgetMaterial { material_id, .. } => self.forget_import(at, *material_id),
                RegionalBody::InstallMaterial(body) if is_new(&body.key_id) => self.tell_of_kept(at, body.key_id),
                _ => {}
            }
            if let Err(why) = self.check_destruction(at, &command.body, &before, &applied.changes) {
                self.fail(format!("loss: {}: {why}", self.sites[at].region));
            }
        }
        for change in &applied.changes {
            match change {
                RegionalChange::PutKey(record) => self.touched.extend([record.key_id]),
                RegionalChange::PutGrant(grant) => self.touched.extend([grant.key_id]),
                RegionalChange::DeleteGrant(key_id, _) => self.touched.extend([*key_id]),
                // The alias may have left any key.
                RegionalChange::PutAlias(_) | RegionalChange::DeleteAlias(..) => self.touched.extend(&self.keys),
                RegionalChange::PutMaterial(key_id, material) => {
                    let (node_id, now) = (self.sites[at].node_id, self.now);
                    if self.ledger.fence_lost.contains_key(&node_id) {
                        self.ledger().unfenced.insert((node_id, (*key_id, material.material_id)), now);
                    }
                }
                RegionalChange::DeleteKey(key_id) => self.forget_resource(at, *key_id),
                _ => {}
            }
        }
        !matches!(applied.outcome, RegionalOutcome::Refused(_))
    }

    /// Returns the time for the stamps of a request.
    pub(super) fn stamp_time(&self, at: usize, now: Timestamp) -> Timestamp {
        kms_core::recovery::merge::stamp_time(now, &self.sites[at].region, &self.sites[at].view.state)
    }

    /// Returns whether a Region accepts a command. It accepts no new material while it cannot write its backup folder,
    /// or while its store is about to be given up.
    fn admits(&self, at: usize, body: &RegionalBody) -> bool {
        !(body.adds_material() && (self.is_closed(at) || self.sites[at].folder.as_ref().is_some_and(|it| !it.is_open)))
    }

    /// Returns whether a Region's store is about to be given up.
    pub(super) fn is_closed(&self, at: usize) -> bool {
        let site = &self.sites[at];
        let is_leaving = site.view.state.member(site.node_id).is_some_and(|it| it.standing != MemberStanding::Present);
        site.disk.closed.is_some() || is_leaving
    }

    /// Commits a command. Returns its outcome, or `None` if the leader accepts no message from the node.
    ///
    /// # Errors
    /// The check that fails.
    pub(crate) fn commit(&mut self, sent: &Sent) -> Result<Option<ControlOutcome>, String> {
        let standing = self.latest.state.member(sent.node_id).map(|entry| entry.standing);
        if !standing.is_some_and(MemberStanding::takes_part) {
            return Ok(None);
        }
        let body = &sent.command.body;
        let may_lose = matches!(
            body,
            ControlBody::Membership(_) | ControlBody::RemoveReplica { .. } | ControlBody::DeleteKeySet { .. }
        );
        let material = (may_lose || is_restore(body)).then(|| self.material_of_the_cluster());
        let before = Arc::clone(&self.latest.state);
        self.latest.index += 1;
        let position = LogPosition { term: 1, index: self.latest.index };
        let applied = Arc::make_mut(&mut self.latest.state).apply(position, &sent.command);
        self.trace(|_| format!("{:?}: {body:?} of {}", applied.outcome, sent.command.region));
        // A repeated proposal gets its first outcome and changes nothing.
        if applied.outcome != ControlOutcome::Done || applied.changes.is_empty() {
            return Ok(Some(applied.outcome));
        }
        self.touched.extend(applied.effects.iter().map(|effect| match effect {
            ControlEffect::Reconcile(key_id) | ControlEffect::PrimaryMoved { key_id, .. } => *key_id,
        }));
        match body {
            ControlBody::CreateKeySet(body) => self.keys.push(body.key_id),
            ControlBody::Recovery(RecoveryBody::ReportUnopened { .. }) => {
                let at = self.site(&sent.command.region).unwrap();
                self.sites[at].hurt = true;
            }
            ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)) => {
                // A version that was active before is active at once, and the holders install it afterwards.
                let is_sealed_to = |region: &_| body.versions.iter().any(|version| version.boxes.contains_key(region));
                self.sites.iter_mut().for_each(|site| site.hurt |= is_sealed_to(&site.region));
            }
            ControlBody::WithdrawImportedMaterial { key_id, material_id, .. } => {
                // DeleteImportedKeyMaterial deletes material that waits for its rotation in every Region.
                self.ledger().withdrawn.insert((*key_id, *material_id));
                for at in 0..self.sites.len() {
                    let (now, version) = (self.now, (*key_id, *material_id));
                    self.ledger().import_ends.insert((at, version), now);
                }
            }
            ControlBody::DeleteKeySet { key_id } => drop(self.ledger().deleted.insert(*key_id)),
            ControlBody::Identity(_) => self.check_directory(&before, sent)?,
            _ => {}
        }
        self.check_command(&before, sent)?;
        self.check_departures(&before, body)?;
        if let ControlBody::Membership(change) = body {
            self.start_and_end_nodes(&before, change);
        }
        if let Some(material) = material {
            self.check_consent(&material, &sent.command)?;
        }
        Ok(Some(applied.outcome))
    }

    /// Returns whether the proposer has lost its disk since, or has an older copy of it.
    pub(super) fn is_orphan(&self, sent: &Sent) -> bool {
        self.site(&sent.command.region).is_some_and(|at| sent.command.proposal_id <= self.sites[at].disk_replaced)
    }

    /// Proposes a change of the members through any Region that reaches a majority.
    pub(super) fn change_members(&mut self, body: MembershipBody) -> bool {
        self.for_operator().is_some_and(|through| self.propose(through, ControlBody::Membership(body)))
    }
}
