//! Pods and CI jobs: the token of an identity provider becomes a session of a role, in every Region.

use crate::roles::document;
use aws_sdk_kms::error::ProvideErrorMetadata as _;
use kms_enclave_sim::IdentityProvider;
use meridian_tests::aws::TemporaryCredentials;
use meridian_tests::http1::{RawRequest, RawResponse};
use meridian_tests::{AP, Cluster, ClusterOptions, EU, US, eventually};
use std::time::{SystemTime, UNIX_EPOCH};

const ROLE: &str = "arn:aws:iam::111122223333:role/deploy";
const JOB: &str = "repo:shop:main";

pub(crate) fn element(answer: &RawResponse, name: &str) -> String {
    let body = String::from_utf8(answer.body.clone()).unwrap();
    let (_, rest) = body.split_once(&format!("<{name}>")).unwrap_or_else(|| panic!("no {name} in {body}"));
    rest.split_once("</").unwrap().0.to_owned()
}

/// Returns a request without a signature, as the SDKs send it for `AWS_WEB_IDENTITY_TOKEN_FILE`.
pub(crate) async fn assume(address: &str, token: &str) -> RawResponse {
    let form = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={ROLE}&RoleSessionName=job&WebIdentityToken={token}"
    );
    let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let headers = vec![header("host", address), header("content-type", "application/x-www-form-urlencoded")];
    RawRequest { line: "POST / HTTP/1.1".to_owned(), headers, body: form.into_bytes() }.send(address).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_with_a_token_gets_a_role_without_a_stored_secret() {
    let ci = IdentityProvider::new("https://ci.example.com");
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys.json");
    std::fs::write(&keys, ci.key_set()).unwrap();
    let issuer = format!("{}={}", ci.url, keys.display());
    let cluster = Cluster::start_with(ClusterOptions::with(&["--oidc-issuer", &issuer]));
    let (_kept, trust) = document(&format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
            "Principal":{{"Federated":"arn:aws:iam::111122223333:oidc-provider/ci.example.com"}},
            "Condition":{{"StringEquals":{{"ci.example.com:sub":"{JOB}","ci.example.com:aud":"sts.amazonaws.com"}}}}}}}}"#
    ));
    let (_kept, policy) =
        document(r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}}"#);
    drop(cluster.cli(&["identity", "role", "create", "deploy", "--trust", &trust]).done());
    drop(cluster.cli(&["identity", "policy", "put", "deploy", "list", "--role", "--document", &policy]).done());

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let token = ci.token(JOB, "sts.amazonaws.com", now);
    for address in [cluster.api(EU), cluster.shared_endpoint()] {
        let answer = eventually("the role is known", || async {
            let answer = assume(&address, &token).await;
            (answer.status == 200).then_some(answer)
        })
        .await;
        assert_eq!(element(&answer, "SubjectFromWebIdentityToken"), JOB);
        let text = |name: &str| element(&answer, name);
        let session = TemporaryCredentials {
            access_key: text("AccessKeyId"),
            secret_key: text("SecretAccessKey"),
            token: text("SessionToken"),
        };
        for region in [US, EU, AP] {
            let kms = cluster.direct_of_session(region, &session);
            eventually("the session is accepted", || async { kms.list_keys().send().await.ok() }).await;
            let refused = kms.list_aliases().send().await.unwrap_err();
            assert_eq!(refused.code(), Some("AccessDeniedException"));
        }
    }
    let limited = |limit: &str| {
        let claims = ci.claims(JOB, "sts.amazonaws.com", now).replacen(
            '{',
            &format!(r#"{{"https://aws.amazon.com/{limit},"#),
            1,
        );
        ci.sign(&ci.header(), &claims)
    };
    let short = assume(&cluster.api(EU), &limited(r#"session_duration":900"#)).await;
    let end: jiff::Timestamp = element(&short, "Expiration").parse().unwrap();
    assert!(end <= jiff::Timestamp::now() + jiff::SignedDuration::from_secs(900), "{end}");
    assert_eq!(assume(&cluster.api(EU), &limited(r#"role_session_name":"job""#)).await.status, 200);
    for limit in [r#"role_session_name":"another""#, r#"session_duration":"soon""#] {
        assert_ne!(assume(&cluster.api(EU), &limited(limit)).await.status, 200, "{limit}");
    }

    let other = assume(&cluster.api(EU), &ci.token("repo:other:main", "sts.amazonaws.com", now)).await;
    assert_eq!((other.status, element(&other, "Code").as_str()), (403, "AccessDenied"));
    let old = assume(&cluster.api(EU), &ci.token(JOB, "sts.amazonaws.com", now - 86_400)).await;
    assert_eq!((old.status, element(&old, "Code").as_str()), (400, "ExpiredTokenException"));

    let search = ["audit", "search", "--operation", "AssumeRoleWithWebIdentity", "--output", "json"];
    let found = cluster.cli(&search).done().stdout;
    assert!(found.contains(JOB) && found.contains("AccessDenied"), "{found}");
    let logs = std::fs::read_dir(cluster.region_dir(EU).join("data/audit")).unwrap();
    let recorded: String = logs.filter_map(|file| std::fs::read_to_string(file.unwrap().path()).ok()).collect();
    assert!(recorded.contains("WebIdentityUser") && !recorded.contains(token.split('.').nth(1).unwrap()), "{recorded}");
}
