//! Every change has a draft of its audit record first.

use super::region::{MemoryAudit, audited_api};
use super::walk::{fails, ok};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[tokio::test]
async fn a_draft_names_the_caller_the_key_and_the_change_and_nothing_changes_without_it() {
    let audit = Arc::new(MemoryAudit::default());
    let api = audited_api(Arc::clone(&audit));
    let take_drafts = || std::mem::take(&mut *audit.drafts.lock().unwrap());
    let change = async |operation: &str, body: Value| {
        audit.refuses_drafts.store(true, Ordering::Relaxed);
        fails(&api, operation, body.clone(), "KMSInternalException").await;
        audit.refuses_drafts.store(false, Ordering::Relaxed);

        let answer = ok(&api, operation, body).await;
        let [draft] = take_drafts().try_into().unwrap();
        assert_eq!(draft["eventName"], operation);
        assert!(draft["userIdentity"]["arn"].is_string() && draft["requestID"].is_string(), "{draft}");
        assert!(draft["requestParameters"].is_object() || operation == "RetireGrant", "{draft}");
        (answer, draft)
    };

    let (created, draft) = change("CreateKey", json!({"Description": "orders"})).await;
    let key = &created["KeyMetadata"]["Arn"];
    assert_eq!(&draft["resources"][0]["ARN"], key);
    assert_eq!(ok(&api, "ListKeys", json!({})).await["Keys"].as_array().unwrap().len(), 1);

    let request =
        json!({"KeyId": key, "GranteePrincipal": "arn:aws:iam::111122223333:user/bob", "Operations": ["Decrypt"]});
    let (grant, draft) = change("CreateGrant", request).await;
    assert_eq!(draft["additionalEventData"]["grantId"], grant["GrantId"]);
    let (_, draft) = change("RetireGrant", json!({"GrantToken": grant["GrantToken"]})).await;
    assert_eq!(draft["additionalEventData"]["grantId"], grant["GrantId"]);
    assert!(!draft.to_string().contains(grant["GrantToken"].as_str().unwrap()));

    let policy = ok(&api, "GetKeyPolicy", json!({"KeyId": key})).await["Policy"].clone();
    for (operation, body) in [
        ("CreateAlias", json!({"AliasName": "alias/orders", "TargetKeyId": key})),
        ("UpdateAlias", json!({"AliasName": "alias/orders", "TargetKeyId": key})),
        ("DeleteAlias", json!({"AliasName": "alias/orders"})),
        ("PutKeyPolicy", json!({"KeyId": key, "Policy": policy})),
        ("TagResource", json!({"KeyId": key, "Tags": [{"TagKey": "a", "TagValue": "1"}]})),
        ("UntagResource", json!({"KeyId": key, "TagKeys": ["a"]})),
        ("UpdateKeyDescription", json!({"KeyId": key, "Description": "other"})),
        ("EnableKeyRotation", json!({"KeyId": key})),
        ("DisableKeyRotation", json!({"KeyId": key})),
        ("RotateKeyOnDemand", json!({"KeyId": key})),
        ("DisableKey", json!({"KeyId": key})),
        ("ScheduleKeyDeletion", json!({"KeyId": key})),
        ("CancelKeyDeletion", json!({"KeyId": key})),
        ("EnableKey", json!({"KeyId": key})),
    ] {
        let (_, draft) = change(operation, body).await;
        assert!(draft["resources"].as_array().unwrap().iter().any(|resource| &resource["ARN"] == key), "{draft}");
    }

    ok(&api, "Encrypt", json!({"KeyId": key, "Plaintext": "AA=="})).await;
    fails(&api, "DeleteAlias", json!({"AliasName": "alias/orders"}), "NotFoundException").await;
    assert_eq!(take_drafts(), [Value::Null; 0]);
}
