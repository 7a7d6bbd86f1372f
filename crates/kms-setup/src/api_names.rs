//! The names under which clients reach the AWS KMS API.

use crate::node_directory::with_port;
use kms_types::RegionName;

/// Further names of the API, each for one Region or for all.
#[derive(Clone, Debug, Default)]
pub struct ApiNames(pub Vec<(Option<RegionName>, String)>);

impl ApiNames {
    /// Returns the names that are given for one Region, or for `None` those without a Region.
    pub(crate) fn given_for(&self, region: Option<&RegionName>) -> Vec<String> {
        let given = self.0.iter().filter(|(of, _)| of.as_ref() == region);
        given.map(|(_, name)| name.clone()).collect()
    }

    /// Returns all names for a Region's certificate, its own first.
    pub(crate) fn of(&self, region: &RegionName) -> Vec<String> {
        [self.given_for(Some(region)), self.given_for(None)].concat()
    }

    /// Returns the Regions that have names of their own.
    pub fn regions(&self) -> impl Iterator<Item = &RegionName> {
        self.0.iter().filter_map(|(region, _)| region.as_ref())
    }
}

/// Returns the URL of an API.
pub(crate) fn api_url(host: &str, port: u16) -> String {
    format!("https://{}", with_port(host, port))
}
