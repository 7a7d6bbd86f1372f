//! `meridian.cluster.v1.Audit`: reading and archiving this Region's audit log, for operators.
//!
//! A read is bounded in records, bytes and time, and few run at once: the log's disk is the one that requests wait for.
//! Files are read page by page off the async threads, and only as fast as the caller takes the pages.

mod archiving;
mod extent;
mod files;
mod mirror_note;
mod reader;

use super::recording::Call;
use crate::node::audit::checkpoints::{known_of_all_logs, without_journal};
use crate::node::handles::Handles;
use files::Content;
use futures::FutureExt as _;
use kms_audit::{Cursor, Day, Elements, Filter, Head, Member, RecordHash, WantedOutcome};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::audit_server::Audit;
use kms_proto::rpc::Messages;
use kms_types::{KeyId, Timestamp};
use parking_lot::Mutex;
use reader::{Following, Form, Reader};
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Reads at one time, followers included.
const READERS_MAX: usize = 8;
/// Most records of a search.
const SEARCH_RECORDS_MAX: u32 = 10_000;
/// Records of a search that names no limit.
const SEARCH_RECORDS: u32 = 1_000;
/// Most records from before a tail.
const TAIL_RECORDS_MAX: u32 = 1_000;
/// Most records that a follower may name as known.
const KNOWN_MAX: usize = 256;
/// Most names in the encryption context that a search may list as tested.
const TESTED_MAX: usize = 1_000;
/// Pages that wait for the caller.
const PAGES_WAITING: usize = 2;

/// What a call answers.
type Pages = Messages<pb::AuditPage>;
/// A file in parts.
type Parts = Messages<pb::AuditFilePart>;

#[derive(Debug)]
pub(crate) struct AuditService {
    handles: Arc<Handles>,
    permits: Arc<Semaphore>,
    readers: Mutex<JoinSet<()>>,
    shutdown: CancellationToken,
}

impl AuditService {
    /// Reads the log of a node until shutdown.
    pub(crate) fn new(handles: Arc<Handles>, shutdown: CancellationToken) -> Self {
        Self { handles, permits: Arc::new(Semaphore::new(READERS_MAX)), readers: Mutex::default(), shutdown }
    }

    fn permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        Arc::clone(&self.permits)
            .try_acquire_owned()
            .map_err(|_full| Status::resource_exhausted("too many reads of the audit log are in progress"))
    }

    /// Creates a reader and the stream of its pages.
    fn reader(&self, filter: Filter, permit: OwnedSemaphorePermit) -> (Reader, Pages) {
        let (sender, pages) = mpsc::channel(PAGES_WAITING);
        (Reader::new(Arc::clone(&self.handles.audit), filter, sender, permit), Box::pin(ReceiverStream::new(pages)))
    }

    /// Starts a read, which ends with its deadline, with the caller, or with the node.
    fn start(&self, read: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.shutdown.clone();
        let mut readers = self.readers.lock();
        while readers.try_join_next().is_some() {}
        readers.spawn(async move { stopped.run_until_cancelled(read).await.unwrap_or_default() }.boxed());
    }

    /// Starts to send a file.
    fn send(&self, content: Content, offset: u64, permit: OwnedSemaphorePermit) -> Parts {
        let (sender, parts) = mpsc::channel(PAGES_WAITING);
        self.start(content.send(offset, sender).map(|()| drop(permit)));
        Box::pin(ReceiverStream::new(parts))
    }

    fn search(&self, asked: &pb::SearchAuditRequest) -> Result<Pages, Status> {
        let filter = filter(asked.filter.as_ref())?;
        let after = asked.after.as_ref().map(cursor).transpose()?;
        let limit = if asked.limit == 0 { SEARCH_RECORDS } else { asked.limit.min(SEARCH_RECORDS_MAX) };
        let tested = asked.grouping.as_ref().map(tested_context).transpose()?;
        let (reader, pages) = self.reader(filter, self.permit()?);
        self.start(reader.search(asked.range.as_ref().map(extent::range), after, count(limit), tested));
        Ok(pages)
    }

    fn tail(&self, asked: &pb::TailAuditRequest) -> Result<Pages, Status> {
        let filter = filter(asked.filter.as_ref())?;
        let last = count(asked.count.min(TAIL_RECORDS_MAX));
        let known = asked.resume.as_ref().map(|resume| known(&resume.known)).transpose()?;
        let form = match (asked.mirror, asked.packs) {
            (false, _) => Form::Filtered,
            (true, false) => Form::Mirrored,
            (true, true) => Form::Packed,
        };
        let following = Following { known, has_positions: asked.positions, form };
        let (reader, pages) = self.reader(filter, self.permit()?);
        self.start(reader.tail(asked.range.as_ref().map(extent::range), last, asked.follow.then_some(following)));
        Ok(pages)
    }
}

