//! The option `--api-name` of `init`, `region add` and `region replace`.

use super::{host_name, region_name, with_port};
use clap::Args;
use kms_types::RegionName;

/// The names under which clients reach the AWS KMS API.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::cli) struct ApiNameArgs {
    /// A further name or address under which clients reach the AWS KMS API, for the certificate of one Region or of all;
    /// repeat per name. A Region's first own name is its endpoint: api.url in node.toml.
    #[arg(long = "api-name", value_name = "[REGION=]NAME", value_parser = api_name)]
    pub(in crate::cli) api_names: Vec<(Option<RegionName>, String)>,
}

impl ApiNameArgs {
    /// Returns the names that are given for one Region, or for `None` those without a Region.
    pub(in crate::cli) fn given_for(&self, region: Option<&RegionName>) -> Vec<String> {
        let given = self.api_names.iter().filter(|(of, _)| of.as_ref() == region);
        given.map(|(_, name)| name.clone()).collect()
    }

    /// Returns all names for a Region's certificate, its own first.
    pub(in crate::cli) fn of(&self, region: &RegionName) -> Vec<String> {
        [self.given_for(Some(region)), self.given_for(None)].concat()
    }

    /// Returns the Regions that the options name.
    pub(in crate::cli) fn regions(&self) -> impl Iterator<Item = &RegionName> {
        self.api_names.iter().filter_map(|(region, _)| region.as_ref())
    }
}

/// Returns the URL of an API.
pub(in crate::cli) fn api_url(host: &str, port: u16) -> String {
    format!("https://{}", with_port(host, port))
}

/// Parses `NAME` or `REGION=NAME`.
pub(in crate::cli) fn api_name(value: &str) -> Result<(Option<RegionName>, String), String> {
    match value.split_once('=') {
        Some((region, host)) => Ok((Some(region_name(region)?), name(host)?)),
        None => Ok((None, name(value)?)),
    }
}

/// Parses a host where `--grpc-port` is not the remedy for a port.
pub(in crate::cli) fn name(host: &str) -> Result<String, String> {
    host_name(host).map_err(|_about_ports| format!("`{host}` is not a host name or address"))
}
