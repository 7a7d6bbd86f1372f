//! Session tokens: stored samples, and that no altered token opens.

use crate::fixture::{Dry, Stream, Vectors, cluster};
use hex::encode;
use kms_crypto::{
    CryptoError, FederatedClaims, SESSION_TOKEN_BYTES_MAX, SecretAccessKey, SessionClaims, SessionTokenKey,
    UserSessionClaims, open_session_token, open_user_session_token, seal_session_token, seal_user_session_token,
    session_token_epoch,
};
use kms_types::{AccountId, ClusterId, Timestamp};
use std::assert_matches;
use std::sync::LazyLock;

const TOKENS: &str = include_str!("../../../../tests/vectors/crypto/session-token-v1.txt");
static CLUSTER: LazyLock<ClusterId> = LazyLock::new(|| cluster("cluster-1"));

fn key(label: &str) -> SessionTokenKey {
    SessionTokenKey::generate(&Stream::new(label)).unwrap()
}

fn claims() -> SessionClaims {
    SessionClaims {
        access_key_id: "ASIAIOSFODNN7EXAMPLE".to_owned(),
        secret: SecretAccessKey::generate(&Stream::new("frozen session secret")).unwrap(),
        account: AccountId::parse("111122223333").unwrap(),
        role_name: "Builder".to_owned(),
        role_id: "AROADBQP57FF2AEXAMPLE".to_owned(),
        session_name: "ci".to_owned(),
        source_identity: None,
        policy: None,
        managed_policies: Vec::new(),
        tags: [].into(),
        transitive_tags: [].into(),
        issued_at: Timestamp::from_millis(1_800_000_000_000),
        expires_at: Timestamp::from_millis(1_800_003_600_000),
        chained: false,
        federated: None,
    }
}