impl Audit for AuditService {
    async fn search_audit(&self, request: Request<pb::SearchAuditRequest>) -> Result<Response<Pages>, Status> {
        let shown = shown(request.get_ref().filter.as_ref(), request.get_ref().limit);
        let search = async |request| self.search(&request);
        Call::read("SearchAuditLog", shown).make(&self.handles, request, search).await
    }

    async fn tail_audit(&self, request: Request<pb::TailAuditRequest>) -> Result<Response<Pages>, Status> {
        let shown = shown(request.get_ref().filter.as_ref(), request.get_ref().count);
        let tail = async |request| self.tail(&request);
        let name = if request.get_ref().mirror { "MirrorAuditLog" } else { "TailAuditLog" };
        Call::read(name, shown).make(&self.handles, request, tail).await
    }

    async fn describe_audit_log(
        &self,
        request: Request<pb::DescribeAuditLogRequest>,
    ) -> Result<Response<pb::DescribeAuditLogResponse>, Status> {
        let describe = async |asked| {
            let _permit = self.permit()?;
            extent::describe(&self.handles, asked).await
        };
        Call::read("DescribeAuditLog", Elements::new()).make(&self.handles, request, describe).await
    }

    // A record of this call would need another call, and the log of an idle Region would grow for ever.
    async fn report_mirror(
        &self,
        request: Request<pb::ReportMirrorRequest>,
    ) -> Result<Response<pb::ReportMirrorResponse>, Status> {
        let (Handles { audit, control, member, .. }, report) = (&*self.handles, request.into_inner());
        audit.mirror.report(report.sequence, audit.status().head.sequence, self.handles.clock.now()).await;
        audit.retention.report_mirror(&report.retention_failure);
        if let Some(volume) = &report.volume {
            audit.volumes.report_mirror(super::volumes::from_message(volume), std::time::Instant::now());
        }
        let evidence = report.wants_evidence.then(|| without_journal(&control.state(), &member.cluster_id).to_text());
        let evidence = evidence.transpose().map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(pb::ReportMirrorResponse { evidence: evidence.unwrap_or_default() }))
    }

    async fn sign_mirror_note(
        &self,
        request: Request<pb::SignMirrorNoteRequest>,
    ) -> Result<Response<pb::SignMirrorNoteResponse>, Status> {
        mirror_note::sign(&self.handles, request).await
    }

    async fn read_audit_evidence(
        &self,
        request: Request<pb::ReadAuditEvidenceRequest>,
    ) -> Result<Response<Parts>, Status> {
        let read = async |_| {
            let permit = self.permit()?;
            let text = known_of_all_logs(&self.handles.control, &self.handles.member.cluster_id)
                .to_text()
                .map_err(|error| Status::internal(error.to_string()))?;
            Ok(self.send(Content::Text(text), 0, permit))
        };
        Call::read("ReadAuditEvidence", Elements::new()).make(&self.handles, request, read).await
    }

    async fn list_audit_files(
        &self,
        request: Request<pb::ListAuditFilesRequest>,
    ) -> Result<Response<pb::ListAuditFilesResponse>, Status> {
        let list = async |_| {
            let _permit = self.permit()?;
            let names = files::names(self.handles.audit.volume(), self.handles.service.region().clone()).await?;
            Ok(pb::ListAuditFilesResponse { names })
        };
        Call::read("ListAuditFiles", Elements::new()).make(&self.handles, request, list).await
    }

    async fn read_audit_file(&self, request: Request<pb::ReadAuditFileRequest>) -> Result<Response<Parts>, Status> {
        let shown = Elements::new().text(Member::NAME, request.get_ref().name.clone());
        let read = async |pb::ReadAuditFileRequest { name, offset }| {
            let permit = self.permit()?;
            let content =
                Content::open(self.handles.audit.volume(), self.handles.service.region().clone(), name).await?;
            Ok(self.send(content, offset, permit))
        };
        Call::read("ReadAuditFile", shown).make(&self.handles, request, read).await
    }

    async fn archive_audit(
        &self,
        request: Request<pb::ArchiveAuditRequest>,
    ) -> Result<Response<Messages<pb::ArchiveAuditProgress>>, Status> {
        let shown = archiving::shown(request.get_ref());
        let recording = Call::change("ArchiveAuditLog", shown).begin_to_free_space(&self.handles, &request)?;
        let begun = archiving::Move::parse(request.get_ref()).and_then(|asked| Ok((asked, self.permit()?)));
        let (asked, permit) = match begun {
            Ok(begun) => begun,
            Err(refused) => return recording.finish(Err(refused)).await,
        };
        // On a full volume the draft could end the node. The signed note of each move is then its only record after a crash.
        if self.handles.audit.refusal().is_none()
            && !self.handles.start_reserve.is_waiting()
            && let Err(unrecorded) = recording.keep_draft().await
        {
            return recording.finish(Err(unrecorded)).await;
        }

        let (sender, progress) = mpsc::channel(archiving::MESSAGES_WAITING);
        let (audit, shutdown) = (Arc::clone(&self.handles.audit), self.shutdown.clone());
        let keys = audit.archive_keys(&self.handles.control.state());

        self.start(async move {
            asked.run(audit, keys, recording, &sender, shutdown).await;
            drop(permit);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(progress))))
    }
}

