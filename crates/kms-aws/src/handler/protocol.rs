//! The services of this API: which of them a request is for, its protocol, and the operations.

use crate::WireError;
use crate::cloudtrail::CloudTrailOperation;
use crate::cloudwatch::{self, CloudWatchOperation, CloudWatchProtocol};
use crate::iam::IamOperation;
use crate::sts::{Encoding, StsOperation, is_query_request};
use crate::{cbor, sigv4, tagging};
use http::Method;
use http::header::HeaderName;
use http::request::Parts;
use kms_audit::{EventSource, Operation};
use kms_service::Lane;
use kms_types::KmsOperation;
use std::borrow::Cow;

pub(super) const TARGET: HeaderName = HeaderName::from_static("x-amz-target");

/// An AWS service.
///
/// A new one needs its row in each `match` here and in `handler.rs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AwsService {
    /// Also for requests that name no known service.
    #[default]
    Kms,
    Sts,
    CloudTrail,
    CloudWatch,
    Iam,
    Tagging,
}

impl AwsService {
    /// Every service, in the order of the enum.
    pub(crate) const ALL: [Self; 6] =
        [Self::Kms, Self::Sts, Self::CloudTrail, Self::CloudWatch, Self::Iam, Self::Tagging];

    /// Returns the service that a request names in `X-Amz-Target` or its path, or else the one for which it is signed.
    pub(super) fn of(parts: &Parts) -> Self {
        if cloudwatch::rpc_operation(parts).is_some() {
            return Self::CloudWatch;
        }
        if tagging::rpc_operation(parts).is_some() {
            return Self::Tagging;
        }
        let named = parts.headers.get(TARGET).and_then(|value| value.to_str().ok());
        let named = named.and_then(|target| Self::ALL.into_iter().find(|service| service.named_in(target).is_some()));
        let signed_for = || {
            [Self::CloudTrail, Self::CloudWatch, Self::Iam, Self::Tagging]
                .into_iter()
                .find(|it| sigv4::is_signed_for(parts, it.signing_name()))
        };
        match named.or_else(signed_for) {
            Some(service) => service,
            None if is_query_request(parts) => Self::Sts,
            None => Self::Kms,
        }
    }

    /// Returns the service for which a request is signed, if Meridian lacks it and the request names none that it has.
    pub(super) fn lacking(parts: &Parts) -> Option<String> {
        let target = parts.headers.get(TARGET).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if Self::ALL.iter().any(|service| service.named_in(target).is_some()) {
            return None;
        }
        let name = sigv4::signed_service(parts)?;
        let is_name =
            (1..=64).contains(&name.len()) && name.bytes().all(|c| c.is_ascii_alphanumeric() || b"-.".contains(&c));
        let is_own = name == sigv4::XKS || Self::ALL.iter().any(|service| service.signing_name() == name);
        (is_name && !is_own).then_some(name)
    }

    /// Returns the service's name in credential scopes.
    pub(crate) const fn signing_name(self) -> &'static str {
        match self {
            Self::Kms => sigv4::KMS,
            Self::Sts => sigv4::STS,
            Self::CloudTrail => "cloudtrail",
            Self::CloudWatch => "monitoring",
            Self::Iam => "iam",
            Self::Tagging => "tagging",
        }
    }

    /// Returns the protocol in which the service answers a request.
    pub(super) fn protocol(self, parts: &Parts) -> Protocol {
        match self {
            Self::Tagging if tagging::rpc_operation(parts).is_some() => Protocol::Cbor,
            Self::Kms | Self::CloudTrail | Self::Tagging => Protocol::Json,
            Self::Sts if Encoding::accepted_by(parts) == Encoding::Json => Protocol::QueryJson,
            Self::Sts | Self::Iam => Protocol::Query,
            Self::CloudWatch => Protocol::CloudWatch(CloudWatchProtocol::of(parts)),
        }
    }

    /// Returns whether the service has an address with this method and path.
    pub(super) fn serves(self, parts: &Parts) -> bool {
        let has_method = match self {
            Self::Tagging if tagging::rpc_operation(parts).is_some() => return parts.method == Method::POST,
            Self::Kms | Self::CloudTrail | Self::Tagging => parts.method == Method::POST,
            Self::Sts | Self::Iam => parts.method == Method::POST || parts.method == Method::GET,
            Self::CloudWatch => return CloudWatchProtocol::serves(parts),
        };
        has_method && crate::path::normal(parts.uri.path()) == "/"
    }

    /// Returns the operation in a value of `X-Amz-Target` if it names this service.
    pub(super) fn named_in(self, target: &str) -> Option<&str> {
        match self {
            // The service's historical name.
            Self::Kms => target.strip_prefix("TrentService."),
            Self::Sts | Self::Iam => None,
            // SDKs write the name with or without its package.
            Self::CloudTrail => {
                let name = target.strip_prefix("com.amazonaws.cloudtrail.v20131101.").unwrap_or(target);
                name.strip_prefix("CloudTrail_20131101.")
            }
            Self::CloudWatch => cloudwatch::named_in(target),
            Self::Tagging => target.strip_prefix(tagging::TARGET_NAME)?.strip_prefix('.'),
        }
    }

    /// Returns the name of the requested operation.
    ///
    /// # Errors
    /// [`WireError::UndeterminedOperation`] unless `X-Amz-Target` names exactly one operation of this service.
    pub(super) fn requested(self, parts: &Parts) -> Result<&str, WireError> {
        let mut targets = parts.headers.get_all(TARGET).iter();
        let (Some(target), None) = (targets.next(), targets.next()) else {
            return Err(WireError::UndeterminedOperation);
        };
        target.to_str().ok().and_then(|target| self.named_in(target)).ok_or(WireError::UndeterminedOperation)
    }

    /// Returns an operation of this service for an audit record.
    pub(super) fn audited(self, name: &str) -> Operation<'static> {
        // CloudTrail records the operations that Meridian serves of STS, CloudTrail and CloudWatch as read-only.
        let (source, read_only) = match self {
            Self::Kms => {
                return KmsOperation::parse(name).map_or_else(|| Operation::kms(name.to_owned()), Into::into);
            }
            Self::Sts => (EventSource::Sts, StsOperation::parse(name).is_some()),
            Self::Iam => (EventSource::Iam, IamOperation::parse(name).is_some_and(IamOperation::is_read_only)),
            Self::CloudTrail => (EventSource::CloudTrail, CloudTrailOperation::parse(name).is_some()),
            Self::CloudWatch => (EventSource::CloudWatch, CloudWatchOperation::ALL.iter().any(|it| it.name() == name)),
            Self::Tagging => (EventSource::Tagging, name == tagging::GET_RESOURCES),
        };
        Operation { source, name: Cow::Owned(name.to_owned()), read_only }
    }
}

