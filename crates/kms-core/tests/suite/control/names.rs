//! Whom names of principals mean, for every order of events.

use super::Log;
use super::directory::name;
use kms_core::control::FormatLevel;
use kms_core::control::identity::{
    CreatePrincipal, CreateRole, IdentityBody, IdentityState, Meant, NameId, RoleChange, RoleEntry,
};
use kms_types::{IamPath, NameEpoch, PrincipalId, RoleId};
use std::collections::BTreeMap;

const ZOE: &str = "arn:aws:iam::111122223333:user/zoe";
const OPS: &str = "arn:aws:iam::111122223333:role/ops";
const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/ops/night";

fn user(path: &str, unique_id: &str) -> IdentityBody {
    IdentityBody::CreatePrincipal(Box::new(CreatePrincipal {
        id: name("zoe"),
        unique_id: unique_id.to_owned(),
        path: IamPath::parse(path).unwrap(),
        certificate: None,
        tags: BTreeMap::new(),
    }))
}

fn role(path: &str, unique_id: &str) -> IdentityBody {
    IdentityBody::CreateRole(Box::new(CreateRole {
        id: ops(),
        unique_id: unique_id.to_owned(),
        path: IamPath::parse(path).unwrap(),
        trust: "{}".to_owned(),
        max_session_seconds: 3_600,
        tags: BTreeMap::new(),
    }))
}

fn ops() -> RoleId {
    let PrincipalId { account, name } = name("ops");
    RoleId { account, name }
}

fn gone(unique_id: &str) -> Meant {
    Meant::Gone { unique_id: unique_id.to_owned() }
}

/// Returns whether a text of this epoch means the user that has the name now.
fn means_present_user(directory: &IdentityState, epoch: NameEpoch) -> bool {
    epoch >= directory.named_since(&NameId::User(name("zoe")), Some(&IamPath::default()))
}

enum Event {
    Create,
    Delete,
    Write,
}

/// Returns one of the sequences of seven events.
fn events(mut number: u32) -> impl Iterator<Item = Event> {
    std::iter::repeat_with(move || {
        let event = number % 3;
        number /= 3;
        match event {
            0 => Event::Create,
            1 => Event::Delete,
            _ => Event::Write,
        }
    })
    .take(7)
}

/// Events that can't happen are skipped.
#[test]
fn a_name_means_who_had_it_when_the_text_was_written_or_else_who_got_it_first() {
    let start = Log::with_key(false);
    for number in 0..3_u32.pow(7) {
        let mut log = Log { state: start.state.clone(), now: start.now };
        let (mut present, mut created) = (None, 0);
        // Epochs of the texts, with the number of the user that each means.
        let mut texts: Vec<([NameEpoch; 2], Option<u32>)> = Vec::new();
        for event in events(number) {
            match (event, present) {
                (Event::Create, None) => {
                    created += 1;
                    present = Some(created);
                    log.changes(user("/", &format!("AIDA{created}")));
                    texts.iter_mut().for_each(|(_, meant)| *meant = meant.or(present));
                }
                (Event::Delete, Some(_)) => {
                    present = None;
                    log.changes(IdentityBody::DeletePrincipal { id: name("zoe") });
                }
                (Event::Write, _) => {
                    let directory = log.state.identities();
                    texts.push(([directory.epoch_of([ZOE, OPS]), directory.latest_epoch()], present));
                }
                (Event::Create, Some(_)) | (Event::Delete, None) => {}
            }
        }
        let directory = log.state.identities();
        for (epochs, meant) in texts {
            let expected = match meant {
                Some(_) if meant == present => Meant::Present,
                Some(earlier) => gone(&format!("AIDA{earlier}")),
                None => Meant::Unknown,
            };
            for epoch in epochs {
                assert_eq!(directory.meant(ZOE, epoch), expected, "sequence {number}");
                if present.is_some() {
                    assert_eq!(means_present_user(directory, epoch), meant == present, "sequence {number}");
                }
            }
        }
    }
}

#[test]
fn the_path_belongs_to_the_name_but_not_in_arns_of_sessions() {
    let mut log = Log::with_key(false);
    log.changes(role("/", "AROA1"));
    log.changes(IdentityBody::DeleteRole { id: ops() });
    log.changes(role("/team/", "AROA2"));
    let directory = log.state.identities();
    let first = NameEpoch::FIRST;
    assert_eq!(directory.meant(OPS, first), gone("AROA1"));
    assert_eq!(directory.meant("arn:aws:iam::111122223333:role/team/ops", first), Meant::Present);
    assert_eq!(directory.meant(SESSION, first), gone("AROA1:night"));
    assert_eq!(directory.meant(OPS, directory.latest_epoch()), Meant::Unknown);
    assert_eq!(directory.meant(SESSION, directory.latest_epoch()), Meant::Present);
    let since = |path: Option<&str>| {
        let path = path.map(|path| IamPath::parse(path).unwrap());
        directory.named_since(&NameId::Role(ops()), path.as_ref())
    };
    assert_eq!((since(Some("/team/")), since(None)), (first, directory.latest_epoch()));
}

#[test]
fn users_and_roles_have_names_of_their_own_and_others_are_not_in_the_directory() {
    let mut log = Log::with_key(false);
    log.changes(user("/", "AIDA1"));
    log.changes(IdentityBody::DeletePrincipal { id: name("zoe") });
    let directory = log.state.identities();
    assert_eq!(directory.meant(ZOE, NameEpoch::FIRST), gone("AIDA1"));
    for other in [
        "arn:aws:iam::111122223333:role/zoe",
        "arn:aws:iam::444455556666:user/zoe",
        "arn:aws:sts::111122223333:federated-user/zoe",
        "arn:aws:iam::111122223333:root",
        "sns.amazonaws.com",
        "zoe",
        "",
    ] {
        assert_eq!(directory.meant(other, NameEpoch::FIRST), Meant::Unknown, "{other}");
        assert_eq!(directory.epoch_of([other]), NameEpoch::FIRST, "{other}");
    }
}

#[test]
fn a_trust_policy_gets_a_new_epoch_only_when_it_is_written() {
    let mut log = Log::with_key(false);
    log.changes(role("/", "AROA1"));
    log.changes(user("/", "AIDA1"));
    log.changes(IdentityBody::DeletePrincipal { id: name("zoe") });
    let trust_names = |log: &Log| log.state.identities().role(&ops()).map(|role| RoleEntry::clone(role).trust_names);
    log.changes(IdentityBody::ChangeRole { id: ops(), change: RoleChange::MaxSessionSeconds(7_200) });
    assert_eq!(trust_names(&log), Some(NameEpoch::FIRST));
    log.changes(IdentityBody::ChangeRole { id: ops(), change: RoleChange::Trust("{ }".to_owned()) });
    assert_eq!(trust_names(&log), Some(log.state.identities().latest_epoch()));
    assert_ne!(trust_names(&log), Some(NameEpoch::FIRST));
}

/// Members of earlier versions could not read the line.
#[test]
fn a_deleted_principal_leaves_no_line_before_every_member_reads_it() {
    let mut log = Log::with_key_at(FormatLevel::RECOVERY, false);
    log.changes(user("/", "AIDA1"));
    log.changes(IdentityBody::DeletePrincipal { id: name("zoe") });
    log.changes(role("/", "AROA1"));
    log.changes(IdentityBody::DeleteRole { id: ops() });
    assert_eq!(*log.state.identities(), *Log::with_key_at(FormatLevel::RECOVERY, false).state.identities());
}
