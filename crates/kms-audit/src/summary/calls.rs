//! The calls of a segment in groups, for the forecast of a failover.
//!
//! Calls are in one group if no access decision can distinguish them. The exception is the encryption context: a name
//! with many values, such as the ID of an object, would put each call into a group of its own. So such values are
//! emptied, and the names are listed. A reader for whom one of them matters reads the records.
//!
//! The stored form is text: a JSON list of those names, and then a line `CALLS FIRST LAST RECORD` for each group.

use super::Version;
use crate::{CallOutcome, ReadLine, RecordedCall, RegionalCall};
use kms_types::{KmsOperation, Timestamp};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read, Write};

/// Most values of a name in the encryption context that are kept.
const VALUES_MAX: usize = 256;
/// Most memory for the groups and values of one segment, measured by the length of their texts.
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// Fewest records for each group. With fewer, the groups would cost more space than they save time.
const RECORDS_PER_GROUP_MIN: u64 = 4;

/// Records that mean the same for a forecast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallGroup {
    /// A line that [`ReadLine::parse`] reads like each of them, apart from its time and the emptied values.
    pub record: String,
    /// Their number.
    pub calls: u64,
    /// The earliest of their times.
    pub first: Timestamp,
    /// The latest of their times.
    pub last: Timestamp,
}

impl CallGroup {
    /// Adds the records of an equal group.
    pub(crate) fn include(&mut self, other: &Self) {
        self.calls = self.calls.saturating_add(other.calls);
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        let calls = words.next()?.parse().ok()?;
        let first = Timestamp::from_millis(words.next()?.parse().ok()?);
        let last = Timestamp::from_millis(words.next()?.parse().ok()?);
        Some(Self { record: words.next()?.to_owned(), calls, first, last })
    }
}

/// All records of a segment, in groups.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The names in the encryption context whose values are emptied, in lower case.
    pub(crate) emptied: BTreeSet<String>,
    pub(crate) groups: Vec<CallGroup>,
}

impl Calls {
    pub(super) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{}", serde_json::to_string(&self.emptied)?)?;
        for CallGroup { record, calls, first, last } in &self.groups {
            writeln!(to, "{calls} {} {} {record}", first.millis(), last.millis())?;
        }
        Ok(())
    }

    pub(super) fn read(from: &mut dyn Read) -> io::Result<Self> {
        let mut text = String::new();
        from.take(4 * BYTES_MAX as u64).read_to_string(&mut text)?;

        let mut lines = text.split_terminator('\n');
        let emptied = serde_json::from_str(lines.next().unwrap_or_default())?;
        let groups = lines.map(CallGroup::parse).collect::<Option<_>>().ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { emptied, groups })
    }
}

/// Puts the records of a segment into groups, in bounded memory.
#[derive(Debug, Default)]
pub(super) struct Grouping {
    version: Version,
    /// The values of each name in the encryption context that is not emptied.
    values: BTreeMap<String, BTreeSet<String>>,
    emptied: BTreeSet<String>,
    /// The groups in the order of their first records.
    groups: Vec<CallGroup>,
    /// The index of each group.
    indexes: HashMap<ReadLine, usize>,
    records: u64,
    bytes: usize,
    has_given_up: bool,
}

impl Grouping {
    pub(super) fn new(version: Version) -> Self {
        Self { version, ..Self::default() }
    }

    /// Adds a record, which is `line` and is read as `call`.
    pub(super) fn add(&mut self, call: &ReadLine, line: &[u8], time: Timestamp) {
        if self.has_given_up {
            return;
        }

        let read = meaning(call, self.version);
        if let ReadLine::KeyUse(call) = &*read {
            self.count_values(call);
        }
        self.records += 1;
        self.insert(read, line, CallGroup { record: String::new(), calls: 1, first: time, last: time });

        if self.bytes > BYTES_MAX {
            self.give_up();
        }
    }

    /// Frees the memory. The segment gets no groups.
    pub(super) fn give_up(&mut self) {
        *self = Self { has_given_up: true, ..Self::default() };
    }

