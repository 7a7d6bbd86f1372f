//! Every rule about tokens and keys, with tokens of a signer that shares no code with the verification.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use kms_enclave_sim::IdentityProvider;
use kms_types::Timestamp;
use kms_web_identity::{IssuerError, TOKEN_BYTES_MAX, TokenError, TokenIssuer, TokenIssuers, WebIdentity};
use proptest::prelude::*;
use std::sync::LazyLock;

const CLUSTER: &str = "https://kubernetes.default.svc/one";
const CI: &str = "https://ci.example.com";
const AUDIENCE: &str = "sts.amazonaws.com";
const POD: &str = "system:serviceaccount:shop:orders";
const NOW: u64 = 1_700_000_000;

struct Stage {
    cluster: IdentityProvider,
    ci: IdentityProvider,
    issuers: TokenIssuers,
}

static STAGE: LazyLock<Stage> = LazyLock::new(|| {
    let (cluster, ci) = (IdentityProvider::new(CLUSTER), IdentityProvider::elliptic(CI));
    let issuers = [&cluster, &ci].map(|provider| issuer(&provider.url, &provider.key_set()).unwrap());
    Stage { issuers: TokenIssuers::new(issuers.to_vec()).unwrap(), cluster, ci }
});

fn issuer(url: &str, key_set: &str) -> Result<TokenIssuer, IssuerError> {
    TokenIssuer::new(url, ["other".to_owned(), AUDIENCE.to_owned()], key_set)
}

fn verify(token: &str) -> Result<WebIdentity, TokenError> {
    verify_at(token, NOW)
}

fn verify_at(token: &str, seconds: u64) -> Result<WebIdentity, TokenError> {
    STAGE.issuers.verify(token, Timestamp::from_millis(seconds * 1_000))
}

/// Returns a token of the cluster with one part of its claims replaced.
fn altered(from: &str, to: &str) -> String {
    let claims = STAGE.cluster.claims(POD, AUDIENCE, NOW);
    assert!(claims.contains(from), "{claims}");
    STAGE.cluster.sign(&STAGE.cluster.header(), &claims.replace(from, to))
}

#[test]
fn a_good_token_names_provider_subject_and_audience() {
    for (provider, name) in [(&STAGE.cluster, "kubernetes.default.svc/one"), (&STAGE.ci, "ci.example.com")] {
        let identity = verify(&provider.token(POD, AUDIENCE, NOW)).unwrap();
        assert_eq!((identity.provider(), identity.subject(), identity.audience()), (name, POD, AUDIENCE));
        assert!(identity.methods().is_empty());
    }
    let with_methods = altered("\"sub\"", "\"amr\":[\"pwd\",\"otp\"],\"sub\"");
    assert_eq!(verify(&with_methods).unwrap().methods(), ["pwd", "otp"]);
    let single = altered(&format!("[\"{AUDIENCE}\"]"), &format!("\"{AUDIENCE}\""));
    assert_eq!(verify(&single).unwrap().audience(), AUDIENCE);
    let several = altered("[\"", "[\"elsewhere\",\"");
    assert_eq!(verify(&several).unwrap().audience(), AUDIENCE);
}

