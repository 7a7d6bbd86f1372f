//! The names of Regions and hosts, as the commands that write a node's directory take them.

use clap::Args;
use kms_setup::api_names::ApiNames;
use kms_types::RegionName;
use std::net::Ipv6Addr;

/// The names under which clients reach the AWS KMS API.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct ApiNameArgs {
    /// A further name or address under which clients reach the AWS KMS API, for the certificate of one Region or of all;
    /// repeat per name. A Region's first own name is its endpoint: api.url in node.toml.
    #[arg(long = "api-name", value_name = "[REGION=]NAME", value_parser = api_name)]
    api_names: Vec<(Option<RegionName>, String)>,
}

impl ApiNameArgs {
    /// Returns the names.
    pub(super) fn names(&self) -> ApiNames {
        ApiNames(self.api_names.clone())
    }
}

/// Parses `NAME` or `REGION=NAME`.
fn api_name(value: &str) -> Result<(Option<RegionName>, String), String> {
    match value.split_once('=') {
        Some((region, host)) => Ok((Some(region_name(region)?), name(host)?)),
        None => Ok((None, name(value)?)),
    }
}

/// Parses a host where `--grpc-port` is not the remedy for a port.
pub(super) fn name(host: &str) -> Result<String, String> {
    host_name(host).map_err(|_about_ports| format!("`{host}` is not a host name or address"))
}

/// Parses the name of a Region.
///
/// # Errors
/// A sentence with an example.
pub(super) fn region_name(value: &str) -> Result<RegionName, String> {
    RegionName::parse(value).map_err(|_invalid| format!("`{value}` is not a Region name such as eu-west-1"))
}

/// Checks a host name or address. Returns an IPv6 address without brackets.
///
/// # Errors
/// A sentence that says what is wrong.
pub(super) fn host_name(host: &str) -> Result<String, String> {
    let bare = host.strip_circumfix('[', ']').unwrap_or(host);
    if bare.parse::<Ipv6Addr>().is_ok() {
        return Ok(bare.to_owned());
    }
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    if host.is_empty() || !host.chars().all(plain) {
        return Err(format!("`{host}` is not a host name or address (ports are given by --grpc-port)"));
    }
    Ok(host.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_may_have_brackets_but_no_port() {
        assert_eq!(
            [host_name("[fd00::1]"), host_name("fd00::1")],
            [Ok("fd00::1".to_owned()), Ok("fd00::1".to_owned())]
        );
        for host in ["[fd00::1]:8720", "[example.net]", "example.net:8720", "[]"] {
            host_name(host).unwrap_err();
        }
    }
}
