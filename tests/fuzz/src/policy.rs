//! Policy documents. An input is the text of a document, read as each kind.

use crate::vectors;
use kms_policy::{
    AccessRequest, Action, CallerPolicies, Decision, DocumentKind, KeyResource, NamedPolicy, Pairs, PolicyDocument,
    Principal, PrincipalKind, RequestContext, decide_on_key, decide_on_role, default_key_policy, with_principals,
};
use kms_types::{AccountId, EncryptionContext, NameEpoch, Partition, Timestamp};
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock};

const KINDS: [DocumentKind; 3] = [DocumentKind::Key, DocumentKind::Identity, DocumentKind::Trust];
const KEY: &str = "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";

static ACCOUNT: LazyLock<AccountId> = LazyLock::new(|| AccountId::parse("111122223333").unwrap());
static DEFAULT: LazyLock<PolicyDocument> =
    LazyLock::new(|| PolicyDocument::parse(&default_key_policy(Partition::Aws, &ACCOUNT), DocumentKind::Key).unwrap());

/// Decides a request of a user, with the document in the place of its kind.
fn decide(document: &PolicyDocument, kind: DocumentKind, action: Action) -> Decision {
    let arn = "arn:aws:iam::111122223333:user/ada";
    let ada = Principal {
        arn,
        account: *ACCOUNT,
        kind: PrincipalKind::User,
        named_since: NameEpoch::FIRST,
        former_names: &[],
    };
    let tags = |see: &mut dyn FnMut(&str, &str)| see("team", "blue");
    let pairs: EncryptionContext = [("tenant".to_owned(), "é*?".to_owned())].into_iter().collect();
    let context = RequestContext::new(action, ada)
        .time(Timestamp::from_millis(1_795_305_600_000))
        .source_ip([10, 0, 0, 1].into())
        .secure_transport(true)
        .requested_region("us-east-1")
        .user_agent("aws-cli/2.31")
        .principal_tags(Pairs::new(&tags))
        .resource_tags(Pairs::new(&tags))
        .encryption_context(&pairs);
    let identity = [NamedPolicy { name: "fuzzed".into(), document: Arc::new(document.clone()) }];
    let alone = AccessRequest { context: &context, policies: CallerPolicies::default() };
    let key = |policy| KeyResource { arn: KEY, account: &ACCOUNT, policy };
    match kind {
        DocumentKind::Key => decide_on_key(&alone, &key(document), []),
        DocumentKind::Identity => {
            let policies = CallerPolicies { identity: &identity, ..CallerPolicies::default() };
            decide_on_key(&AccessRequest { policies, ..alone }, &key(&DEFAULT), [])
        }
        DocumentKind::Trust => decide_on_role(&alone, "arn:aws:iam::111122223333:role/Builder", &ACCOUNT, document),
    }
}

fn decisions(document: &PolicyDocument, kind: DocumentKind) -> [bool; 3] {
    [Action::Encrypt, Action::PutKeyPolicy, Action::AssumeRole]
        .map(|action| decide(document, kind, action).is_allowed())
}

/// Checks that a document decides the same after it was stored or reformatted, and that an unreadable one allows nothing.
pub fn check(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    assert_eq!(with_principals(text, |_| None), text);
    KINDS.map(|kind| check_as(text, kind)).contains(&true)
}

fn check_as(text: &str, kind: DocumentKind) -> bool {
    let stored = PolicyDocument::stored(PolicyDocument::text_to_store(text), kind);
    stored.warnings().iter().for_each(|warning| assert!(!warning.to_string().is_empty()));
    let decided = decisions(&stored, kind);
    if PolicyDocument::parse_stored(PolicyDocument::text_to_store(text), kind).is_err() {
        assert_eq!(decided, [false; 3]);
    }
    let document = match PolicyDocument::parse(text, kind) {
        Ok(document) => document,
        Err(error) => {
            assert!(!error.to_string().is_empty());
            return false;
        }
    };
    assert_eq!(decisions(&document, kind), decided, "stored");
    // Other white space, escapes and order of members.
    let json: Value = serde_json::from_str(PolicyDocument::text_to_store(text)).unwrap();
    let reformatted = PolicyDocument::parse(&json.to_string(), kind).expect("the same JSON is accepted");
    assert_eq!(decisions(&reformatted, kind), decided, "reformatted");
    // GetKeyPolicy replaces the principals that were deleted.
    let replaced = with_principals(text, |_| Some("AIDADELETED".to_owned()));
    assert_eq!(PolicyDocument::stored(&replaced, kind).principal_arns().next(), None, "{replaced}");
    true
}

/// Returns each valid list of statements in the stored decisions as a document.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut values = vec![serde_json::from_str(&vectors::text("policy/decisions.json")).unwrap()];
    let mut documents = vec![default_key_policy(Partition::Aws, &ACCOUNT)];
    while let Some(value) = values.pop() {
        match value {
            Value::Array(list) if list.first().is_some_and(|first| first.get("Effect").is_some()) => {
                documents.push(json!({"Version": "2012-10-17", "Statement": list}).to_string());
            }
            Value::Array(list) => values.extend(list),
            Value::Object(members) => values.extend(members.into_iter().map(|(_, member)| member)),
            _ => {}
        }
    }
    documents.retain(|text| KINDS.iter().any(|kind| PolicyDocument::parse(text, *kind).is_ok()));
    documents.sort();
    documents.dedup();
    assert!(documents.len() > 50, "the stored decisions have another form");
    documents.into_iter().map(String::into_bytes).collect()
}
