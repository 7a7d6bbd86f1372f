//! Divides the file descriptors that the system allows. Files, operators and other Regions take precedence.

use crate::config::Limits;

/// Open connections of the operations port; enough for a scraper and a few operators.
pub(crate) const OPERATIONS_CONNECTIONS_MAX: usize = 64;
/// Descriptors of the store, the audit log, the runtime, and calls to other Regions.
const FILES: usize = 192;
/// Fewest connections of the AWS KMS API and of gRPC, even if there are fewer descriptors.
const CONNECTIONS_MIN: usize = 16;

/// Lowers the limits on connections to the number of `descriptors`, with a warning for each lowered limit.
pub fn fit(limits: &mut Limits, descriptors: usize) {
    let (api, grpc) = permits(descriptors, limits.api_connections_max, limits.grpc_connections_max);
    lower("limits.api_connections_max", &mut limits.api_connections_max, api, descriptors);
    lower("limits.grpc_connections_max", &mut limits.grpc_connections_max, grpc, descriptors);
}

/// Divides the descriptors between the AWS KMS API and gRPC. After files and the operations port, a quarter of the rest
/// is for gRPC, which other Regions and operators use. The API gets all others.
pub(super) fn permits(descriptors: usize, api: usize, grpc: usize) -> (usize, usize) {
    let left = descriptors.saturating_sub(FILES + OPERATIONS_CONNECTIONS_MAX);
    let grpc = grpc.min((left / 4).max(CONNECTIONS_MIN));
    (api.min(left.saturating_sub(grpc).max(CONNECTIONS_MIN)), grpc)
}

fn lower(key: &str, bound: &mut usize, most: usize, open_files_max: usize) {
    if *bound > most {
        tracing::warn!(
            configured = *bound,
            lowered_to = most,
            open_files_max,
            "{key} is lowered: the limit on open files (LimitNOFILE, RLIMIT_NOFILE) allows no more"
        );
        *bound = most;
    }
}
