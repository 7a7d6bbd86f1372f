//! Requests and responses of `AssumeRoleWithWebIdentity`, which has the token of an identity provider instead of a
//! signature. No record and no message contains the token.

use super::assume_role::{shown_request, shown_response, write_session};
use super::operation::{Shown, StsOperation};
use super::{Encoding, Form, StsFault, parameters};
use crate::Principals;
use bytes::Bytes;
use kms_audit::{Elements, Member};
use kms_service::{
    AssumeRoleError, AssumeRoleRequest, Authenticated, Caller, Identity, IdentityKind, Service, Sessions, TokenError,
};
use kms_types::{AccountId, Partition, Timestamp};

/// A request whose token is not verified yet.
pub(crate) struct WebIdentityRequest<'a> {
    account: AccountId,
    token: &'a str,
    request: AssumeRoleRequest,
}

impl<'a> WebIdentityRequest<'a> {
    /// Reads the form.
    ///
    /// # Errors
    /// [`StsFault`]: a parameter that is not supported, or every violated constraint.
    pub(crate) fn read(form: &'a Form) -> Result<Self, StsFault> {
        let (account, token, request) = parameters::with_web_identity(form)?;
        Ok(Self { account, token, request })
    }

    /// Returns the recorded part of the request, also for a refused token.
    pub(crate) fn shown(&self) -> Elements<'static> {
        shown_request(&self.request)
    }

    /// Verifies the token and returns the caller.
    ///
    /// # Errors
    /// [`StsFault::Token`].
    pub(crate) async fn authenticate(&self, principals: &Principals, now: Timestamp) -> Result<Identity, StsFault> {
        let partition = Partition::of_arn(&self.request.role_arn).unwrap_or_default();
        Ok(Identity::federated(principals.verify_token(self.token, now).await?, partition, self.account))
    }
}

/// Executes the operation; see [`StsOperation::run`].
pub(super) fn run(
    service: &Service,
    sessions: Option<&Sessions>,
    caller: Caller,
    form: &Form,
    encoding: Encoding,
    shown: &mut Shown,
) -> Result<Bytes, StsFault> {
    let request = WebIdentityRequest::read(form)?;
    shown.parameters = request.shown();
    let IdentityKind::Federated(identity) = &caller.identity().kind else {
        return Err(AssumeRoleError::Internal.into());
    };
    if identity.names_role(&request.request.role_arn) == Some(false) {
        return Err(TokenError::Role.into());
    }
    let (provider, identity, request_id) = (caller.arn().to_string(), identity.clone(), caller.request_id());
    let sessions = sessions.ok_or(AssumeRoleError::Unconfirmed)?;
    let request = parameters::with_claims(request.request, &identity)?;
    shown.parameters = shown_request(&request);
    let response = service.assume_role(sessions, Authenticated { caller, request })?;
    // The subject is in the record as the caller's name.
    shown.response = shown_response(&response)
        .text(Member::PROVIDER, provider.clone())
        .text(Member::AUDIENCE, identity.audience().to_owned());
    Ok(encoding.response(StsOperation::AssumeRoleWithWebIdentity.name(), request_id, |result| {
        write_session(&response, result);
        result.text("SubjectFromWebIdentityToken", identity.subject());
        result.text("Provider", &provider);
        result.text("Audience", identity.audience());
    }))
}
