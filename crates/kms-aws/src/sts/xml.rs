//! XML responses. The library escapes text; characters that XML 1.0 does not allow are omitted.

use bytes::Bytes;
use kms_service::RequestId;
use quick_xml::Writer;
use quick_xml::events::{BytesStart, BytesText, Event};
use zeroize::Zeroizing;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
/// Initial size of the buffer, enough for a long session token: a growing buffer would leave copies of a secret in
/// memory.
pub(super) const ANSWER_BYTES: usize = 12 * 1024;

/// The elements of a response.
pub(crate) struct Elements(Writer<Vec<u8>>);

impl Elements {
    /// Writes an element with text.
    pub(crate) fn text(&mut self, name: &str, value: &str) {
        self.within(name, |inner| inner.characters(value));
    }

    /// Writes an element with child elements.
    pub(crate) fn within(&mut self, name: &str, write: impl FnOnce(&mut Self)) {
        self.open(BytesStart::new(name), write);
    }

    /// Returns the number of bytes written so far.
    pub(crate) fn written(&self) -> usize {
        self.0.get_ref().len()
    }

    fn root(&mut self, namespace: &str, name: &str, write: impl FnOnce(&mut Self)) {
        self.open(BytesStart::new(name).with_attributes([("xmlns", namespace)]), write);
    }

    fn open(&mut self, start: BytesStart<'_>, write: impl FnOnce(&mut Self)) {
        let end = start.to_end().into_owned();
        self.event(Event::Start(start));
        write(self);
        self.event(Event::End(end));
    }

    fn characters(&mut self, value: &str) {
        let legal: String = value.chars().filter(|c| is_legal(*c)).collect();
        self.event(Event::Text(BytesText::new(&legal)));
    }

    fn event(&mut self, event: Event<'_>) {
        // Writing to memory cannot fail.
        let _infallible = self.0.write_event(event);
    }
}

/// Returns whether XML 1.0 allows the character (`Char`, §2.2).
const fn is_legal(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..='\u{10ffff}')
}

/// Writes the response of an operation. The bytes are wiped when the last reference is dropped.
pub(super) fn response(operation: &str, request_id: RequestId, write: impl FnOnce(&mut Elements)) -> Bytes {
    response_in(NAMESPACE, operation, request_id, write)
}

/// Like [`response`], for a service with another namespace.
pub(crate) fn response_in(
    namespace: &str,
    operation: &str,
    request_id: RequestId,
    write: impl FnOnce(&mut Elements),
) -> Bytes {
    document(|elements| {
        elements.root(namespace, &format!("{operation}Response"), |answer| {
            answer.within(&format!("{operation}Result"), write);
            answer.within("ResponseMetadata", |metadata| metadata.text("RequestId", &request_id.to_string()));
        });
    })
}

/// Writes an error response with its code. `is_ours` is whether the service is at fault.
pub(super) fn error(code: &str, is_ours: bool, message: &str, request_id: RequestId) -> Bytes {
    error_in(NAMESPACE, code, is_ours, message, request_id)
}

/// Like [`error`], for a service with another namespace.
pub(crate) fn error_in(namespace: &str, code: &str, is_ours: bool, message: &str, request_id: RequestId) -> Bytes {
    document(|elements| {
        elements.root(namespace, "ErrorResponse", |answer| {
            answer.within("Error", |error| {
                error.text("Type", if is_ours { "Receiver" } else { "Sender" });
                error.text("Code", code);
                error.text("Message", message);
            });
            answer.text("RequestId", &request_id.to_string());
        });
    })
}

fn document(write: impl FnOnce(&mut Elements)) -> Bytes {
    let mut elements = Elements(Writer::new(Vec::with_capacity(ANSWER_BYTES)));
    write(&mut elements);
    Bytes::from_owner(Zeroizing::new(elements.0.into_inner()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_escaped_and_characters_that_xml_forbids_are_omitted() {
        let body = error("ValidationError", false, "a<b>&\"c\"\u{0}\u{b}\u{ffff}é", RequestId::from_random([7; 16]));
        let expected = "<ErrorResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><Error><Type>Sender</Type>\
                        <Code>ValidationError</Code><Message>a&lt;b&gt;&amp;&quot;c&quot;é</Message></Error>\
                        <RequestId>07070707-0707-4707-8707-070707070707</RequestId></ErrorResponse>";
        assert_eq!(str::from_utf8(&body).unwrap(), expected);
    }
}