fn full_claims() -> SessionClaims {
    SessionClaims {
        source_identity: Some("ada".to_owned()),
        policy: Some(r#"{"Version":"2012-10-17","Statement":[]}"#.to_owned()),
        tags: [("project", "apollo"), ("stage", "")].map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        chained: true,
        ..claims()
    }
}

fn transitive_claims() -> SessionClaims {
    SessionClaims { transitive_tags: ["project".to_owned()].into(), ..full_claims() }
}

fn federated_claims() -> SessionClaims {
    let [provider, subject, audience] = ["ci.example.com:8443", "repo:shop", "sts.amazonaws.com"].map(str::to_owned);
    let federated = FederatedClaims { provider, subject, audience, methods: vec!["pwd".to_owned(), String::new()] };
    SessionClaims { federated: Some(federated), chained: false, ..transitive_claims() }
}

/// Returns all claims as text, including the secret.
fn shown(claims: &SessionClaims) -> String {
    format!("{claims:?} {}", claims.secret.expose())
}

fn seal(key: &SessionTokenKey, epoch: u64, claims: &SessionClaims, nonce: &str) -> Vec<u8> {
    seal_session_token(key, epoch, &CLUSTER, claims, &Stream::new(nonce)).unwrap()
}

#[test]
fn stored_tokens_are_reproduced_and_open() {
    let v = Vectors::read(TOKENS);
    let key = key("frozen session token key");
    let minimal = seal(&key, 1, &claims(), "frozen session token nonce");
    let full = seal(&key, u64::from(u32::MAX) + 1, &full_claims(), "frozen session token nonce, full");
    let transitive = seal(&key, 2, &transitive_claims(), "frozen session token nonce, transitive");
    assert_eq!([v.text("minimal_token"), v.text("full_token")], [encode(minimal).as_str(), encode(full).as_str()]);
    assert_eq!(v.text("transitive_token"), encode(transitive));
    let federated = seal(&key, 3, &federated_claims(), "frozen session token nonce, federated");
    assert_eq!(v.text("federated_token"), encode(federated));
    for (name, epoch, expected) in [
        ("minimal_token", 1, claims()),
        ("full_token", 0x1_0000_0000, full_claims()),
        ("transitive_token", 2, transitive_claims()),
        ("federated_token", 3, federated_claims()),
    ] {
        let token = v.hex(name);
        assert_eq!(session_token_epoch(&token), Ok(epoch));
        let opened = open_session_token(&key, &cluster(v.text("cluster_id")), &token).unwrap();
        assert_eq!(shown(&opened), shown(&expected));
        assert_eq!(opened.secret.expose(), v.text("secret"));
    }
}

#[test]
fn a_stored_token_of_a_user_is_reproduced_and_is_no_token_of_a_role() {
    let v = Vectors::read(TOKENS);
    let key = key("frozen session token key");
    let of_role = claims();
    let of_user = UserSessionClaims {
        access_key_id: of_role.access_key_id.clone(),
        secret: of_role.secret.clone(),
        source_access_key_id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
        source_tag: [7; 32],
        issued_at: of_role.issued_at,
        expires_at: of_role.expires_at,
    };
    let nonce = Stream::new("frozen session token nonce, user");
    let token = seal_user_session_token(&key, 4, &CLUSTER, &of_user, 0, &nonce).unwrap();
    assert_eq!(v.text("user_token"), encode(&token));

    let opened = open_user_session_token(&key, &CLUSTER, &token).unwrap();
    assert_eq!((format!("{opened:?}"), opened.secret.expose()), (format!("{of_user:?}"), v.text("secret")));
    assert_eq!(open_session_token(&key, &CLUSTER, &token).err(), Some(CryptoError::Refused));
    let refused = open_user_session_token(&key, &CLUSTER, &v.hex("minimal_token"));
    assert_eq!(refused.err(), Some(CryptoError::Refused));
}

#[test]
fn transitive_tags_differ_from_others() {
    let key = key("one");
    for keys in [&["project"][..], &["stage"], &["project", "stage"]] {
        let transitive_tags = keys.iter().map(|&key| key.to_owned()).collect();
        let claims = SessionClaims { transitive_tags, ..full_claims() };
        let opened = open_session_token(&key, &CLUSTER, &seal(&key, 1, &claims, "nonce")).unwrap();
        assert_eq!(shown(&opened), shown(&claims));
    }
}

#[test]
fn managed_policies_fit_between_the_other_claims() {
    let (key, managed_policies) = (key("one"), vec!["ANPA1".to_owned(), "ANPA2".to_owned()]);
    for others in [claims(), full_claims(), federated_claims()] {
        let claims = SessionClaims { managed_policies: managed_policies.clone(), ..others };
        let opened = open_session_token(&key, &CLUSTER, &seal(&key, 1, &claims, "nonce")).unwrap();
        assert_eq!((shown(&opened), &opened.managed_policies), (shown(&claims), &managed_policies));
    }
}

#[test]
fn a_token_opens_only_unaltered_with_its_key_and_cluster() {
    let (right, other) = (key("one"), key("other"));
    let token = seal(&right, 7, &full_claims(), "nonce");
    let refused = |key: &SessionTokenKey, cluster: &ClusterId, token: &[u8]| {
        assert_eq!(open_session_token(key, cluster, token).err(), Some(CryptoError::Refused));
    };
    open_session_token(&right, &CLUSTER, &token).unwrap();
    refused(&other, &CLUSTER, &token);
    refused(&right, &cluster("cluster-2"), &token);
    for at in 0..token.len() {
        for bit in 0..8 {
            let mut changed = token.clone();
            changed[at] ^= 1 << bit;
            refused(&right, &CLUSTER, &changed);
        }
        refused(&right, &CLUSTER, &token[..at]);
    }
    for extra in [&b"\0"[..], b"MST", &token] {
        refused(&right, &CLUSTER, &[&token, extra].concat());
        refused(&right, &CLUSTER, &[extra, &token].concat());
    }
}

#[test]
fn two_tokens_of_a_session_differ_and_reveal_no_secret() {
    let key = key("one");
    let claims = full_claims();
    let (first, second) = (seal(&key, 7, &claims, "a"), seal(&key, 7, &claims, "b"));
    assert_ne!(first, second);
    let holds = |token: &[u8], text: &str| token.windows(text.len()).any(|part| part == text.as_bytes());
    for text in [claims.secret.expose(), "ASIA", "ada", "apollo"] {
        assert!(!holds(&first, text), "{text}");
    }
    assert!(!format!("{claims:?} {key:?}").contains(claims.secret.expose()));
}

#[test]
fn overlong_claims_and_a_failed_random_source_are_errors() {
    let key = key("one");
    let long = SessionClaims { policy: Some("x".repeat(SESSION_TOKEN_BYTES_MAX)), ..claims() };
    let sealed = seal_session_token(&key, 1, &CLUSTER, &long, &Stream::new("nonce"));
    assert_matches!(sealed, Err(CryptoError::Length { .. }));
    assert_matches!(seal_session_token(&key, 1, &CLUSTER, &claims(), &Dry), Err(CryptoError::Entropy(_)));
    assert_eq!(session_token_epoch(&vec![0; SESSION_TOKEN_BYTES_MAX + 1]), Err(CryptoError::Refused));
}
