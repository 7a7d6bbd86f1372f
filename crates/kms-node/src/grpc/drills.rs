//! `meridian.cluster.v1.Drills`: signs that an operator has handed in the report of a drill.

use super::identity::origin_of;
use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member, Signer as _};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::drills_server::Drills;
use kms_proto::control_codec::{DRILL_LABEL, DRILLS, DrillStatement, encode_drill_statement};
use kms_service::{Origin, RequestId};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The requester in a statement. Operators share one certificate; the address distinguishes them.
const REQUESTER: &str = "operator";

#[derive(Debug)]
pub(crate) struct DrillsService {
    handles: Arc<Handles>,
}

impl DrillsService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    /// Signs a statement that this Region composes. The caller chooses nothing of it except the drill and two digests,
    /// so that the signature cannot serve another purpose.
    fn sign(
        &self,
        request: &pb::SignDrillReportRequest,
        request_id: RequestId,
        origin: &Origin,
    ) -> Result<pb::SignDrillReportResponse, Status> {
        if !DRILLS.contains(&request.drill.as_str()) {
            return Err(Status::invalid_argument(format!("drill must be one of {}", DRILLS.join(", "))));
        }
        let handles = &self.handles;
        let statement = encode_drill_statement(&DrillStatement {
            cluster_id: handles.cluster_id.clone(),
            region: handles.service.region().clone(),
            applied_index: handles.control.status().applied,
            stated_at: handles.clock.now(),
            requester: REQUESTER.to_owned(),
            address: origin.source_ip.map(|address| address.to_string()).unwrap_or_default(),
            request_id: request_id.to_string(),
            drill: request.drill.clone(),
            report_sha256: digest(&request.report_sha256)?,
            page_sha256: digest(&request.page_sha256)?,
        });
        let signed = handles.signer.sign(&[DRILL_LABEL, &statement].concat());
        let signature = signed.map_err(|error| Status::internal(error.to_string()))?;
        Ok(pb::SignDrillReportResponse {
            statement,
            signing_key_id: signature.key.as_bytes().to_vec(),
            signature: signature.bytes,
        })
    }
}

impl Drills for DrillsService {
    async fn sign_report(
        &self,
        request: Request<pb::SignDrillReportRequest>,
    ) -> Result<Response<pb::SignDrillReportResponse>, Status> {
        let asked = request.get_ref();
        let mut shown = Elements::new().text(Member::DRILL, asked.drill.clone());
        if let Ok(digest) = digest(&asked.report_sha256) {
            shown = shown.text(Member::REPORT_SHA256, hex::encode(digest));
        }
        let recording = Call::read("SignDrillReport", shown).begin(&self.handles, &request)?;
        let outcome = self.sign(asked, recording.request_id(), &origin_of(&request));
        recording.finish(outcome).await
    }
}

fn digest(bytes: &[u8]) -> Result<[u8; 32], Status> {
    bytes.try_into().map_err(|_length| Status::invalid_argument("a SHA-256 digest has 32 bytes"))
}