/// The protocols of the services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// AWS JSON 1.1, of KMS, CloudTrail and the tagging API.
    Json,
    /// RPC v2 CBOR, of the tagging API.
    Cbor,
    /// AWS Query, of STS and IAM.
    Query,
    /// AWS Query with responses in JSON, for callers of STS that ask for it.
    QueryJson,
    /// One of CloudWatch's.
    CloudWatch(CloudWatchProtocol),
}

impl Protocol {
    /// Returns the protocol of a request with this head. Its response has the same protocol, also from a proxy.
    #[must_use]
    pub fn of(parts: &Parts) -> Self {
        AwsService::of(parts).protocol(parts)
    }

    /// Returns the encoding of a response of the Query protocol.
    pub(super) const fn encoding(self) -> Encoding {
        if matches!(self, Self::QueryJson) { Encoding::Json } else { Encoding::Xml }
    }

    pub(super) const fn content_type(self) -> &'static str {
        match self {
            Self::Json => "application/x-amz-json-1.1",
            Self::Cbor => cbor::CONTENT_TYPE,
            Self::Query => "text/xml",
            Self::QueryJson => "application/json",
            Self::CloudWatch(protocol) => protocol.content_type(),
        }
    }
}

/// What the head of a request determines about its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestKind {
    /// The protocol.
    pub protocol: Protocol,
    /// The slots that the request takes.
    pub(super) lane: Lane,
    pub(super) service: AwsService,
    /// The operation of KMS, if the request names exactly one.
    pub(super) operation: Option<KmsOperation>,
}

impl RequestKind {
    /// Returns the kind of a request.
    #[must_use]
    pub fn of(parts: &Parts) -> Self {
        let service = AwsService::of(parts);
        let is_kms = service == AwsService::Kms;
        let operation = is_kms.then(|| service.requested(parts).ok().and_then(KmsOperation::parse)).flatten();
        let is_immediate = match service {
            AwsService::Kms => operation.is_none_or(KmsOperation::is_read_only),
            AwsService::Sts | AwsService::Tagging => true,
            // They read files of the audit log.
            AwsService::CloudTrail | AwsService::CloudWatch => false,
            // The operation is in the body, and may be a change.
            AwsService::Iam => false,
        };
        let lane = if is_immediate { Lane::Immediate } else { Lane::Slow };
        Self { protocol: service.protocol(parts), lane, service, operation }
    }
}

/// An operation of any service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ApiOperation {
    /// Of KMS.
    Kms(KmsOperation),
    /// Of STS.
    Sts(StsOperation),
    /// Of CloudTrail.
    CloudTrail(CloudTrailOperation),
    /// Of CloudWatch.
    CloudWatch(CloudWatchOperation),
    /// Of IAM.
    Iam(IamOperation),
    /// The only one of the tagging API.
    GetResources,
}

impl ApiOperation {
    /// Returns every operation except those of IAM and the tagging API, which are too rare for metrics before their first call.
    pub fn all() -> impl Iterator<Item = Self> {
        let kms = KmsOperation::ALL.into_iter().map(Self::Kms);
        let sts = StsOperation::ALL.into_iter().map(Self::Sts);
        let cloud_trail = CloudTrailOperation::ALL.into_iter().map(Self::CloudTrail);
        kms.chain(sts).chain(cloud_trail).chain(CloudWatchOperation::ALL.into_iter().map(Self::CloudWatch))
    }

    /// Returns the operation's name in its API. No two APIs have an operation of the same name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kms(operation) => operation.name(),
            Self::Sts(operation) => operation.name(),
            Self::CloudTrail(operation) => operation.name(),
            Self::CloudWatch(operation) => operation.name(),
            Self::Iam(operation) => operation.name(),
            Self::GetResources => tagging::GET_RESOURCES,
        }
    }
}
