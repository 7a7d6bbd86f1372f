//! Settings that stop no start, and do not do what they seem to do. A start logs them, and `node --check` prints them.

use super::backups::mount;
use crate::config::{NodeConfig, Principal};

/// Returns a sentence for each.
pub(super) fn of(config: &NodeConfig, principals: &[Principal]) -> Vec<String> {
    if !config.is_witness() {
        return config.backup_folder.iter().filter_map(|folder| mount::warning(&folder.directory)).collect();
    }
    let file = config.principals_file.display();
    let secrets =
        format!("a witness needs no secret keys, and {file} has some: empty it, and replace them in the Regions");
    let xks = "a witness has no keys, so it ignores [xks]".to_owned();
    [(!principals.is_empty()).then_some(secrets), config.xks.as_ref().map(|_| xks)].into_iter().flatten().collect()
}
