//! Policies and grants mean the user or role that had a name when they were written, not the next one of the same name.

use crate::earlier_data::vectors;
use crate::roles::document;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::types::GrantOperation;
use meridian_tests::http1::RawRequest;
use meridian_tests::sigv4::Signer;
use meridian_tests::{AP, Cluster, ClusterOptions, Kms, REGIONS, US, blob, eventually, keys};
use serde_json::Value;

const ZOE: &str = "arn:aws:iam::111122223333:user/zoe";
const ROLE: &str = "arn:aws:iam::111122223333:role/operator";

/// Returns a key policy that lets the administrator do everything, and a principal describe and use the key.
fn policy(principal: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[
            {{"Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::111122223333:root"}},"Action":"kms:*","Resource":"*"}},
            {{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"kms:Encrypt","Resource":"*"}}]}}"#
    )
}

async fn identity(cluster: &Cluster, arguments: &[&str]) -> Value {
    let arguments = [&["identity"], arguments, &["--region", US, "--output", "json"]].concat();
    cluster.cli_async(&arguments).await.done().json()
}

/// Creates a user without policies of its own. Returns its unique ID and an access key with its secret.
async fn create_user(cluster: &Cluster, name: &str) -> (String, [String; 2]) {
    let user = identity(cluster, &["user", "create", name]).await;
    let key = identity(cluster, &["access-key", "create", name]).await;
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    (text(&user["unique_id"]), [text(&key["access_key_id"]), text(&key["secret_access_key"])])
}

/// Returns the error code of a call, once the Region knows the caller's access key; `None` for success.
async fn code<T, E: ProvideErrorMetadata>(call: impl AsyncFn() -> Result<T, E>) -> Option<String> {
    eventually("the access key is known", || async {
        let code = call().await.err().map(|error| error.code().unwrap_or("?").to_owned());
        (code.as_deref() != Some("UnrecognizedClientException")).then_some(code)
    })
    .await
}

async fn encrypts(kms: &Kms, key: &str) -> bool {
    let call = async || kms.encrypt().key_id(key).plaintext(blob(b"text")).send().await;
    match code(call).await.as_deref() {
        None => true,
        Some("AccessDeniedException") => false,
        Some(other) => panic!("{other}"),
    }
}

