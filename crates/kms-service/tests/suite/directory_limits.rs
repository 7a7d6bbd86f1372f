//! Limits of users and roles, and policies that only the latest format level accepts.

use super::support::principals::document;
use super::support::{ACCOUNT, Cluster};
use kms_core::control::identity::PrincipalChange;
use kms_service::NewPrincipal;
use kms_types::{AccountId, IamName, IamPath, PrincipalId};

const HERE: &str = "us-east-1";

fn ada() -> PrincipalId {
    PrincipalId { account: AccountId::parse(ACCOUNT).unwrap(), name: IamName::parse("ada").unwrap() }
}

async fn create(cluster: &Cluster, tags: usize) -> Result<(), String> {
    let tags = (0..tags).map(|number| (number.to_string(), String::new())).collect();
    let new = NewPrincipal { id: ada(), path: IamPath::default(), certificate: None, tags };
    cluster.at(HERE).create_principal(new).await.map(drop).map_err(|error| error.to_string())
}

async fn put(cluster: &Cluster, name: usize, bytes: usize) -> Result<(), String> {
    put_indented(cluster, name, bytes, 0).await
}

async fn put_indented(cluster: &Cluster, name: usize, bytes: usize, indentation: usize) -> Result<(), String> {
    let text = document(r#"{"Sid":"","Effect":"Allow","Action":"kms:List*","Resource":"*"}"#);
    let text =
        " ".repeat(indentation) + &text.replacen(r#""""#, &format!(r#""{}""#, "x".repeat(bytes - text.len())), 1);
    let change = PrincipalChange::PutPolicy(IamName::parse(&format!("p{name}")).unwrap(), text);
    cluster.at(HERE).change_principal(ada(), change).await.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_refusal_names_the_limit_and_the_size() {
    let cluster = Cluster::new(&[HERE]);
    assert_eq!(create(&cluster, 51).await.unwrap_err(), "that would be 51 tags, and the limit is 50");
    create(&cluster, 50).await.unwrap();
    for name in 0..10 {
        put(&cluster, name, 262_144).await.unwrap();
    }
    put_indented(&cluster, 0, 262_144, 100_000).await.unwrap();
    assert!(put(&cluster, 0, 262_145).await.unwrap_err().ends_with("262145 bytes, and the limit is 262144."));
    let many = put(&cluster, 10, 200).await.unwrap_err();
    assert!(many.contains("would have 11 inline policies, and more than 10 can have 10240 characters"), "{many}");
}

#[tokio::test]
async fn more_than_ten_inline_policies_are_limited_by_their_size() {
    let cluster = Cluster::new(&[HERE]);
    create(&cluster, 0).await.unwrap();
    for name in 0..10 {
        put_indented(&cluster, name, 512, 1_000).await.unwrap();
    }
    for name in 10..20 {
        put(&cluster, name, 512).await.unwrap();
    }
    for (name, bytes) in [(0, 513), (20, 200)] {
        assert!(put(&cluster, name, bytes).await.unwrap_err().contains("10240 characters"));
    }
}
