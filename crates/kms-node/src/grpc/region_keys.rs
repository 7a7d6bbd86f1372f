//! `meridian.cluster.v1.RegionKeys`: the Region's own key hierarchy, for operators.

use super::recording::Call;
use super::sealing_keys;
use crate::node::handles::Handles;
use kms_audit::Elements;
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::region_keys_server::RegionKeys;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct RegionKeysService {
    handles: Arc<Handles>,
}

impl RegionKeysService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }
}

impl RegionKeys for RegionKeysService {
    async fn describe_keks(
        &self,
        _: Request<pb::DescribeKeksRequest>,
    ) -> Result<Response<pb::DescribeKeksResponse>, Status> {
        let status = self.handles.hierarchy.keks.status().map_err(|error| failed(&error))?;
        let epochs = status.epochs.iter();
        Ok(Response::new(pb::DescribeKeksResponse {
            epochs: epochs
                .map(|(epoch, began)| pb::KekEpoch { epoch: epoch.0, began_at_ms: began.map(|at| at.millis()) })
                .collect(),
            unfinished: status.unfinished,
            rewrapped: status.rewrapped,
            next_rotation_ms: status.next_at.map(|at| at.millis()),
        }))
    }

    async fn rotate_kek(
        &self,
        request: Request<pb::RotateKekRequest>,
    ) -> Result<Response<pb::RotateKekResponse>, Status> {
        let rotate = async |request: pb::RotateKekRequest| {
            let begun = self.handles.hierarchy.keks.begin(request.destroy_at_once).await;
            begun.map(|epoch| pb::RotateKekResponse { epoch: epoch.0 }).map_err(|error| failed(&error))
        };
        Call::change("RotateRegionKek", Elements::new()).make(&self.handles, request, rotate).await
    }

    async fn describe_sealing_key(
        &self,
        request: Request<pb::DescribeSealingKeyRequest>,
    ) -> Result<Response<pb::DescribeSealingKeyResponse>, Status> {
        sealing_keys::describe(&self.handles, request.get_ref()).await.map(Response::new)
    }

    async fn trust_sealing_key(
        &self,
        request: Request<pb::TrustSealingKeyRequest>,
    ) -> Result<Response<pb::TrustSealingKeyResponse>, Status> {
        let trust =
            async |request| sealing_keys::trust(&self.handles, request).await.map(|()| pb::TrustSealingKeyResponse {});
        Call::change("TrustSealingKey", Elements::new()).make(&self.handles, request, trust).await
    }
}

/// Returns an error for an operator. It contains paths and reasons, never keys.
fn failed(error: &anyhow::Error) -> Status {
    Status::internal(format!("{error:#}"))
}