    /// Adds records to their group. `line` is one of them.
    fn insert(&mut self, mut read: Cow<'_, ReadLine>, line: &[u8], records: CallGroup) {
        if !self.emptied.is_empty()
            && let ReadLine::KeyUse(call) = read.to_mut()
        {
            call.keep_context(|name| !self.emptied.contains(name));
        }
        if let Some(group) = self.indexes.get(&*read).and_then(|index| self.groups.get_mut(*index)) {
            return group.include(&records);
        }

        let record = match &*read {
            ReadLine::KeyUse(call) | ReadLine::Session(call) => call.to_line(),
            _ => String::from_utf8_lossy(line).into_owned(),
        };
        self.bytes += record.len();
        self.indexes.insert(read.into_owned(), self.groups.len());
        self.groups.push(CallGroup { record, ..records });
    }

    /// Empties each name of the call's context that has too many values now.
    fn count_values(&mut self, call: &RecordedCall) {
        for (name, value) in call.context() {
            if self.emptied.contains(&name) || self.values.get(&name).is_some_and(|values| values.contains(value)) {
                continue;
            }

            self.bytes += name.len() + value.len();
            let values = self.values.entry(name.clone()).or_default();
            values.insert(value.to_owned());
            if values.len() > VALUES_MAX {
                self.values.remove(&name);
                self.emptied.insert(name);
                self.regroup();
            }
        }
    }

    /// Joins the groups that differed only in values that are emptied now.
    fn regroup(&mut self) {
        let mut meanings: Vec<(ReadLine, usize)> = self.indexes.drain().collect();
        meanings.sort_unstable_by_key(|(_, index)| *index);

        for ((read, _), mut group) in meanings.into_iter().zip(std::mem::take(&mut self.groups)) {
            let line = std::mem::take(&mut group.record);
            // The bytes count again, which also bounds the work that a caller with many such names can cause.
            self.insert(Cow::Owned(read), line.as_bytes(), group);
        }
    }

    /// Returns the groups; `None` if the calls differ too much.
    pub(super) fn finish(self) -> Option<Calls> {
        if self.has_given_up || self.groups.len() as u64 * RECORDS_PER_GROUP_MIN > self.records {
            return None;
        }
        Some(Calls { emptied: self.emptied, groups: self.groups })
    }
}

/// Returns the group of a call. A forecast ignores calls that have failed for another reason than access, so they share one.
fn meaning(read: &ReadLine, version: Version) -> Cow<'_, ReadLine> {
    let shared = match read {
        ReadLine::KeyUse(call) if call.outcome() == CallOutcome::Failed => ReadLine::Other,
        ReadLine::Regional(call) if version == Version::First && call.operation.is_read_only() => ReadLine::Other,
        // The first version has one group for all changes of a principal.
        ReadLine::Regional(call) if version == Version::First => ReadLine::Regional(RegionalCall {
            principal: call.principal.clone(),
            user_id: String::new(),
            operation: KmsOperation::CreateKey,
            key: None,
            user_agent: String::new(),
        }),
        _ => return Cow::Borrowed(read),
    };
    Cow::Owned(shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_present_version_has_a_group_for_each_operation_that_uses_no_key() {
        let sizes = |version| {
            let mut grouping = Grouping::new(version);
            for operation in ["CreateGrant", "CreateKey", "ListAliases", "ListKeys"].repeat(4) {
                let caller = r#""userIdentity":{"arn":"ada"},"eventSource":"kms.amazonaws.com""#;
                let line = format!(r#"{{{caller},"eventName":"{operation}"}}"#);
                grouping.add(&ReadLine::parse(&line).0, line.as_bytes(), Timestamp::default());
            }
            grouping.finish().unwrap().groups.iter().map(|group| group.calls).collect::<Vec<_>>()
        };
        assert_eq!(sizes(Version::First), [8, 8]);
        assert_eq!(sizes(Version::Present), [4; 4]);
    }
}
