//! The cluster that this command is about. Printed commands and plans name it.

use kms_client::advice::{Advice, quoted};
use serde_json::Value;
use std::sync::OnceLock;

static SUBJECT: OnceLock<(String, Advice)> = OnceLock::new();

/// Applies a cluster to all later output. The first call counts.
pub(crate) fn set_cluster(cluster_id: &str, advice: Advice) {
    drop(SUBJECT.set((cluster_id.to_owned(), advice)));
}

/// Returns the name of the cluster, once the command has found one.
pub(crate) fn cluster_id() -> Option<&'static str> {
    SUBJECT.get().map(|(cluster_id, _)| cluster_id.as_str())
}

/// Returns an assignment that names the cluster in front of a command, with a space after it.
pub(crate) fn cluster_variable() -> String {
    match SUBJECT.get().map(|(_, advice)| advice.arguments()) {
        Some(["--cluster", file]) => format!("MERIDIAN_CLUSTER={} ", quoted(file)),
        Some([_, port]) => format!("{}={port} ", kms_dev::ports::VARIABLE),
        None => String::new(),
    }
}

/// Completes the commands in a text. JSON stays as it is, because it may be a record or a user's document.
pub(super) fn completed(text: String) -> String {
    match SUBJECT.get() {
        Some((_, advice)) if !text.trim_start().starts_with(['{', '[']) => advice.complete(&text),
        Some(_) | None => text,
    }
}

/// Completes the commands in all texts of a document.
pub(super) fn complete_all(value: &mut Value) {
    match value {
        Value::String(text) => *text = completed(std::mem::take(text)),
        Value::Array(items) => items.iter_mut().for_each(complete_all),
        Value::Object(members) => members.values_mut().for_each(complete_all),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