#[test]
fn es512_is_verified_as_the_others() {
    let (one, other) = (IdentityProvider::elliptic_521(CI), IdentityProvider::elliptic_521(CI));
    let issuers = TokenIssuers::new(vec![issuer(CI, &one.key_set()).unwrap()]).unwrap();
    let verify = |token: &str| issuers.verify(token, Timestamp::from_millis(NOW * 1_000));
    let (header, claims) = (one.header(), one.claims(POD, AUDIENCE, NOW));
    let good = one.sign(&header, &claims);
    assert_eq!(verify(&good).unwrap().subject(), POD);
    assert_eq!(verify(&other.sign(&header, &claims)), Err(TokenError::Signature));
    assert_eq!(verify(&good[..good.len() - 4]), Err(TokenError::Signature));
    assert_eq!(verify(&one.sign(&header.replace("ES512", "ES384"), &claims)), Err(TokenError::UnknownKey));
    assert_eq!(verify(&one.sign(&header.replace("one", "two"), &claims)), Err(TokenError::UnknownKey));
    assert_eq!(verify(&one.sign(&header.replace('{', r#"{"crit":["b64"],"#), &claims)), Err(TokenError::NotAToken));
    let of_ci = STAGE.ci.sign(&STAGE.ci.header().replace("ES256", "ES512"), &STAGE.ci.claims(POD, AUDIENCE, NOW));
    assert_eq!(STAGE.issuers.verify(&of_ci, Timestamp::from_millis(NOW * 1_000)), Err(TokenError::UnknownKey));
}

#[test]
fn tags_and_source_identity_of_the_session_are_in_nested_or_plain_claims() {
    let with = |claims: &str| verify(&altered("\"sub\"", &format!("{claims},\"sub\"")));
    let nested = r#""https://aws.amazon.com/tags":{"principal_tags":{"Team":["shop"],"Stage":"test"},
        "transitive_tag_keys":["Team"]},"https://aws.amazon.com/source_identity":"ada""#;
    let plain = r#""https://aws.amazon.com/tags/principal_tags/Team":"shop",
        "https://aws.amazon.com/tags/principal_tags/Stage":["test"],
        "https://aws.amazon.com/tags/transitive_tag_keys":["Team"],"https://aws.amazon.com/source_identity":"ada""#;
    for claims in [nested, plain] {
        let identity = with(claims).unwrap();
        let tags: Vec<(&str, &str)> =
            identity.tags().iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(tags, [("Stage", "test"), ("Team", "shop")]);
        assert_eq!(
            (identity.transitive_tag_keys(), identity.source_identity()),
            (&["Team".to_owned()][..], Some("ada"))
        );
    }
    let other = with(r#""https://aws.amazon.com/other":{"a":[1]},"https://aws.amazon.com/tags":{}"#).unwrap();
    assert!(other.tags().is_empty() && other.source_identity().is_none());
    for values in ["[]", r#"["a","b"]"#] {
        let refused = with(&format!(r#""https://aws.amazon.com/tags":{{"principal_tags":{{"Team":{values}}}}}"#));
        assert_eq!(refused, Err(TokenError::SessionTag("Team".to_owned())));
    }
    for claims in [
        r#""https://aws.amazon.com/tags":{"principal_tags":{"Team":7}}"#,
        r#""https://aws.amazon.com/tags":["Team"]"#,
        r#""https://aws.amazon.com/tags/principal_tags/Team":"a","https://aws.amazon.com/tags/principal_tags/Team":"b""#,
        r#""https://aws.amazon.com/source_identity":null"#,
    ] {
        assert_eq!(with(claims), Err(TokenError::NotAToken), "{claims}");
    }
}

#[test]
fn only_the_issuer_itself_signs_its_tokens() {
    let Stage { cluster, ci, .. } = &*STAGE;
    let stranger = IdentityProvider::new(CLUSTER);
    assert_eq!(verify(&stranger.token(POD, AUDIENCE, NOW)), Err(TokenError::Signature));
    // The other issuer signs in the name of the first, with its own algorithm and with the first one's.
    let claims = cluster.claims(POD, AUDIENCE, NOW);
    assert_eq!(verify(&ci.sign(&ci.header(), &claims)), Err(TokenError::UnknownKey));
    assert_eq!(verify(&ci.sign(&cluster.header(), &claims)), Err(TokenError::Signature));
    // A token whose claims were exchanged afterwards.
    let good = cluster.token(POD, AUDIENCE, NOW);
    let other = cluster.token("system:serviceaccount:kube-system:admin", AUDIENCE, NOW);
    let parts = |token: &str| token.split('.').map(str::to_owned).collect::<Vec<_>>();
    let (mut forged, other) = (parts(&good), parts(&other));
    forged[1].clone_from(&other[1]);
    assert_eq!(verify(&forged.join(".")), Err(TokenError::Signature));
}

#[test]
fn symmetric_and_missing_signatures_are_refused() {
    let cluster = &STAGE.cluster;
    let claims = cluster.claims(POD, AUDIENCE, NOW);
    let with = |algorithm: &str| verify(&cluster.sign(&cluster.header().replace("RS256", algorithm), &claims));
    assert_eq!(with("none"), Err(TokenError::NotAToken));
    for algorithm in ["HS256", "HS512", "PS256", "RS384", "ES256", "EdDSA"] {
        assert_eq!(with(algorithm), Err(TokenError::UnknownKey), "{algorithm}");
    }
    let unsigned = cluster.token(POD, AUDIENCE, NOW).rsplit_once('.').unwrap().0.to_owned();
    assert_eq!(verify(&format!("{unsigned}.")), Err(TokenError::Signature));
    assert_eq!(verify(&unsigned), Err(TokenError::NotAToken));
    let critical = cluster.header().replace('{', r#"{"crit":["b64"],"b64":false,"#);
    assert_eq!(verify(&cluster.sign(&critical, &claims)), Err(TokenError::NotAToken));
}

#[test]
fn tokens_are_good_from_their_beginning_to_their_end_give_or_take_five_minutes() {
    let token = STAGE.cluster.token(POD, AUDIENCE, NOW);
    for (seconds, expected) in [(NOW - 300, true), (NOW + 600 + 299, true), (NOW - 301, false), (NOW + 900, false)] {
        assert_eq!(verify_at(&token, seconds).is_ok(), expected, "{seconds}");
    }
    assert_eq!(verify_at(&token, NOW - 301), Err(TokenError::NotYetValid));
    let text =
        format!("Token expired: current date/time {} must be before the expiration date/time {}", NOW + 900, NOW + 600);
    assert_eq!(verify_at(&token, NOW + 900).unwrap_err().to_string(), text);
    let later = altered(&format!("\"nbf\":{NOW}"), &format!("\"nbf\":{}.5", NOW + 301));
    assert_eq!(verify(&later), Err(TokenError::NotYetValid));
    verify(&altered(&format!(",\"nbf\":{NOW}"), "")).unwrap();
}

#[test]
fn what_a_token_must_say() {
    for (claim, part) in [
        ("iss", format!("\"iss\":\"{CLUSTER}\",")),
        ("sub", format!("\"sub\":\"{POD}\",")),
        ("aud", format!("\"aud\":[\"{AUDIENCE}\"],")),
        ("exp", format!("\"exp\":{},", NOW + 600)),
        ("iat", format!("\"iat\":{NOW},")),
    ] {
        assert_eq!(verify(&altered(&part, "")), Err(TokenError::MissingClaim(claim)));
    }
    assert_eq!(verify(&altered(AUDIENCE, "sts.example.com")), Err(TokenError::Audience));
    assert_eq!(verify(&altered(CLUSTER, "https://other")), Err(TokenError::UnknownIssuer("https://other".into())));
    assert_eq!(verify(&altered(POD, &"s".repeat(256))), Err(TokenError::LongSubject(256)));
    for (from, to) in
        [("\"sub\":\"", "\"sub\":7,\"x\":\""), ("\"exp\":", "\"exp\":\"soon\",\"x\":"), ("{", "{\"sub\":\"twice\",")]
    {
        assert_eq!(verify(&altered(from, to)), Err(TokenError::NotAToken), "{to}");
    }
    let long = altered("\"sub\"", &format!("\"x\":\"{}\",\"sub\"", "y".repeat(TOKEN_BYTES_MAX)));
    assert_eq!(verify(&long), Err(TokenError::NotAToken));
}

#[test]
fn keys_that_cannot_verify_are_not_used() {
    let good = STAGE.ci.key_set();
    issuer(CI, &good).unwrap();
    issuer(CI, &good.replace("\"keys\":[", r#""keys":[{"kty":"oct","k":"c2VjcmV0"},{"kty":"new","x":1},"#)).unwrap();
    for (from, to) in
        [("\"sig\"", "\"enc\""), ("P-256", "P-521"), ("ES256", "ES384"), ("\"use\"", "\"key_ops\":[\"sign\"],\"x\"")]
    {
        assert_eq!(issuer(CI, &good.replace(from, to)).unwrap_err(), IssuerError::NoKey, "{to}");
    }
    let short = r#"{"keys":[{"kty":"RSA","n":"AAEC","e":"AQAB"}]}"#;
    assert_eq!(issuer(CI, short).unwrap_err(), IssuerError::NoKey);
    assert_eq!(issuer(CI, "{\"keys\":\n secret}").unwrap_err(), IssuerError::KeySet("line 2, column 2".into()));
}

/// Verifies a token with a set of these keys.
fn verify_with(url: &str, keys: &[serde_json::Value], token: &str) -> Result<WebIdentity, TokenError> {
    let issuer = issuer(url, &serde_json::json!({ "keys": keys }).to_string()).unwrap();
    TokenIssuers::new(vec![issuer]).unwrap().verify(token, Timestamp::from_millis(NOW * 1_000))
}

/// Returns the provider's key with this ID.
fn key_of(provider: &IdentityProvider, id: &str) -> serde_json::Value {
    let mut key = serde_json::from_str::<serde_json::Value>(&provider.key_set()).unwrap()["keys"][0].take();
    key["kid"] = id.into();
    key
}

#[test]
fn a_token_without_a_key_id_is_tried_with_a_bounded_number_of_keys() {
    let (ci, other) = (&STAGE.ci, IdentityProvider::elliptic(CI));
    let token = ci.sign(&ci.header().replace(r#""kid":"one","#, ""), &ci.claims(POD, AUDIENCE, NOW));
    verify(&token).unwrap();
    verify_with(CI, &[key_of(&other, "a"), key_of(ci, "b")], &token).unwrap();
    verify_with(CI, &[key_of(&other, ""), key_of(ci, "")], &token).unwrap();
    let after_many = |id| [vec![key_of(&other, "a"); 8], vec![key_of(ci, id)]].concat();
    verify_with(CI, &after_many(""), &token).unwrap();
    assert_eq!(verify_with(CI, &after_many("b"), &token), Err(TokenError::Signature));
}

#[test]
fn a_key_may_be_listed_twice_and_two_keys_may_share_an_id() {
    let (ci, other) = (&STAGE.ci, IdentityProvider::elliptic(CI));
    let token = ci.token(POD, AUDIENCE, NOW);
    verify_with(CI, &[key_of(ci, "one"), key_of(ci, "one")], &token).unwrap();
    verify_with(CI, &[key_of(&other, "one"), 7.into(), key_of(ci, "one")], &token).unwrap();
    assert_eq!(verify_with(CI, &[key_of(ci, "two")], &token), Err(TokenError::UnknownKey));
    assert_eq!(STAGE.issuers.key_of(&token).map(|key| (key.issuer, key.key_id)), Some((CI.into(), "one".into())));
    assert_eq!(STAGE.issuers.key_of(&altered(CLUSTER, "https://other")), None);
}

#[test]
fn numbers_of_keys_may_have_a_leading_zero() {
    for (provider, member) in [(&STAGE.cluster, "n"), (&STAGE.cluster, "e"), (&STAGE.ci, "x"), (&STAGE.ci, "y")] {
        let mut key = key_of(provider, "one");
        let number = BASE64.decode(key[member].as_str().unwrap()).unwrap();
        key[member] = BASE64.encode([vec![0], number].concat()).into();
        verify_with(&provider.url, &[key], &provider.token(POD, AUDIENCE, NOW)).unwrap();
    }
}

#[test]
fn the_authorised_party_takes_the_place_of_the_audience() {
    let with =
        |aud: &str, azp: &str| verify(&altered(&format!("[\"{AUDIENCE}\"]"), &format!(r#""{aud}","azp":"{azp}""#)));
    let identity = with("account", AUDIENCE).unwrap();
    let claim = |name| identity.claims().find(|(found, _)| *found == name).unwrap().1.concat();
    assert_eq!((identity.audience(), claim("aud").as_str(), claim("oaud").as_str()), (AUDIENCE, AUDIENCE, "account"));
    assert_eq!(with(AUDIENCE, "other").unwrap().audience(), "other");
    assert_eq!(with(AUDIENCE, "a stranger"), Err(TokenError::Audience));
}

#[test]
fn conditions_get_every_claim_as_text() {
    let more =
        r#""SUB":"x","oaud":"x","id":47,"ok":true,"none":null,"groups":["a","b"],"k8s":{"pod":{"name":"p"}},"sub""#;
    let identity = verify(&altered("\"sub\"", more)).unwrap();
    let own = identity.claims().filter(|(name, _)| !["iss", "exp", "iat", "nbf"].contains(name));
    let own: Vec<String> = own.map(|(name, values)| format!("{name}={}", values.join(","))).collect();
    let expected = format!("amr= aud={AUDIENCE} groups=a,b id=47 k8s/pod/name=p oaud={AUDIENCE} ok=true sub={POD}");
    assert_eq!(own.join(" "), expected);
}

#[test]
fn issuers_are_told_apart_and_have_an_audience() {
    let one = issuer(CI, &STAGE.ci.key_set()).unwrap();
    assert_eq!(TokenIssuers::new(vec![one.clone(), one]).unwrap_err(), IssuerError::DuplicateIssuer(CI.into()));
    for audiences in [Vec::new(), vec![String::new()]] {
        assert_eq!(TokenIssuer::new(CI, audiences, &STAGE.ci.key_set()).unwrap_err(), IssuerError::Audience);
    }
}

proptest! {
    #[test]
    fn no_text_is_accepted_or_ends_in_a_panic(text in "[ -~]{0,40}(\\.[A-Za-z0-9_-]{0,60}){0,3}") {
        prop_assert!(verify(&text).is_err());
    }

    #[test]
    fn no_altered_token_is_accepted(place in any::<prop::sample::Index>(), byte in "[A-Za-z0-9_.-]") {
        let good = STAGE.ci.token(POD, AUDIENCE, NOW);
        let place = place.index(good.len());
        let altered = format!("{}{byte}{}", &good[..place], &good[place + 1..]);
        // The last character of a part has bits that mean nothing; the library refuses those too.
        prop_assert!(altered == good || verify(&altered).is_err(), "{altered}");
    }
}
