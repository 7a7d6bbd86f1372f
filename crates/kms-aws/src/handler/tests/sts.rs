//! STS on the endpoint of KMS: authorisation, responses and audit records.

use super::roles::{ROLE, Stage, assume_role, credentials, element};
use super::*;
use kms_core::control::identity::RoleChange;

const WHO: &str = "Action=GetCallerIdentity&Version=2011-06-15";

fn trust(statement: &str) -> RoleChange {
    RoleChange::Trust(format!(r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow",{statement}}}}}"#))
}

/// Returns status, code and message of an error.
fn failure(answer: &Answer) -> (u16, String, String) {
    assert_eq!(answer.headers["content-type"], "text/xml");
    assert_eq!(element(answer, "Type"), if answer.status < 500 { "Sender" } else { "Receiver" });
    assert_eq!(answer.outcome.code, Some(element(answer, "Code").as_str()));
    (answer.status, element(answer, "Code"), element(answer, "Message"))
}

async fn is_refused(stage: &Stage, draft: Draft, (status, code, message): (u16, &str, &str)) {
    let answer = send(&stage.api, draft.sign()).await;
    assert_eq!(failure(&answer), (status, code.to_owned(), message.to_owned()));
}

fn by(access_key: &'static str, body: &str) -> Draft {
    Draft { access_key, ..Draft::form(body) }
}

/// Returns the message of a denial, which is the same for a missing role.
fn denied(user: &str) -> String {
    format!("User: {user} is not authorized to perform: sts:AssumeRole on resource: {ROLE}")
}

#[tokio::test]
async fn every_caller_can_get_its_identity() {
    let stage = Stage::new();
    let answer = send(&stage.api, Draft::form(WHO).sign()).await;
    let expected = "<GetCallerIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
                    <GetCallerIdentityResult><Arn>arn:aws:iam::111122223333:user/alice</Arn>\
                    <UserId>arn:aws:iam::111122223333:user/alice</UserId><Account>111122223333</Account>\
                    </GetCallerIdentityResult><ResponseMetadata><RequestId>07070707-0707-4707-8707-070707070707\
                    </RequestId></ResponseMetadata></GetCallerIdentityResponse>";
    assert_eq!((answer.status, str::from_utf8(&answer.body).unwrap()), (200, expected));
    assert_eq!(answer.headers["content-type"], "text/xml");
    assert_eq!(answer.outcome.operation.map(ApiOperation::name), Some("GetCallerIdentity"));
    // Needs no permission: this caller has no policy.
    for (access_key, id) in [("AKIDPLAIN", "arn:aws:iam::111122223333:user/plain"), ("AKIDROOT", "111122223333")] {
        let answer = send(&stage.api, by(access_key, WHO).sign()).await;
        assert_eq!(element(&answer, "UserId"), id);
    }
    let answer = send(&stage.api, stage.session("").await.sts(WHO).sign()).await;
    assert_eq!(element(&answer, "Arn"), "arn:aws:sts::111122223333:assumed-role/Builder/ci");
    assert_eq!(element(&answer, "UserId"), "AROABUILDER:ci");
}

#[tokio::test]
async fn a_presigned_get_is_answered_too() {
    let presigned = Draft {
        method: "GET",
        parameters: "Action=GetCallerIdentity&Version=2011-06-15&",
        signed: vec!["host"],
        ..Draft::form("")
    };
    let stage = Stage::new();
    let answer = send(&stage.api, presigned.clone().presign(Some("60"))).await;
    assert_eq!(element(&answer, "Account"), "111122223333");
    let mut altered = presigned.presign(Some("60"));
    let uri = altered.uri().to_string().replace("GetCallerIdentity", "AssumeRole");
    *altered.uri_mut() = uri.parse().unwrap();
    assert_eq!(failure(&send(&stage.api, altered).await).1, "SignatureDoesNotMatch");
}

/// aws-iam-authenticator and Vault send such requests.
#[tokio::test]
async fn presigned_requests_are_valid_for_15_minutes_regardless_of_their_expiry() {
    let stage = Stage::new();
    let presigned = Draft {
        method: "GET",
        parameters: "Action=GetCallerIdentity&Version=2011-06-15&",
        signed: vec!["host"],
        ..Draft::form("")
    };
    for (seconds, status) in [(0, 200), (899, 200), (901, 403)] {
        stage.later(seconds, true);
        for expires in [Some("60"), Some("0"), Some("86400"), None] {
            let answer = send(&stage.api, presigned.clone().presign(expires)).await;
            assert_eq!(answer.status, status, "{expires:?} after {seconds} s: {answer:?}");
        }
        assert_eq!(send(&stage.api, Draft::form(WHO).sign()).await.status, status, "after {seconds} s");
    }
}

/// Some clients send the form without its content type. The scope of the signature then determines the service.
#[tokio::test]
async fn requests_signed_for_sts_are_answered_in_xml() {
    let stage = Stage::new();
    let mut bare = Draft::form(WHO);
    bare.headers.retain(|(name, _)| name != "content-type");
    bare.signed.retain(|name| *name != "content-type");
    assert_eq!(failure(&send(&stage.api, bare.clone().sign()).await).1, "MissingAction");
    bare.signed = vec!["host"];
    assert_eq!(failure(&send(&stage.api, bare.presign(None)).await).1, "MissingAction");
}

#[tokio::test]
async fn a_request_for_one_service_that_is_signed_for_the_other_is_refused() {
    let stage = Stage::new();
    let kms_form = Draft { service: "kms", ..Draft::form(WHO) };
    let text = "Credential should be scoped to correct service: 'sts'. ";
    let answer = send(&stage.api, kms_form.sign()).await;
    assert_eq!(failure(&answer), (403, "SignatureDoesNotMatch".into(), text.replace('\'', "&apos;")));
    let answer = send(&stage.api, Draft { service: "sts", ..Draft::new("TrentService.ListKeys", b"{}") }.sign()).await;
    let text = "Credential should be scoped to correct service: 'kms'. ";
    assert_eq!(answer.json(), json!({"__type": "InvalidSignatureException", "message": text}));
}

#[tokio::test]
async fn invalid_requests_have_the_errors_of_sts() {
    let stage = Stage::new();
    let unsigned = async |body: &str| failure(&send(&stage.api, Draft::form(body).unsigned("/")).await);
    let text = "Request is missing Authentication Token";
    assert_eq!(unsigned(WHO).await, (403, "MissingAuthenticationToken".into(), text.into()));
    let text = "Could not find operation AssumeRoleWithSAML for version 2011-06-15";
    let answer = unsigned("Action=AssumeRoleWithSAML&Version=2011-06-15").await;
    assert_eq!(answer, (400, "InvalidAction".into(), text.into()), "it would need no signature");
    let text = "The security token included in the request is invalid.";
    is_refused(&stage, by("AKIDOTHER", WHO), (403, "InvalidClientTokenId", text)).await;
    let wrong = send(&stage.api, Draft { secret: "another", ..Draft::form(WHO) }.sign()).await;
    assert_eq!(failure(&wrong).1, "SignatureDoesNotMatch");
    let session = stage.session("").await;
    stage.later(3_600, true);
    let mut late = session.sts(WHO);
    late.set("x-amz-date", "20150830T133600Z");
    late.stamp = "20150830T133600Z";
    let text = "The security token included in the request is expired";
    is_refused(&stage, late, (403, "ExpiredToken", text)).await;
    stage.later(0, true);
    for (body, code, message) in [
        ("Version=2011-06-15", "MissingAction", "The request must contain the parameter Action."),
        (
            "Action=GetCallerIdentity",
            "InvalidAction",
            "Could not find operation GetCallerIdentity for version NO_VERSION_SPECIFIED",
        ),
        (
            "Action=GetFederationToken&Version=2011-06-15",
            "InvalidAction",
            "Could not find operation GetFederationToken for version 2011-06-15",
        ),
        (
            "Action=GetCallerIdentity&Action=AssumeRole&Version=2011-06-15",
            "MalformedQueryString",
            "The request must contain the parameter Action no more than once.",
        ),
    ] {
        is_refused(&stage, Draft::form(body), (400, code, message)).await;
    }
    let many = format!("{WHO}{}", "&a=b".repeat(300));
    let message = "The request has too many parameters: it has 257 or more, and the limit is 256.";
    is_refused(&stage, Draft::form(&many), (400, "MalformedQueryString", message)).await;
    let mut elsewhere = Draft::form(WHO).sign();
    *elsewhere.uri_mut() = "/sts".parse().unwrap();
    assert_eq!(failure(&send(&stage.api, elsewhere).await).1, "InvalidAction");
}

#[tokio::test]
async fn a_session_is_described_in_the_answer() {
    let stage = Stage::new();
    let answer = stage.assume("&DurationSeconds=900&SourceIdentity=ada").await;
    assert_eq!(element(&answer, "Expiration"), "2015-08-30T12:51:00Z");
    assert_eq!(element(&answer, "AssumedRoleId"), "AROABUILDER:ci");
    assert_eq!(element(&answer, "Arn"), "arn:aws:sts::111122223333:assumed-role/Builder/ci");
    assert_eq!(element(&answer, "SourceIdentity"), "ada");
    assert!(!answer.body.windows(16).any(|part| part == b"PackedPolicySize"));
    let answer = stage.assume("&Tags.member.1.Key=stage&Tags.member.1.Value=beta").await;
    assert_eq!(element(&answer, "PackedPolicySize"), "1");
}

#[tokio::test]
async fn the_error_names_all_invalid_parameters() {
    let stage = Stage::new();
    let refused = |body: String, message: &'static str| {
        let stage = &stage;
        async move { is_refused(stage, Draft::form(&body), (400, "ValidationError", message)).await }
    };
    let start = "Action=AssumeRole&Version=2011-06-15";
    refused(
        format!("{start}&RoleArn=short&DurationSeconds=60&ExternalId=a%20b"),
        "4 validation errors detected: Value &apos;short&apos; at &apos;roleArn&apos; failed to satisfy constraint: \
         Member must have length greater than or equal to 20; Value null at &apos;roleSessionName&apos; failed to \
         satisfy constraint: Member must not be null; Value &apos;60&apos; at &apos;durationSeconds&apos; failed to \
         satisfy constraint: Member must have value greater than or equal to 900; Value &apos;a b&apos; at \
         &apos;externalId&apos; failed to satisfy constraint: Member must satisfy regular expression pattern: \
         [\\w+=,.@:\\/-]*",
    )
    .await;
    refused(
        assume_role("&DurationSeconds=43201"),
        "1 validation error detected: Value &apos;43201&apos; at &apos;durationSeconds&apos; failed to satisfy \
         constraint: Member must have value less than or equal to 43200",
    )
    .await;
    refused(
        assume_role("&DurationSeconds=7201"),
        "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
    )
    .await;
    refused(
        format!("{start}&RoleArn=arn:aws:iam::111122223333:user/alice&RoleSessionName=ci"),
        "arn:aws:iam::111122223333:user/alice is invalid",
    )
    .await;
    refused(assume_role("&SerialNumber=x"), "The parameter SerialNumber is not supported.").await;
    for (tags, message) in [
        (
            "&Tags.member.1.Key=a&Tags.member.1.Value=b&Tags.member.2.Key=A&Tags.member.2.Value=c",
            "Duplicate tag keys found. Please note that Tag keys are case insensitive.",
        ),
        (
            "&Tags.member.1.Key=a&Tags.member.1.Value=b&TransitiveTagKeys.member.1=b",
            "The specified transitive tag key must be included in the requested tags.",
        ),
    ] {
        is_refused(&stage, Draft::form(&assume_role(tags)), (400, "InvalidParameterValue", message)).await;
    }
    let answer = stage.assume("&Policy=%7B%7D").await;
    assert_eq!(failure(&answer).1, "MalformedPolicyDocument");
    let tags: String =
        (1..=50).map(|n| format!("&Tags.member.{n}.Key=k{n}&Tags.member.{n}.Value={}", "v".repeat(200))).collect();
    let answer = stage.assume(&tags).await;
    let (status, code, text) = failure(&answer);
    assert_eq!((status, code.as_str()), (400, "PackedPolicyTooLarge"));
    assert!(text.starts_with("Packed size of session tags and session policy consumes 2"), "{text}");
}

#[tokio::test]
async fn trust_and_identity_policies_decide_and_a_missing_role_looks_like_a_denial() {
    let mut stage = Stage::new();
    let alice = "arn:aws:iam::111122223333:user/alice";
    let absent = assume_role("").replace("Builder", "Nobody");
    let text = denied(alice).replace("Builder", "Nobody");
    is_refused(&stage, Draft::form(&absent), (403, "AccessDenied", &text)).await;
    // The account is trusted, so the caller's identity policies decide.
    let plain = "arn:aws:iam::111122223333:user/plain";
    is_refused(&stage, by("AKIDPLAIN", &assume_role("")), (403, "AccessDenied", &denied(plain))).await;
    stage.change(trust(r#""Principal":{"AWS":"arn:aws:iam::111122223333:user/plain"},"Action":"sts:AssumeRole""#));
    credentials(&send(&stage.api, by("AKIDPLAIN", &assume_role("")).sign()).await);
    is_refused(&stage, Draft::form(&assume_role("")), (403, "AccessDenied", &denied(alice))).await;
    let text = "Roles may not be assumed by root accounts.";
    is_refused(&stage, by("AKIDROOT", &assume_role("")), (403, "AccessDenied", text)).await;
}

#[tokio::test]
async fn a_caller_of_another_account_needs_trust_policy_and_identity_policy() {
    let mut stage = Stage::new();
    let eve = "arn:aws:iam::444455556666:user/eve";
    is_refused(&stage, by("AKIDEVE", &assume_role("")), (403, "AccessDenied", &denied(eve))).await;
    let condition = r#""Condition":{"StringEquals":{"sts:ExternalId":"apollo 11"}}"#.replace(' ', "-");
    stage.change(trust(&format!(
        r#""Principal":{{"AWS":"arn:aws:iam::444455556666:root"}},"Action":"sts:AssumeRole",{condition}"#
    )));
    is_refused(&stage, by("AKIDEVE", &assume_role("")), (403, "AccessDenied", &denied(eve))).await;
    let wrong = assume_role("&ExternalId=apollo-12");
    is_refused(&stage, by("AKIDEVE", &wrong), (403, "AccessDenied", &denied(eve))).await;
    credentials(&send(&stage.api, by("AKIDEVE", &assume_role("&ExternalId=apollo-11")).sign()).await);
}

#[tokio::test]
async fn tags_and_source_identity_need_permissions_of_their_own() {
    let mut stage = Stage::new();
    stage.change(trust(
        r#""Principal":{"AWS":"arn:aws:iam::111122223333:user/alice"},"Action":"sts:AssumeRole",
        "Condition":{"StringLike":{"sts:RoleSessionName":"c*"}}"#,
    ));
    credentials(&stage.assume("").await);
    for (more, action) in [
        ("&Tags.member.1.Key=a&Tags.member.1.Value=b", "sts:TagSession"),
        ("&SourceIdentity=ada", "sts:SetSourceIdentity"),
    ] {
        let text = denied("arn:aws:iam::111122223333:user/alice").replace("sts:AssumeRole", action);
        is_refused(&stage, Draft::form(&assume_role(more)), (403, "AccessDenied", &text)).await;
    }
}

#[tokio::test]
async fn a_session_starts_sessions_of_an_hour_at_most_and_keeps_its_source_identity() {
    let stage = Stage::new();
    let session = stage.session("&SourceIdentity=ada").await;
    let chained = |more: &str| session.sts(&assume_role(more));
    let answer = send(&stage.api, chained("").sign()).await;
    assert_eq!(element(&answer, "SourceIdentity"), "ada");
    let text = "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining";
    is_refused(&stage, chained("&DurationSeconds=3601"), (400, "ValidationError", text)).await;
    let answer = send(&stage.api, chained("&SourceIdentity=eve").sign()).await;
    assert_eq!(failure(&answer).1, "AccessDenied");
}

#[tokio::test]
async fn sessions_inherit_transitive_tags_and_cannot_replace_them() {
    let mut stage = Stage::new();
    stage.policy(
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:*","Resource":"*"},
            {"Effect":"Allow","Action":"kms:ListKeys","Resource":"*",
             "Condition":{"StringEquals":{"aws:PrincipalTag/team":"shop"},"Null":{"aws:PrincipalTag/stage":"true"}}}]}"#,
    );
    let tags = "&Tags.member.1.Key=Team&Tags.member.1.Value=shop&Tags.member.2.Key=stage&Tags.member.2.Value=beta";
    let mut session = stage.session(&format!("{tags}&TransitiveTagKeys.member.1=TEAM")).await;
    assert_eq!(send(&stage.api, session.kms("ListKeys", b"{}").sign()).await.status, 400, "it has the other tag, too");
    for _ in 0..2 {
        session = credentials(&send(&stage.api, session.sts(&assume_role("")).sign()).await);
        assert_eq!(send(&stage.api, session.kms("ListKeys", b"{}").sign()).await.status, 200);
        let text = "One of the specified transitive tag keys can&apos;t be set because it conflicts with a transitive tag \
                    key from the calling session.";
        let again = session.sts(&assume_role("&Tags.member.1.Key=team&Tags.member.1.Value=x"));
        is_refused(&stage, again, (400, "InvalidParameterValue", text)).await;
    }
    // A trust policy can forbid transitive tags, and decides about inherited ones.
    let account =
        r#""Principal":{"AWS":"arn:aws:iam::111122223333:root"},"Action":["sts:AssumeRole","sts:TagSession"]"#;
    stage.change(trust(&format!(r#"{account},"Condition":{{"Null":{{"sts:TransitiveTagKeys":"true"}}}}"#)));
    credentials(&stage.assume(tags).await);
    assert_eq!(failure(&stage.assume(&format!("{tags}&TransitiveTagKeys.member.1=stage")).await).1, "AccessDenied");
    assert_eq!(failure(&send(&stage.api, session.sts(&assume_role("")).sign()).await).1, "AccessDenied");
}

#[tokio::test]
async fn every_request_to_sts_is_recorded_without_secret_and_token_and_none_is_answered_without() {
    let stage = Stage::new();
    let session = stage.session("&ExternalId=apollo&Tags.member.1.Key=stage&Tags.member.1.Value=beta").await;
    let of = |lines: &[String], parts: &[&str]| {
        let line = lines.last().unwrap().replace('\\', "");
        parts.iter().for_each(|part| assert!(line.contains(part), "{part}: {line}"));
    };
    let name = format!(r#""accessKeyId":"{}""#, session.access_key);
    of(
        &stage.records(),
        &[
            r#""eventSource":"sts.amazonaws.com""#,
            r#""eventName":"AssumeRole""#,
            r#""readOnly":true"#,
            r#""externalId":"apollo""#,
            r#""stage":"beta""#,
            r#""assumedRoleId":"AROABUILDER:ci""#,
            r#""rule":"KeyPolicyAndIdentityPolicy""#,
            &name,
        ],
    );
    send(&stage.api, session.sts(WHO).sign()).await;
    of(&stage.records(), &[r#""eventName":"GetCallerIdentity""#, r#""type":"AssumedRole""#, &name]);
    send(&stage.api, Draft::form(WHO).unsigned("/")).await;
    of(
        &stage.records(),
        &[r#""eventSource":"sts.amazonaws.com""#, r#""eventName":"GetCallerIdentity""#, "MissingAuthenticationToken"],
    );
    let all = stage.records().concat();
    assert_eq!(stage.records().len(), 3);
    assert!(!all.contains(&session.secret) && !all.contains(&session.token[..40]), "{all}");
    stage.audit.full.store(true, std::sync::atomic::Ordering::Relaxed);
    let answer = send(&stage.api, Draft::form(WHO).sign()).await;
    assert_eq!((failure(&answer).0, failure(&answer).1.as_str()), (500, "InternalFailure"));
}

proptest! {
    #[test]
    fn any_form_gets_a_response_in_the_form_of_sts(body in "(Action=AssumeRole&)?[ -~]{0,120}") {
        let stage = Stage::new();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let answer = runtime.block_on(send(&stage.api, Draft::form(&body).sign()));
        prop_assert!((400..500).contains(&answer.status));
        prop_assert!(answer.body.starts_with(b"<ErrorResponse xmlns="));
    }
}

#[tokio::test]
async fn a_path_is_normalised_before_it_is_routed_and_verified() {
    let stage = Stage::new();
    // Vault's AWS login sends a request that was signed for `/` to `//`.
    for (path, is_root) in [("//", true), ("/./", true), ("/a/..", true), ("//a", false)] {
        for mut request in [Draft::form(WHO).sign(), Draft::new("TrentService.ListKeys", b"{}").sign()] {
            *request.uri_mut() = format!("https://example.net{path}").parse().unwrap();
            assert_eq!(send(&stage.api, request).await.status == 200, is_root, "{path}");
        }
    }
}

#[tokio::test]
async fn http_2_may_sign_its_authority() {
    let stage = Stage::new();
    for (host, status) in [("kms.us-east-1.amazonaws.com", 200), ("example.net", 400)] {
        let mut draft = Draft::new("TrentService.ListKeys", b"{}");
        (draft.headers[0].0, draft.signed[0]) = (":authority".to_owned(), ":authority");
        let (signature, names) = (draft.signature(""), draft.signed.join(";"));
        let scope = format!("{}/{}/us-east-1/kms/aws4_request", draft.access_key, &draft.stamp[..8]);
        draft.headers.remove(0);
        draft.set(
            "authorization",
            &format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders={names}, Signature={signature}"),
        );
        assert_eq!(send(&stage.api, draft.unsigned(&format!("https://{host}/"))).await.status, status, "{host}");
    }
}

#[tokio::test]
async fn a_service_that_meridian_lacks_is_refused_by_name_in_its_protocol() {
    let stage = Stage::new();
    let text = |name: &str| {
        format!(
            "Meridian does not have the service '{name}'. It has kms, sts, iam, cloudtrail, monitoring and tagging."
        )
    };
    let secrets = Draft { service: "secretsmanager", ..Draft::new("secretsmanager.ListSecrets", b"{}") };
    let expected = json!({"__type": "UnknownOperationException", "message": text("secretsmanager")});
    assert_eq!(send(&stage.api, secrets.sign()).await.json(), expected);
    let ec2 = Draft { service: "ec2", ..Draft::form("Action=DescribeRegions&Version=2016-11-15") };
    let expected = (400, "InvalidAction".into(), text("ec2").replace('\'', "&apos;"));
    assert_eq!(failure(&send(&stage.api, ec2.sign()).await), expected);
}
