//! Every short sequence of requests and disasters around an upgrade. No older copy, file or folder may undo
//! a request that the control log has seen, whenever the operator runs `upgrade finish`.

use super::*;
use kms_core::recovery::legacy::stamp_store;
use kms_core::recovery::merge::Cells;
use kms_core::recovery::restore::{Obstacle, Preference};
use kms_core::regional::RegionalChange;

#[derive(Clone, Copy, Debug)]
enum Event {
    Withdraw,
    Allow,
    LoseDisk,
    /// The store becomes one that 0.2 has written.
    DropStamps,
    Finish,
    /// The data directory from before the event with this index returns.
    PutBack(usize),
    /// A backup file from before the event with this index is restored.
    Restore(usize),
    /// The folder from before the event with this index is restored. The operator knows that it is stale.
    RestoreFolder(usize),
    Decide(Resolution),
}

#[derive(Clone)]
struct Run {
    site: Site,
    /// Whether the sources are folders instead of files.
    has_folder: bool,
    /// When the store began to miss changes, if a folder shows it as a copy.
    copied_at: Option<Timestamp>,
    is_withdrawn: bool,
}

impl Run {
    fn is_finished(&self) -> bool {
        self.site.log.state.format_level() >= FormatLevel::STAMPS
    }

    fn is_external(&self) -> bool {
        self.site.record(key()).origin == Origin::External
    }

    fn is_usable(&self) -> bool {
        self.site.record(key()).state_at(at(0)) == KeyState::Enabled
    }

    fn has_material(&self) -> bool {
        self.site.record(key()).has_material(&material(1))
    }

    fn possible_events(&self, earlier: usize) -> Vec<Event> {
        let mut events = vec![if self.is_usable() { Event::Withdraw } else { Event::Allow }, Event::LoseDisk];
        let restore = if self.has_folder { Event::RestoreFolder } else { Event::Restore };
        events.extend((0..earlier).flat_map(|index| [Event::PutBack(index), restore(index)]));
        if !self.is_finished() {
            events.extend([Event::DropStamps, Event::Finish]);
        }
        if !self.site.presumed_expiries().is_empty() {
            events.extend([Resolution::Apply, Resolution::Discard].map(Event::Decide));
        }
        events
    }

    fn request(&mut self, withdraws: bool) {
        let requests = match (self.is_external(), withdraws) {
            (true, true) => vec![RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None }],
            (true, false) => vec![import(key(), None)],
            (false, true) => {
                vec![
                    policy("closed"),
                    RegionalBody::Untag(key(), ["team".into()].into()),
                    RegionalBody::DisableKey(key()),
                ]
            }
            (false, false) => {
                let tag = RegionalBody::Tag(key(), [("team".into(), String::new())].into());
                vec![policy("open"), tag, RegionalBody::EnableKey(key())]
            }
        };
        requests.into_iter().for_each(|body| self.site.does(body));
        self.is_withdrawn = withdraws;
    }

    fn drop_stamps(&mut self) {
        let mut state = RegionalState::default();
        let rows = self.site.state.rows().filter(|row| !matches!(row, RegionalChange::PutStamps(..)));
        rows.for_each(|row| state.absorb(&row));
        stamp_store(&state, (self.copied_at.unwrap_or(at(self.site.log.now)), self.site.store_since), |_| false)
            .iter()
            .for_each(|row| state.absorb(row));
        self.site.start(&(state, self.site.log.state.clone()), false, Vec::new());
    }

    fn source(&self) -> (KeyBackup, Terms) {
        let (saved, terms) = self.site.file();
        let stamping = if self.is_finished() { Stamping::Recorded } else { Stamping::Missed };
        (saved, Terms { stamping, ..terms })
    }

    fn undergo(&mut self, event: Event, past: &[(Self, Event)]) {
        match event {
            Event::Withdraw => self.request(true),
            Event::Allow => self.request(false),
            Event::LoseDisk => {
                self.copied_at = None;
                self.site.lose_disk();
            }
            Event::DropStamps => self.drop_stamps(),
            Event::Finish => {
                self.site.log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
                self.site.settle();
            }
            Event::PutBack(index) => {
                let (then, _) = &past[index];
                self.copied_at = then.copied_at.or(self.has_folder.then_some(at(then.site.log.now)));
                self.site.store_since = then.site.store_since;
                self.site.start(&then.site.copy(), true, Vec::new());
            }
            Event::Restore(index) => drop(self.site.restore(&past[index].0.source())),
            Event::RestoreFolder(index) => {
                let folder = self.site.folder_since(&past[index].0.site);
                if self.site.restore(&folder).0 == Some(Obstacle::Dispute) {
                    assert_eq!(self.site.prefer(Preference::Region, &folder).0, None);
                }
            }
            Event::Decide(resolution) => {
                self.site.resolve(resolution);
                self.is_withdrawn = resolution == Resolution::Apply;
                if self.is_withdrawn {
                    self.site.does(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) });
                }
            }
        }
    }

    /// Returns what is wrong after the last event.
    fn fault(&self, past: &[(Self, Event)]) -> Option<&'static str> {
        let record = self.site.record(key());
        if !self.is_external() {
            let gives_access = [&*record.policy == "open", !record.tags.is_empty(), self.is_usable()];
            return gives_access.contains(&self.is_withdrawn).then_some("a request is undone");
        }
        let had_material = match past.last()? {
            (_, Event::PutBack(index)) => past[*index].0.has_material(),
            (before, event) => before.has_material() && !matches!(event, Event::LoseDisk),
        };
        if self.is_withdrawn && self.is_usable() {
            Some("deleted material is usable")
        } else if self.has_material() && !self.is_usable() && self.site.presumed_expiries().is_empty() {
            Some("unusable material has no finding")
        } else if !self.is_withdrawn && !self.has_material() && !self.site.lacks_import() && self.has_folder {
            Some("nothing shows that an import is missing")
        } else {
            let was_deleted = self.is_withdrawn || past.iter().any(|(run, _)| run.is_withdrawn);
            (had_material && !self.has_material() && !was_deleted).then_some("material is destroyed without a request")
        }
    }

    /// Returns what is wrong after a restore of the complete folder.
    fn fault_of_complete_folder(&self) -> Option<&'static str> {
        let mut site = (self.has_folder && !self.is_finished()).then(|| self.site.clone())?;
        match site.restore(&self.site.folder()) {
            (Some(Obstacle::PresumedExpiry(_)), _) => None,
            (Some(_), _) => Some("a complete folder needs an answer"),
            (None, is_usable) => {
                (is_usable == self.is_withdrawn || site.lacks_import()).then_some("a complete folder is not enough")
            }
        }
    }

    fn explore(&self, length: usize, past: &mut Vec<(Self, Event)>, faults: &mut Vec<(Vec<Event>, &str)>) {
        for event in self.possible_events(past.len()) {
            let mut next = self.clone();
            next.undergo(event, past);
            past.push((self.clone(), event));
            if let Some(fault) = next.fault(past).or_else(|| next.fault_of_complete_folder()) {
                faults.push((past.iter().map(|(_, event)| *event).collect(), fault));
            } else if past.len() < length {
                next.explore(length, past, faults);
            }
            past.pop();
        }
    }
}

