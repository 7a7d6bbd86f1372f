//! The limit on the sealed material of a multi-Region key.

use crate::KmsError;
use kms_core::control::BOXES_MAX;

/// Checks that a key set can have this many material versions in this many Regions.
pub(super) fn check_size(versions: usize, regions: usize) -> Result<(), KmsError> {
    if versions.saturating_mul(regions) <= BOXES_MAX {
        return Ok(());
    }
    Err(KmsError::LimitExceeded(format!(
        "The key would have {versions} versions of key material in {regions} Regions. A multi-Region key can have at \
         most {BOXES_MAX} in all of its Regions together."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn versions_and_regions_both_count() {
        assert_eq!((check_size(10_000, 1), check_size(3_333, 3)), (Ok(()), Ok(())));
        for (versions, regions) in [(10_001, 1), (3_334, 3), (3_333, 4)] {
            assert_matches!(check_size(versions, regions), Err(KmsError::LimitExceeded(_)));
        }
    }
}
