//! The headers that a Region and `meridian agent` exchange. No decision of a Region depends on them.

use super::{ApiOperation, InProgress};
use crate::sts::StsOperation;
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use kms_audit::Member;
use kms_service::Service;
use kms_types::{KmsOperation, RegionName};

/// Names the Region that a request was first signed for.
pub const FAILOVER_FROM: HeaderName = HeaderName::from_static("x-meridian-failover-from");
/// Replaces [`FAILOVER_FROM`] in a request that only checks whether a failover would work.
pub const FAILOVER_CHECK: HeaderName = HeaderName::from_static("x-meridian-failover-check");
/// Has the [`kms_service::KeyRegions`] of such a request in its answer, with commas between them. A request for the
/// local Region asks for them with this header, whose value is the local Region's name.
pub const KEY_REGIONS: HeaderName = HeaderName::from_static("x-meridian-key-regions");
/// Marks a request for the local Region that the agent could not sign for another Region.
pub const CANNOT_SIGN: HeaderName = HeaderName::from_static("x-meridian-cannot-sign");

pub(super) fn region_in(parts: &Parts, header: &HeaderName) -> Option<RegionName> {
    RegionName::parse(parts.headers.get(header)?.to_str().ok()?).ok()
}

/// Marks a check in its record and its outcome. Returns the value of [`KEY_REGIONS`], if the agent gets one.
pub(super) fn finish(service: &Service, parts: &Parts, request: &mut InProgress) -> Option<HeaderValue> {
    let checked = region_in(parts, &FAILOVER_CHECK);
    if let Some(local) = &checked
        && is_harmless(request)
    {
        request.record.details().checked_failover_from(local.clone());
        request.outcome.is_failover_check = true;
    }

    let local = checked.or_else(|| region_in(parts, &FAILOVER_FROM)).or_else(|| region_in(parts, &KEY_REGIONS))?;
    let keys: Vec<String> =
        service.key_regions(request.record.details(), &local).iter().map(ToString::to_string).collect();
    if keys.is_empty() { None } else { HeaderValue::try_from(keys.join(",")).ok() }
}

/// Any caller can send the header, so it must not hide a real use of a key from alerts and forecasts.
fn is_harmless(request: &InProgress) -> bool {
    use KmsOperation::{DescribeKey, GenerateRandom, GetPublicKey};

    match request.outcome.operation {
        Some(ApiOperation::Kms(DescribeKey | GenerateRandom | GetPublicKey))
        | Some(ApiOperation::Sts(StsOperation::GetCallerIdentity)) => true,
        Some(ApiOperation::Kms(operation)) => {
            operation.uses_material() && request.record.parameters.is_set(Member::DRY_RUN)
        }
        Some(ApiOperation::Sts(StsOperation::AssumeRole)) => request.record.response.is_empty(),
        Some(_) => false,
        None => !request.record.is_authenticated(),
    }
}
