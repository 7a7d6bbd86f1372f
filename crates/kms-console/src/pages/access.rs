//! Users, roles and operators, and the explanation of decisions.

use super::explanation::{self, Explanation};
use crate::memo::Refresh;
use crate::parts::{Badge, Command, date, link, span};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::watch::now_ms;
use kms_client::{Client, ClientError, ErrorKind, access};
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use std::time::Duration;

/// Users, and roles, on one page.
const PAGE: usize = 50;

#[derive(Template)]
#[template(path = "access.html")]
struct Page<'a> {
    explanation: Explanation<'a>,
    note: String,
    has_failed: bool,
    directory: Option<std::sync::Arc<Directory>>,
    commands: [Command; 3],
}

/// What the page shows of the directory. It has no member for a secret or a document.
struct Directory {
    users: Vec<Principal>,
    roles: Vec<Principal>,
    next_users: Option<String>,
    next_roles: Option<String>,
    /// Name, rights, creation and state.
    operators: Vec<(String, String, String, Badge)>,
    /// Serial numbers of revoked certificates, each with the time.
    revoked: Vec<(String, String)>,
}

struct Principal {
    arn: String,
    state: Badge,
    policies: String,
    /// A user's access keys, or a role's longest session.
    details: Vec<String>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let answering = visit.snapshot.regions.iter().filter(|region| region.detail.is_some());
    let newest = answering.filter_map(|it| Some((it.answer.as_ref().ok()?.applied_index, it.name.clone()))).max();
    let (revision, region) = newest.unzip();
    let cursors = ["users", "roles"].map(|name| visit.query.get(name).to_owned());
    let refresh = Refresh { revision: revision.unwrap_or_default(), pause: Duration::from_secs(1), is_short: true };
    let reading =
        visit.read(format!("directory {cursors:?}"), refresh, read(visit.quick_client(), region, cursors)).await;
    let page = Page {
        explanation: explanation::of(&visit).await,
        note: reading.note,
        has_failed: reading.has_failed,
        directory: reading.value,
        commands: [
            visit.command(&["identity", "user", "list"]),
            visit.command(&["identity", "role", "list"]),
            visit.command(&["operator", "list"]),
        ],
    };
    visit.page("Access", "access", &page)
}

async fn read(
    client: Client,
    region: Option<RegionName>,
    [users, roles]: [String; 2],
) -> kms_client::Result<Directory> {
    let region = region.ok_or_else(|| ClientError::new(ErrorKind::Unavailable, "no Region answers"))?;
    let cursor = |text: &str| text.split_once('/').map(|(account, name)| (account.to_owned(), name.to_owned()));
    let (users, roles, operators) = futures::try_join!(
        access::users(&client, &region, cursor(&users).map(|(account, name)| pb::UserName { account, name })),
        access::roles(&client, &region, cursor(&roles).map(|(account, name)| pb::RoleName { account, name })),
        access::operators(&client, &region),
    )?;
    let next = |field, account: &str, name: &str| link("access", &[(field, &format!("{account}/{name}"))]);
    let last_user = users.users.iter().take(PAGE).next_back().filter(|_| users.truncated || users.users.len() > PAGE);
    let last_role = roles.roles.iter().take(PAGE).next_back().filter(|_| roles.truncated || roles.roles.len() > PAGE);
    let operator = |it: pb::list_operators_response::Operator| {
        let state =
            it.revoked_at_ms.map_or_else(|| Badge::good("valid"), |at| Badge::bad(format!("revoked {}", date(at))));
        (it.name, it.rights, it.created_at_ms.map_or_else(|| "with the cluster".to_owned(), date), state)
    };
    Ok(Directory {
        next_users: last_user.and_then(|it| it.user.as_ref()).map(|it| next("users", &it.account, &it.name)),
        next_roles: last_role.and_then(|it| it.role.as_ref()).map(|it| next("roles", &it.account, &it.name)),
        users: users.users.iter().take(PAGE).map(user).collect(),
        roles: roles.roles.iter().take(PAGE).map(role).collect(),
        operators: operators.operators.into_iter().map(operator).collect(),
        revoked: operators.revoked_certificates.into_iter().map(|it| (it.serial, date(it.revoked_at_ms))).collect(),
    })
}

fn user(user: &pb::User) -> Principal {
    let key = |key: &pb::AccessKey| {
        let age = span(now_ms().saturating_sub(key.created_at_ms));
        format!("{}, {age} old{}", key.access_key_id, if key.enabled { "" } else { ", disabled" })
    };
    principal(
        &user.arn,
        user.enabled,
        user.policies.keys().chain(&user.attached_policies),
        &user.boundary,
        user.access_keys.iter().map(key).collect(),
    )
}

fn role(role: &pb::Role) -> Principal {
    let session = span(u64::from(role.max_session_seconds) * 1_000);
    principal(
        &role.arn,
        role.enabled,
        role.policies.keys().chain(&role.attached_policies),
        &role.boundary,
        vec![session],
    )
}

fn principal<'a>(
    arn: &str,
    enabled: bool,
    policies: impl Iterator<Item = &'a String>,
    boundary: &str,
    details: Vec<String>,
) -> Principal {
    let names: Vec<&str> = policies.map(String::as_str).chain((!boundary.is_empty()).then_some("a boundary")).collect();
    let state = if enabled { Badge::good("enabled") } else { Badge::warn("disabled") };
    Principal { arn: arn.to_owned(), state, policies: names.join(", "), details }
}
