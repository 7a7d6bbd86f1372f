//! `ListGrants`: lists the grants on a key by grant ID, optionally only those of one grantee, or one grant.

use super::grants::{GrantListEntry, parse_grant_id, principal_of};
use super::page::{Limits, Pages};
use crate::resolve::Accept;
use crate::{Authenticated, KmsError, Service};
use kms_core::regional::{GrantPrincipal, GrantRecord};
use kms_policy::Action;
use kms_types::GrantId;
use std::sync::Arc;

/// The request.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ListGrantsRequest {
    pub key_id: String,
    pub grant_id: Option<String>,
    pub grantee_principal: Option<String>,
    pub grantee_service_principal: Option<String>,
    pub limit: Option<u32>,
    pub marker: Option<String>,
}

/// The response.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the members are the API's own")]
pub struct ListGrantsResponse {
    pub grants: Vec<GrantListEntry>,
    /// Present if and only if the list is truncated.
    pub next_marker: Option<String>,
}

impl Service {
    /// `ListGrants`.
    ///
    /// # Errors
    /// [`KmsError`] with AWS's code and text.
    pub async fn list_grants(&self, request: Authenticated<ListGrantsRequest>) -> Result<ListGrantsResponse, KmsError> {
        let Authenticated { caller, request } = request;
        let entry = self.resolve(&self.access(&caller, Action::ListGrants), &request.key_id, Accept::KeyOnly).await?;
        let size = Limits::GRANTS.size(request.limit)?;
        let grantee = principal_of(
            self.partition(),
            "Grantee",
            request.grantee_principal.as_ref(),
            request.grantee_service_principal.as_ref(),
        )?;
        if matches!(grantee, Some(GrantPrincipal::Service(_))) {
            return Err(only_for_services("GranteeServicePrincipal"));
        }
        let only = request.grant_id.as_deref().map(parse_grant_id).transpose()?;
        let key_id = entry.record.key_id;
        let who = request.grantee_principal.as_deref().unwrap_or("-");
        let scope = format!("{key_id}/{who}/{}", request.grant_id.as_deref().unwrap_or("-"));
        let pages = Pages { operation: "ListGrants", scope: &scope };
        let after = pages.after(request.marker.as_deref())?;
        let after = after.map(|id| GrantId::parse(&id)).transpose().map_err(|_foreign| KmsError::InvalidMarker)?;
        let name = |grant: &GrantListEntry| grant.grant_id.to_string();
        let (grants, next_marker): (Vec<_>, _) = self.published().read(|regional, control| {
            let directory = control.identities();
            let entry = |grant: &Arc<GrantRecord>| self.grant_entry(grant, directory);
            // A grant to an earlier principal of the same name does not belong to this grantee.
            let is_wanted = |grant: &GrantListEntry| grantee.as_ref().is_none_or(|wanted| *wanted == grant.grantee);
            match (&only, &grantee) {
                (Some(grant_id), _) => {
                    let found = regional.grant(&key_id, grant_id).map(entry).filter(is_wanted);
                    (found.into_iter().collect(), None)
                }
                (None, Some(grantee)) => {
                    let mut grants = Vec::new();
                    for stored in self.stored_names(grantee, directory) {
                        let own = regional.grants_of_grantee(&key_id, &stored, after).map(entry).filter(is_wanted);
                        grants.extend(own.take(size + 1));
                    }
                    grants.sort_by_key(|grant| grant.grant_id);
                    pages.take(size, grants.into_iter(), name)
                }
                (None, None) => pages.take(size, regional.grants_of(&key_id, after).map(entry), name),
            }
        });
        if only.is_some() && grants.is_empty() {
            self.published().check_complete()?;
        }
        Ok(ListGrantsResponse { grants, next_marker })
    }
}

/// Returns the error for a filter that only AWS services can use. AWS's code and text are not verified.
pub(crate) fn only_for_services(member: &str) -> KmsError {
    KmsError::AccessDenied(format!("The {member} filter can be used only by callers in a service principal."))
}
