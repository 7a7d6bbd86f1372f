//! The fields of a request are those that parsing its line gives, whatever the request contains.

use super::Fields;
use crate::{
    ApiCall, Chain, Day, Decision, Elements, EventSource, Identity, LogName, Member, Operation, Outcome, ReadLine,
    Record, RequestOrigin, Resource, RoleIdentity, Tls, UserIdentity, Uuid,
};
use kms_types::{AccountId, ClusterId, RegionName, Timestamp};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use std::collections::HashSet;

const KEY: &str = "arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";
const OPERATIONS: &[&str] = &["Encrypt", "ReEncrypt", "DescribeKey", "CreateGrant", "ListKeys", "AssumeRole"];
const ERRORS: &[Option<&str>] = &[None, None, Some("AccessDeniedException"), Some("NotFoundException")];

/// What a request can vary. `texts` are used wherever a record has a text.
#[derive(Clone, Debug)]
struct Request {
    texts: [String; 6],
    identity: usize,
    operation: &'static str,
    error: Option<&'static str>,
    sections: [Elements<'static>; 3],
    resources: usize,
    /// Whether it has an access key, TLS, a recipient, a decision, and KMS as its source.
    has: [bool; 5],
    millis: u64,
}

fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        30 => "[a-zA-Z:/]{0,30}",
        10 => Just(KEY.to_owned()),
        10 => r#"["\\\n\u{202e}é,{]{0,4}(eventID|ARN|errorCode)?"#,
        1 => Just("long".repeat(300)),
    ]
}

/// Returns members that readers know with values of their usual types, and rarely of others.
fn elements() -> impl Strategy<Value = Elements<'static>> {
    const TEXTS: &[Member] = &[
        Member::KEY_ID,
        Member::SOURCE_KEY_ID,
        Member::DESTINATION_KEY_ID,
        Member::TARGET_KEY_ID,
        Member::ENCRYPTION_ALGORITHM,
        Member::POLICY,
        Member::DESCRIPTION,
        Member::KEY_MATERIAL_ID,
        Member::SOURCE_KEY_MATERIAL_ID,
        Member::FAILOVER_FROM,
        Member::FAILOVER_CHECK,
    ];
    const PAIRS: &[Member] = &[Member::ENCRYPTION_CONTEXT, Member::REQUEST_METADATA, Member::TAGS, Member::RECIPIENT];

    let member = (0..40, select(TEXTS), select(PAIRS), text(), text());
    prop::collection::vec(member, 0..4).prop_map(|members| {
        members.into_iter().fold(Elements::new(), |all, (kind, of_text, of_pairs, one, other)| match kind {
            0 => all.number(of_text, 7),
            1 => all.texts(of_pairs, [one, other]),
            2 => all.objects(of_pairs, [Elements::new().text(Member::TAG_KEY, one)]),
            3 => all.text(Member::POLICY, "    {\n".repeat(6_000)),
            4..=5 => all.flag(Member::DRY_RUN, one.len() > 9),
            6..=8 => all.object(Member::CREDENTIALS, Elements::new().text(Member::ACCESS_KEY_ID, one)),
            9..=20 => all.pairs(of_pairs, [("kmsRequestId".to_owned(), one.clone()), (one, other)]),
            _ => all.text(of_text, one),
        })
    })
}

prop_compose! {
    fn request()(
        texts in [text(), text(), text(), text(), text(), text()],
        identity in 0..7_usize,
        operation in select(OPERATIONS),
        error in select(ERRORS),
        sections in [elements(), elements(), elements()],
        resources in select(&[0, 1, 1, 1, 2, 2, 5_usize][..]),
        has in prop::array::uniform5(prop::bool::weighted(0.8)),
        millis in 1_800_000_000_000..1_800_000_200_000_u64,
    ) -> Request {
        Request { texts, identity, operation, error, sections, resources, has, millis }
    }
}

fn region() -> RegionName {
    RegionName::parse("eu-west-1").unwrap()
}

fn record(request: &Request) -> Record {
    let account = AccountId::parse("111122223333").unwrap();
    let time = Timestamp::from_millis(request.millis);
    let [arn, principal_id, name, other, agent, resource] = request.texts.each_ref().map(String::as_str);
    let [has_access_key, has_tls, has_recipient, has_decision, is_kms] = request.has;
    let access_key_id = has_access_key.then_some(other);

    let session = RoleIdentity {
        arn,
        principal_id,
        account,
        access_key_id,
        role_arn: resource,
        role_id: agent,
        role_name: name,
        session_created_at: time,
    };
    let identities = [
        Identity::Root { arn: "arn:aws:iam::111122223333:root", account, access_key_id },
        Identity::User(UserIdentity { arn, principal_id, account, access_key_id, user_name: name }),
        Identity::AssumedRole(session),
        Identity::WebIdentity { provider: arn, principal_id, subject: name },
        Identity::Operator { name, serial: access_key_id },
        Identity::Service { account: Some(account), invoked_by: name },
        Identity::Unknown { access_key_id },
    ];

    let source = if is_kms { EventSource::Kms } else { EventSource::Sts };
    let tls = has_tls.then_some(Tls { version: "TLSv1.3", cipher_suite: "TLS_AES_128_GCM_SHA256", host: name });
    let call = ApiCall {
        event_id: Uuid::from_u128(request.millis.into()),
        request_id: Uuid::from_u64_pair(request.millis, 0xabcdef),
        time,
        operation: Operation { source, name: request.operation.into(), read_only: true },
        identity: identities[request.identity],
        origin: RequestOrigin { address: "192.0.2.7", user_agent: agent, tls },
        outcome: request.error.map_or(Outcome::Success, |code| Outcome::Failure { code, message: other }),
        parameters: &request.sections[0],
        response: &request.sections[1],
        additional: &request.sections[2],
        resources: &vec![Resource { arn: resource, account }; request.resources],
        recipient: has_recipient.then_some(account),
        decision: has_decision.then_some(Decision { allowed: true, rule: "Grant", grant_id: None, statements: &[] }),
        control_log_index: None,
    };
    call.record(&region())
}

#[test]
fn a_request_has_the_fields_that_parsing_its_line_gives() {
    const REQUESTS: usize = 3_000;
    let chain = Chain::new(LogName::new(ClusterId::parse("dev-1").unwrap(), region()));
    let (strategy, mut runner) = (request(), TestRunner::deterministic());

    let mut compared = 0;
    let mut kinds = HashSet::new();
    for _ in 0..REQUESTS {
        let record = record(&strategy.new_tree(&mut runner).unwrap().current());
        let Some(fields) = record.fields() else { continue };
        let mut line = Vec::new();
        chain.seal(&chain.origin(), Day::of(record.time()), record.body(), &mut line);

        assert_eq!(Some(fields), Fields::parse(line.trim_ascii_end()).as_ref(), "{record:?}");
        compared += 1;
        kinds.insert(std::mem::discriminant::<ReadLine>(&fields.call));
    }

    assert!(compared > REQUESTS / 2, "only {compared} requests have fields");
    assert_eq!(kinds.len(), 6, "every kind of call occurs");
}
