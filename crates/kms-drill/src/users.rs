//! Creates, changes and deletes the users of a drill in one Region.

use kms_client::Client;
use kms_proto::cluster::v1::drills_client::DrillsClient;
use kms_proto::cluster::v1::identity_client::IdentityClient;
use kms_proto::cluster::v1::{CreateUserRequest, DeleteUserResponse, PutPolicyRequest, User, UserName};
use kms_types::RegionName;
use tonic::{Code, Response, Status};

/// Path of the users that exist for a drill.
const PATH: &str = "/meridian-drill/";

/// The calls need the permission `failover`. A Region of an earlier version has only those for administrators.
#[derive(Debug)]
pub(crate) struct Users {
    drills: DrillsClient,
    earlier: IdentityClient,
}

impl Users {
    pub(crate) fn in_region(operator: &Client, region: &RegionName) -> kms_client::Result<Self> {
        Ok(Self { drills: operator.drills(region)?, earlier: operator.identity(region)? })
    }

    pub(crate) async fn create(&self, user: &UserName) -> Result<Response<User>, Status> {
        let request = CreateUserRequest { user: Some(user.clone()), path: PATH.to_owned(), ..Default::default() };
        match self.drills.clone().create_drill_user(request.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => self.earlier.clone().create_user(request).await,
            answer => answer,
        }
    }

    pub(crate) async fn put_policy(&self, request: PutPolicyRequest) -> Result<Response<User>, Status> {
        match self.drills.clone().put_drill_policy(request.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => self.earlier.clone().put_policy(request).await,
            answer => answer,
        }
    }

    pub(crate) async fn delete(&self, user: &UserName) -> Result<Response<DeleteUserResponse>, Status> {
        match self.drills.clone().delete_drill_user(user.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => self.earlier.clone().delete_user(user.clone()).await,
            answer => answer,
        }
    }
}