/// Creates a key in a Region, and allows Zoe to use it by the key policy or by a grant.
async fn key_for_zoe(kms: &Kms, by_grant: bool) -> String {
    let key = keys::create(kms).await;
    if by_grant {
        let grant = kms.create_grant().key_id(&key).grantee_principal(ZOE).retiring_principal(ZOE);
        grant.operations(GrantOperation::Encrypt).send().await.unwrap();
    } else {
        kms.put_key_policy().key_id(&key).policy(policy(ZOE)).send().await.unwrap();
    }
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_user_of_the_same_name_gets_nothing_in_any_region() {
    let cluster = Cluster::start();
    let (unique_id, [id, secret]) = create_user(&cluster, "zoe").await;
    let mut for_zoe = Vec::new();
    for region in REGIONS {
        let administrator = cluster.direct(region);
        for by_grant in [false, true] {
            let key = key_for_zoe(&administrator, by_grant).await;
            assert!(encrypts(&cluster.direct_as(region, &id, &secret), &key).await, "{region}");
            for_zoe.push((region, key, by_grant));
        }
    }

    // One Region is cut off meanwhile, and then receives all changes at once.
    cluster.chaos(&["isolate", AP]).await;
    identity(&cluster, &["user", "delete", "zoe", "--yes"]).await;
    let (_, [id, secret]) = create_user(&cluster, "zoe").await;
    cluster.chaos(&["heal"]).await;

    for (region, key, by_grant) in for_zoe {
        let (administrator, zoe) = (cluster.direct(region), cluster.direct_as(region, &id, &secret));
        assert!(!encrypts(&zoe, &key).await, "{region}, by grant: {by_grant}");
        if by_grant {
            let listed = administrator.list_grants().key_id(&key).send().await.unwrap();
            let grant = &listed.grants()[0];
            let shown = (grant.grantee_principal(), grant.retiring_principal());
            assert_eq!(shown, (Some(&*unique_id), Some(&*unique_id)), "{region}");
            let of_name = administrator.list_grants().key_id(&key).grantee_principal(ZOE).send().await.unwrap();
            assert!(of_name.grants().is_empty(), "{region}");
        } else {
            let shown = administrator.get_key_policy().key_id(&key).send().await.unwrap().policy.unwrap();
            assert_eq!(shown, policy(&unique_id), "{region}");
            let again = administrator.put_key_policy().key_id(&key).policy(shown).send().await.unwrap_err();
            assert_eq!(again.code(), Some("MalformedPolicyDocumentException"), "{region}");
            let arguments =
                ["explain-access", "--principal", ZOE, "--action", "kms:Encrypt", "--key", &key, "--region", region];
            let explained = cluster.cli_async(&arguments).await.done().stdout;
            assert!(explained.starts_with("DENIED") && explained.contains(&unique_id), "{explained}");
        }
        administrator.put_key_policy().key_id(&key).policy(policy(ZOE)).send().await.unwrap();
        assert!(encrypts(&zoe, &key).await, "{region}: named again");
    }
}

async fn may_assume(cluster: &Cluster, region: &str, [id, secret]: &[String; 2]) -> bool {
    let (id, secret) = (id.clone(), secret.clone());
    let signer =
        Signer { access_key: id, secret_key: secret, service: "sts".to_owned(), ..Signer::administrator(region) };
    let form = format!("Action=AssumeRole&Version=2011-06-15&RoleArn={ROLE}&RoleSessionName=ci");
    let address = cluster.api(region);
    eventually("the Region knows access key and session token key", || async {
        let answer = RawRequest::form(&address, &signer, None, &form).send(&address).await;
        let body = String::from_utf8(answer.body).unwrap();
        // Without the session token key, which every Region gets a moment after the first role, the answer is 503.
        let is_early = body.contains("InvalidClientTokenId") || answer.status == 503;
        (!is_early).then_some(answer.status == 200)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trust_policy_means_the_user_that_got_the_name_first() {
    let cluster = Cluster::start();
    let trust = format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Principal":{{"AWS":"{ZOE}"}},"Action":"sts:AssumeRole"}}}}"#
    );
    let (_kept, file) = document(&trust);
    let created =
        cluster.cli_async(&["identity", "role", "create", "operator", "--trust", &file, "--region", US]).await;
    assert!(created.done().stderr.contains(ZOE), "a name that no principal has");
    let (unique_id, zoe) = create_user(&cluster, "zoe").await;
    assert!(may_assume(&cluster, US, &zoe).await);
    identity(&cluster, &["user", "delete", "zoe", "--yes"]).await;
    let (_, zoe) = create_user(&cluster, "zoe").await;
    for region in REGIONS {
        assert!(!may_assume(&cluster, region, &zoe).await, "{region}");
    }
    let role = identity(&cluster, &["role", "show", "operator"]).await;
    assert_eq!(role["trust"].as_str(), Some(&*trust.replace(ZOE, &unique_id)));
    let changed = identity(&cluster, &["role", "trust", "operator", "--document", &file]).await;
    assert_eq!(changed["unclaimed_names"], serde_json::json!([]));
    assert!(may_assume(&cluster, US, &zoe).await);
}

/// The data directory is that of the first release. It knows Alice, who is named by a key policy and a grant.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_first_release_stored_means_the_users_that_it_had() {
    let facts: Value = serde_json::from_slice(&std::fs::read(vectors().join("v2.json")).unwrap()).unwrap();
    let fact = |name: &str| facts[name].as_str().unwrap();
    let archive = Some(vectors().join("v2.tar.xz"));
    let cluster = Cluster::start_with(ClusterOptions { archive, ..Default::default() });
    let describe = async |id: &str, secret: &str| {
        let kms = cluster.direct_as(US, id, secret);
        code(async || kms.describe_key().key_id(fact("key")).send().await).await
    };
    assert_eq!(describe(fact("alice_access_key_id"), fact("alice_secret_access_key")).await, None);
    identity(&cluster, &["user", "delete", "alice", "--yes"]).await;
    let (_, [id, secret]) = create_user(&cluster, "alice").await;
    assert_eq!(describe(&id, &secret).await.as_deref(), Some("AccessDeniedException"));
    let administrator = cluster.direct(US);
    let shown = administrator.get_key_policy().key_id(fact("key")).send().await.unwrap().policy.unwrap();
    assert!(shown.contains("\"AIDA") && !shown.contains("user/alice"), "{shown}");
}
