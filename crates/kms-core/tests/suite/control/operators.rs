//! Named operators and revocations.

use super::*;
use kms_core::control::OperatorBody;
use kms_types::{OperatorName, Rights};

pub(super) fn create(name: &str, rights: Rights) -> ControlBody {
    ControlBody::Operators(OperatorBody::Create(OperatorName::parse(name).unwrap(), rights))
}

pub(super) fn revoke(name: &str) -> ControlBody {
    ControlBody::Operators(OperatorBody::Revoke(OperatorName::parse(name).unwrap()))
}

fn log() -> Log {
    Log::with_key(false)
}

#[test]
fn the_last_administrator_stays() {
    let mut log = log();
    log.does(&a(), create("pager", Rights::Failover));
    log.refuses(&a(), revoke("operator"), Refusal::LastAdministrator);
    log.does(&a(), create("second", Rights::Admin));
    log.does(&a(), revoke("operator"));
    log.refuses(&b(), revoke("second"), Refusal::LastAdministrator);
}

#[test]
fn a_name_keeps_its_rights_and_its_revocation() {
    let mut log = log();
    log.refuses(&a(), revoke("viewer"), Refusal::PrincipalNotFound);
    for body in [create("viewer", Rights::Read), revoke("viewer")] {
        log.does(&a(), body.clone());
        let before = log.state.operators();
        log.does(&b(), body);
        assert_eq!(log.state.operators(), before, "a repetition changes nothing");
        log.refuses(&a(), create("viewer", Rights::Admin), Refusal::PrincipalExists);
    }
    log.refuses(&a(), create("viewer", Rights::Read), Refusal::PrincipalExists);
}
