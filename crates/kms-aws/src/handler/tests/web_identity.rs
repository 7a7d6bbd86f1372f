//! `AssumeRoleWithWebIdentity`: a token instead of a signature.

use super::roles::{ROLE, Stage, credentials, element};
use super::*;
use crate::sigv4::tests::NOW;
use kms_core::control::identity::RoleChange;
use kms_enclave_sim::IdentityProvider;
use kms_service::{TokenIssuer, TokenIssuers};

const POD: &str = "system:serviceaccount:shop:orders";
const AUDIENCE: &str = "sts.amazonaws.com";

/// Creates a Region with a role that trusts one service account of one cluster.
fn stage() -> (Stage, IdentityProvider) {
    let mut stage = Stage::new();
    let cluster = IdentityProvider::elliptic("https://kubernetes.default.svc/one");
    let issuer = TokenIssuer::new(&cluster.url, [AUDIENCE.to_owned()], &cluster.key_set()).unwrap();
    stage.trust(TokenIssuers::new(vec![issuer]).unwrap());
    stage.change(RoleChange::Trust(format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
            "Principal":{{"Federated":"arn:aws:iam::111122223333:oidc-provider/kubernetes.default.svc/one"}},
            "Condition":{{"StringEquals":{{"kubernetes.default.svc/one:sub":"{POD}"}}}}}}}}"#
    )));
    (stage, cluster)
}

fn form(token: &str, more: &str) -> Draft {
    Draft::form(&format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={ROLE}&RoleSessionName=pod&WebIdentityToken={token}{more}"
    ))
}

async fn ask(stage: &Stage, token: &str, more: &str) -> Answer {
    send(&stage.api, form(token, more).unsigned("/")).await
}

async fn is_refused(stage: &Stage, token: &str, (status, code, message): (u16, &str, &str)) {
    let answer = ask(stage, token, "").await;
    let found = (answer.status, element(&answer, "Code"), element(&answer, "Message"));
    assert_eq!(found, (status, code.to_owned(), message.to_owned()));
    assert!(!stage.records().concat().contains(token.split('.').nth(1).unwrap_or(token)), "the token is recorded");
}

#[tokio::test]
async fn responses_and_errors_are_in_json_if_the_caller_asks_for_it_first() {
    let (stage, cluster) = stage();
    let token = cluster.token(POD, AUDIENCE, NOW / 1_000);
    let accepting = async |accept: &str, more: &str| {
        let mut request = form(&token, more).unsigned("/");
        request.headers_mut().insert("accept", accept.parse().unwrap());
        send(&stage.api, request).await
    };
    for accept in ["application/json", "text/plain, Application/JSON; charset=utf-8, text/xml"] {
        let answer = accepting(accept, "&DurationSeconds=900&PolicyArns=").await.json();
        let result = &answer["AssumeRoleWithWebIdentityResponse"]["AssumeRoleWithWebIdentityResult"];
        assert_eq!(result["Credentials"]["Expiration"], NOW / 1_000 + 900, "{answer}");
        assert!(result["Credentials"]["SessionToken"].is_string() && result["SubjectFromWebIdentityToken"] == POD);
    }
    let message = "The parameter PolicyArns.member.1.Arn is not supported.";
    let refusal = accepting("application/json", "&PolicyArns.member.1.Arn=x").await.json();
    assert_eq!(refusal["Error"], json!({"Code": "ValidationError", "Message": message, "Type": "Sender"}));
    for accept in ["*/*", "text/xml, application/json"] {
        assert_eq!(element(&accepting(accept, "").await, "Audience"), AUDIENCE);
    }
}

