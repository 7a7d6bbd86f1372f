//! The search field: leads to the key that a text names, or else to the audit records of a request or a principal.

use crate::parts::link;
use crate::visit::Visit;
use axum::response::Redirect;
use kms_client::keys::comparison;
use kms_types::{KeyId, KeyRef};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn show(visit: Visit) -> Redirect {
    let text = visit.query.get("q");
    // A request ID has the form of a single-Region key's ID, and a user's name that of an alias without its prefix.
    let (key, otherwise) = match KeyRef::parse(text) {
        _ if text.is_empty() => return Redirect::to("keys"),
        _ if KeyId::has_form(text) && !text.starts_with("mrk-") => (text.to_owned(), "request"),
        Ok(_) => return Redirect::to(&link("key", &[("id", text)])),
        Err(_) => (format!("alias/{text}"), "principal"),
    };
    let client = visit.connection.client.with_timeout(TIMEOUT);
    Redirect::to(&match comparison::read(&client, &visit.snapshot.inspectable(), &key).await {
        Ok(found) => link("key", &[("id", &found.shared.key.key_id)]),
        Err(_) => link("audit", &[(otherwise, text)]),
    })
}