/// Returns the parameters of a search, for its record.
fn shown(filter: Option<&pb::AuditFilter>, limit: u32) -> Elements<'static> {
    let shown = Elements::new().number(Member::LIMIT, limit.into());
    let Some(filter) = filter else { return shown };
    let named = [(Member::KEY_ID, &filter.key_id), (Member::USER_NAME, &filter.principal)];
    let named = named.into_iter().filter(|(_, value)| !value.is_empty());
    let shown = named.fold(shown, |shown, (member, value)| shown.text(member, value.clone()));
    match filter.operation.as_str() {
        "" => shown,
        operation => shown.texts(Member::OPERATIONS, [operation.to_owned()]),
    }
}

fn filter(asked: Option<&pb::AuditFilter>) -> Result<Filter, Status> {
    let Some(asked) = asked else { return Ok(Filter::default()) };
    let text = |value: &String| (!value.is_empty()).then(|| value.clone());
    let key = text(&asked.key_id).map(|id| KeyId::parse(&id)).transpose();
    Ok(Filter {
        key: key.map_err(|_invalid| Status::invalid_argument("key_id is not a key ID"))?,
        principal: text(&asked.principal),
        operation: text(&asked.operation),
        from: asked.from_ms.map(Timestamp::from_millis),
        to: asked.to_ms.map(Timestamp::from_millis),
        outcome: text(&asked.outcome).as_deref().map(WantedOutcome::parse),
        request_id: text(&asked.request_id),
        only_failovers: asked.only_failovers,
    })
}

fn cursor(asked: &pb::AuditCursor) -> Result<Cursor, Status> {
    let day = Day::parse(&asked.day).ok_or_else(|| Status::invalid_argument("after.day is not a day"))?;
    Ok(Cursor { day, offset: asked.offset })
}

fn tested_context(asked: &pb::AuditGrouping) -> Result<BTreeSet<String>, Status> {
    super::status::check_count("tested names", asked.tested_context.len(), TESTED_MAX)?;
    Ok(asked.tested_context.iter().cloned().collect())
}

fn known(positions: &[pb::AuditPosition]) -> Result<Vec<Head>, Status> {
    super::status::check_count("known records", positions.len(), KNOWN_MAX)?;
    let head = |it: &pb::AuditPosition| Some(Head { sequence: it.sequence, hash: RecordHash::parse(&it.hash)? });
    let heads: Option<Vec<Head>> = positions.iter().map(head).collect();
    heads.ok_or_else(|| Status::invalid_argument("resume.known has a hash that is not 64 lower-case hex digits"))
}

fn count(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