#[tokio::test]
async fn a_token_becomes_a_session_of_the_role() {
    let (stage, cluster) = stage();
    let token = cluster.token(POD, AUDIENCE, NOW / 1_000);
    let answer = ask(&stage, &token, "&DurationSeconds=900").await;
    let session = credentials(&answer);
    let provider = "arn:aws:iam::111122223333:oidc-provider/kubernetes.default.svc/one";
    for (name, expected) in [
        ("Arn", "arn:aws:sts::111122223333:assumed-role/Builder/pod"),
        ("AssumedRoleId", "AROABUILDER:pod"),
        ("SubjectFromWebIdentityToken", POD),
        ("Provider", provider),
        ("Audience", AUDIENCE),
        ("Expiration", "2015-08-30T12:51:00Z"),
    ] {
        assert_eq!(element(&answer, name), expected);
    }
    assert_eq!(send(&stage.api, session.kms("ListKeys", b"{}").sign()).await.status, 200);
    let record = stage.records()[0].replace('\\', "");
    for part in [
        &format!(
            r#""userIdentity":{{"type":"WebIdentityUser","principalId":"{provider}:{AUDIENCE}:{POD}","userName":"{POD}","identityProvider":"{provider}"}}"#
        ),
        r#""eventName":"AssumeRoleWithWebIdentity""#,
        r#""recipientAccountId":"111122223333""#,
        &format!(r#""roleArn":"{ROLE}""#),
        &format!(r#""audience":"{AUDIENCE}""#),
    ] {
        assert!(record.contains(part), "{part}: {record}");
    }
    assert!(!record.contains(&token[..60]) && !record.contains(&session.secret), "{record}");
    let from_a_file = ask(&stage, &format!("{token}%0A"), "").await;
    assert_eq!(from_a_file.status, 200, "the line break at the end of a file is no part of the token");
    // An additional signature is ignored, because some SDKs always sign.
    assert_eq!(send(&stage.api, form(&token, "").sign()).await.status, 200);
    let unknown = Draft { access_key: "AKIDOTHER", ..form(&token, "") };
    assert_eq!(send(&stage.api, unknown.sign()).await.status, 200);
}

#[tokio::test]
async fn a_token_brings_tags_and_a_source_identity_if_the_role_trusts_them() {
    let (mut stage, cluster) = stage();
    let token = |tags: &str| {
        let claims = cluster.claims(POD, AUDIENCE, NOW / 1_000);
        let more =
            format!(r#"{{"https://aws.amazon.com/tags":{tags},"https://aws.amazon.com/source_identity":"ada","iss""#);
        cluster.sign(&cluster.header(), &claims.replacen("{\"iss\"", &more, 1))
    };
    let team = r#"{"principal_tags":{"Team":["shop"]},"transitive_tag_keys":["Team"]}"#;
    assert_eq!(element(&ask(&stage, &token(team), "").await, "Code"), "AccessDenied");
    stage.change(RoleChange::Trust(
        r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":["sts:AssumeRoleWithWebIdentity","sts:TagSession"],
            "Principal":{"Federated":"arn:aws:iam::111122223333:oidc-provider/kubernetes.default.svc/one"},
            "Condition":{"StringEquals":{"aws:RequestTag/Team":"shop"}}},
            {"Effect":"Allow","Action":"sts:SetSourceIdentity",
            "Principal":{"Federated":"arn:aws:iam::111122223333:oidc-provider/kubernetes.default.svc/one"},
            "Condition":{"StringEquals":{"sts:SourceIdentity":"ada"}}}]}"#
            .to_owned(),
    ));
    stage.policy(
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*",
            "Condition":{"StringEquals":{"aws:PrincipalTag/Team":"shop","aws:SourceIdentity":"ada"}}}}"#,
    );
    let answer = ask(&stage, &token(team), "").await;
    assert_eq!(element(&answer, "SourceIdentity"), "ada");
    assert_eq!(send(&stage.api, credentials(&answer).kms("ListKeys", b"{}").sign()).await.status, 200);
    let record = stage.records().concat().replace('\\', "");
    for part in [r#""Team":"shop""#, r#""transitiveTagKeys":["Team"]"#, r#""sourceIdentity":"ada""#] {
        assert!(record.contains(part), "{part}: {record}");
    }
    let other = ask(&stage, &token(&team.replace("shop", "bank")), "").await;
    assert_eq!(element(&other, "Code"), "AccessDenied");
    for (tags, code) in [
        (team.replace(r#"["Team"]"#, r#"["Other"]"#), "InvalidParameterValue"),
        (team.replace("Team", &"t".repeat(129)), "ValidationError"),
        (team.replace(r#"["shop"]"#, "[]"), "InvalidIdentityToken"),
    ] {
        assert_eq!(element(&ask(&stage, &token(&tags), "").await, "Code"), code, "{tags}");
    }
}

#[tokio::test]
async fn refusals_are_those_of_aws() {
    let (stage, cluster) = stage();
    let at = NOW / 1_000;
    let denied = (403, "AccessDenied", "Not authorized to perform sts:AssumeRoleWithWebIdentity");
    is_refused(&stage, &cluster.token("system:serviceaccount:shop:other", AUDIENCE, at), denied).await;
    let text = "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access Token)";
    is_refused(&stage, "eyJ.eyJ.sig", (400, "InvalidIdentityToken", text)).await;
    is_refused(&stage, &cluster.token(POD, "elsewhere", at), (400, "InvalidIdentityToken", "Incorrect token audience"))
        .await;
    let stranger = IdentityProvider::elliptic("https://other.example.com");
    let text = "No OpenIDConnect provider found in your account for https://other.example.com";
    is_refused(&stage, &stranger.token(POD, AUDIENCE, at), (400, "InvalidIdentityToken", text)).await;
    let text = "Token expired: current date/time 1440938160 must be before the expiration date/time 1440937760";
    is_refused(&stage, &cluster.token(POD, AUDIENCE, at - 1_000), (400, "ExpiredTokenException", text)).await;
    stage.trust(TokenIssuers::default());
    let text = "No OpenIDConnect provider found in your account for https://kubernetes.default.svc/one";
    is_refused(&stage, &cluster.token(POD, AUDIENCE, at), (400, "InvalidIdentityToken", text)).await;
}

#[tokio::test]
async fn a_missing_role_has_the_error_of_a_denial_and_parameters_are_checked() {
    let (mut stage, cluster) = stage();
    let token = cluster.token(POD, AUDIENCE, NOW / 1_000);
    let absent = Draft::form(str::from_utf8(&form(&token, "").body).unwrap().replace("Builder", "Nobody").as_str());
    let absent = send(&stage.api, absent.unsigned("/")).await;
    stage.change(RoleChange::Trust(super::roles::TRUST.to_owned()));
    let untrusted = ask(&stage, &token, "").await;
    assert_eq!((absent.status, &absent.body), (untrusted.status, &untrusted.body));
    assert_eq!(element(&untrusted, "Code"), "AccessDenied");
    for (body, message) in [
        (
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=pod&WebIdentityToken=abc".to_owned(),
            "2 validation errors detected: Value at &apos;webIdentityToken&apos; failed to satisfy constraint: Member must \
             have length greater than or equal to 4; Value null at &apos;roleArn&apos; failed to satisfy \
             constraint: Member must not be null",
        ),
        (
            str::from_utf8(&form(&token, "&ProviderId=www.amazon.com").body).unwrap().to_owned(),
            "The parameter ProviderId is not supported.",
        ),
    ] {
        let answer = send(&stage.api, Draft::form(&body).unsigned("/")).await;
        assert_eq!(
            (element(&answer, "Code").as_str(), element(&answer, "Message").as_str()),
            ("ValidationError", message)
        );
    }
}
