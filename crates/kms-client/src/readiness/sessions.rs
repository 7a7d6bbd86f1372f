//! Finds the records with which role sessions began. Only those have a session's policy and tags.

use super::logs::Logs;
use super::tally::Count;
use crate::Result;
use kms_audit::{ReadLine, RecordedCall};
use kms_proto::cluster::v1::{ReplayCallsRequest, replay_calls_request};
use kms_types::RegionName;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Memory for records, in bytes. The oldest make room, and are searched again if a call needs them.
const BYTES_MAX: usize = 32 << 20;
/// Memory of an entry beside its record.
const ENTRY_BYTES: usize = 200;
/// Most sessions of a chain of roles that a Region accepts.
const CHAIN_MAX: usize = 5;
/// A session's record is written within this time after the start that it states.
const RECORDED_WITHIN_MS: u64 = 12_000;
/// Calls and bytes after which a request ends.
const REQUEST_CALLS: usize = 500;
const REQUEST_BYTES: usize = 1 << 20;

/// Records by the session's access key. An empty one was searched in vain.
#[derive(Default)]
pub(super) struct Sessions {
    records: BTreeMap<String, Arc<str>>,
    oldest_first: VecDeque<String>,
    bytes: usize,
    /// Where the last search has succeeded.
    usual_issuer: Option<RegionName>,
}

impl Sessions {
    pub(super) fn add(&mut self, start: &RecordedCall) {
        self.insert(start.session_start().access_key_id, start.to_line().into());
    }

    fn insert(&mut self, access_key: &str, record: Arc<str>) {
        if self.records.contains_key(access_key) {
            return;
        }
        self.bytes += record.len() + ENTRY_BYTES;
        self.records.insert(access_key.to_owned(), record);
        self.oldest_first.push_back(access_key.to_owned());

        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.oldest_first.pop_front().and_then(|oldest| self.records.remove(&oldest))
        {
            self.bytes -= oldest.len() + ENTRY_BYTES;
        }
    }

    /// Returns a request for as many of the first calls as fit, each with the starts of its sessions.
    pub(super) async fn request_for(&mut self, calls: &[(RecordedCall, Count)], logs: &Logs<'_>) -> ReplayCallsRequest {
        let mut request = ReplayCallsRequest::default();
        let mut bytes = 0;
        for (call, _) in calls.iter().take(REQUEST_CALLS) {
            let record = call.to_line();
            let session_records = self.chain_of(call, logs).await;
            bytes += record.len() + session_records.iter().map(String::len).sum::<usize>();
            request.calls.push(replay_calls_request::Call { record, session_records });
            if bytes >= REQUEST_BYTES {
                break;
            }
        }
        request
    }

    /// Returns the starts of a call's session and of the sessions that led to it.
    async fn chain_of(&mut self, call: &RecordedCall, logs: &Logs<'_>) -> Vec<String> {
        let mut chain = Vec::new();
        let mut record = self.start_of(call, logs).await;
        while chain.len() < CHAIN_MAX
            && let (ReadLine::Session(start), _) = ReadLine::parse(&record)
        {
            chain.push(record.to_string());
            record = self.start_of(&start, logs).await;
        }
        chain
    }

    /// Returns the start of a call's session, or an empty text. Any Region may have issued it, also before the period.
    pub(super) async fn start_of(&mut self, call: &RecordedCall, logs: &Logs<'_>) -> Arc<str> {
        let Some((access_key, began)) = call.access_key().zip(call.session_began()) else { return Arc::default() };
        let began_ms = began.parse::<jiff::Timestamp>().ok().and_then(|time| u64::try_from(time.as_millisecond()).ok());

        let mut regions: Vec<&RegionName> = logs.regions.iter().collect();
        regions.sort_by_key(|region| Some(*region) != self.usual_issuer.as_ref());
        for region in regions {
            if self.records.contains_key(access_key) {
                break;
            }
            // Without the record, the verdict is unknown and names that cause.
            if self.search(logs, region, access_key, began_ms.unwrap_or_default()).await == Ok(true) {
                self.usual_issuer = Some(region.clone());
            }
        }

        self.insert(access_key, Arc::default());
        self.records.get(access_key).cloned().unwrap_or_default()
    }

    async fn search(&mut self, logs: &Logs<'_>, region: &RegionName, access_key: &str, began_ms: u64) -> Result<bool> {
        let mut log = logs.open(region, began_ms..began_ms + RECORDED_WITHIN_MS, None).await?;
        while let Some(page) = log.next().await? {
            for line in page {
                if let ReadLine::Session(start) = line.read {
                    self.add(&start);
                }
            }
            if self.records.contains_key(access_key) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
