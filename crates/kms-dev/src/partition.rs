//! The partition of a new cluster, which its Regions' names decide.

use kms_client::{ClientError, ErrorKind};
use kms_types::{Partition, RegionName};

/// Returns the partition for a new cluster of these Regions.
///
/// # Errors
/// A usage error when AWS has Regions of these names in several partitions.
pub fn partition_for(regions: &[RegionName]) -> Result<Partition, ClientError> {
    Partition::of_regions(regions).ok_or_else(|| {
        let named = regions.iter().map(|region| format!("{region} ({})", Partition::of_region(region)));
        let named: Vec<String> = named.collect();
        ClientError::new(
            ErrorKind::InvalidArgument,
            format!(
                "a cluster has Regions of one partition of AWS, and these names belong to several: {}",
                named.join(", ")
            ),
        )
    })
}
