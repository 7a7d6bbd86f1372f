//! Recognises the records of a Region that has got changes back from its backup folder.

use crate::event::RawEvent;
use memchr::memmem::Finder;
use std::sync::LazyLock;

/// The component in the records about a Region's merge of its backup folder.
pub const MERGE_COMPONENT: &str = "restore";

static MARK: LazyLock<Finder<'static>> =
    LazyLock::new(|| Finder::new(&format!(r#""serviceEventDetails":{{"component":"{MERGE_COMPONENT}""#)).into_owned());

/// Returns `false` for most other lines, without parsing them.
pub(crate) fn may_be_merge(line: &[u8]) -> bool {
    MARK.find(line).is_some()
}

pub(super) fn is_merge(line: &[u8]) -> bool {
    may_be_merge(line) && RawEvent::parse(line).is_some_and(|event| event.name == "ReportRecovery")
}