fn check_all_sequences(origin: Origin) {
    let (folder, file) = (true, false);
    for (level, has_folder, is_interrupted, length) in [
        (FormatLevel::COPIES, folder, false, 5),
        (FormatLevel::COPIES, file, false, 5),
        (FormatLevel::COPIES, file, true, 4),
        (FormatLevel::STAMPS, file, false, 4),
        (FormatLevel::LATEST, file, false, 4),
    ] {
        let site = Site { is_interrupted, ..Site::new(origin, level) };
        let (mut run, mut faults) = (Run { site, has_folder, copied_at: None, is_withdrawn: false }, Vec::new());
        run.request(false);
        run.explore(length, &mut Vec::new(), &mut faults);
        let shortest = faults.iter().min_by_key(|(events, _)| events.len());
        assert!(
            faults.is_empty(),
            "{} sequences fail from {level:?} (interrupted: {is_interrupted}): {shortest:?}",
            faults.len()
        );
    }
}

#[test]
fn a_key_keeps_its_last_policy_tags_and_state() {
    check_all_sequences(Origin::AwsKms);
}

#[test]
fn deleted_material_stays_unusable_and_no_other_is_destroyed() {
    check_all_sequences(Origin::External);
}

#[test]
fn a_copy_does_not_enable_a_key_whose_deletion_was_cancelled_while_it_lacked_its_import() {
    let mut site = Site::new(Origin::External, FormatLevel::COPIES);
    site.does(delete(key(), Some(500)));
    let copy = site.copy();
    site.log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
    site.lose_disk();
    site.does(delete(key(), Some(500)));
    site.does(RegionalBody::CancelDeletion(key()));
    site.start(&copy, true, Vec::new());
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}

#[test]
fn the_control_log_undoes_nothing_that_a_copy_has_merged_from_its_folder() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::COPIES);
    site.does(RegionalBody::DisableKey(key()));
    let copy = site.copy();
    site.log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
    site.does(RegionalBody::EnableKey(key()));
    // Disabled without a majority.
    site.edit(RegionalBody::DisableKey(key()));
    let folder = Cells::of_state(&site.state);
    site.start(&copy, true, vec![folder.into()]);
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}

#[test]
fn an_earlier_version_on_an_older_copy_does_not_replace_what_the_control_log_keeps() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    let kept = KeptProperties::of(site.record(key()), &Default::default(), FormatLevel::LATEST).unwrap();
    let kept = crate::control::earlier_versions::kept_at(FormatLevel::COPIES, kept);
    site.does(RegionalBody::DisableKey(key()));
    let outdated = RecoveryBody::KeepProperties { key_id: key(), added_at: site.record(key()).created_at, kept };
    site.log.does(&a(), ControlBody::Recovery(outdated));
    site.lose_disk();
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}
