//! Responses of STS: in XML, or in JSON for callers that ask for it.

use super::xml;
use crate::json::{self, Object};
use crate::sigv4::AmzDate;
use bytes::Bytes;
use http::header::ACCEPT;
use http::request::Parts;
use kms_service::RequestId;
use kms_types::Timestamp;

/// The encoding of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Xml,
    Json,
}

/// The members of a structure in a response.
pub(super) enum Members<'a, 'b> {
    Xml(&'a mut xml::Elements),
    Json(&'a mut Object<'b>),
}

impl Encoding {
    /// Returns the first encoding that `Accept` names, or XML.
    pub(crate) fn accepted_by(parts: &Parts) -> Self {
        let values = parts.headers.get_all(ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
        let mut types = values.flat_map(|value| value.split(',')).filter_map(|range| range.split(';').next());
        let named = types.find_map(|name| match name.trim().to_ascii_lowercase().as_str() {
            "application/json" => Some(Self::Json),
            "application/xml" | "text/xml" => Some(Self::Xml),
            _ => None,
        });
        named.unwrap_or(Self::Xml)
    }

    /// Writes the response of an operation. The bytes are wiped when the last reference is dropped.
    pub(super) fn response(self, operation: &str, id: RequestId, write: impl FnOnce(&mut Members<'_, '_>)) -> Bytes {
        match self {
            Self::Xml => xml::response(operation, id, |result| write(&mut Members::Xml(result))),
            Self::Json => json::secret_object(xml::ANSWER_BYTES, |root| {
                root.object(&format!("{operation}Response"), |response| {
                    response.object(&format!("{operation}Result"), |result| write(&mut Members::Json(result)));
                    response.object("ResponseMetadata", |metadata| metadata.text("RequestId", &id.to_string()));
                });
            }),
        }
    }

    /// Writes an error response with its code. `is_ours` is whether the service is at fault.
    pub(super) fn error(self, code: &str, is_ours: bool, message: &str, id: RequestId) -> Bytes {
        match self {
            Self::Xml => xml::error(code, is_ours, message, id),
            Self::Json => Bytes::from(json::object(message.len() + 256, |root| {
                root.object("Error", |error| {
                    error.text("Code", code);
                    error.text("Message", message);
                    error.text("Type", if is_ours { "Receiver" } else { "Sender" });
                });
                root.text("RequestId", &id.to_string());
            })),
        }
    }
}

impl Members<'_, '_> {
    pub(super) fn text(&mut self, name: &'static str, value: &str) {
        match self {
            Self::Xml(out) => out.text(name, value),
            Self::Json(out) => out.text(name, value),
        }
    }

    pub(super) fn integer(&mut self, name: &'static str, value: u32) {
        match self {
            Self::Xml(out) => out.text(name, &value.to_string()),
            Self::Json(out) => out.integer(name, value),
        }
    }

    /// Writes a time: by ISO 8601 in XML, and in seconds since the Unix epoch in JSON.
    pub(super) fn time(&mut self, name: &'static str, value: Timestamp) {
        match self {
            Self::Xml(out) => out.text(name, &AmzDate::at(value).extended()),
            Self::Json(out) => out.timestamp(name, value),
        }
    }

    pub(super) fn within(&mut self, name: &'static str, write: impl FnOnce(&mut Members<'_, '_>)) {
        match self {
            Self::Xml(out) => out.within(name, |inner| write(&mut Members::Xml(inner))),
            Self::Json(out) => out.object(name, |inner| write(&mut Members::Json(inner))),
        }
    }
}
