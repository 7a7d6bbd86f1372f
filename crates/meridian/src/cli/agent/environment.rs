//! AWS's environment variables: those that the agent reads, and those that it sets for a program.

use kms_agent::{AccessKey, Agent, Sources};
use kms_crypto::SecretAccessKey;
use kms_dev::environment::{Environment, own_region, variable, without_proxy};
use kms_node::config::system_authorities;
use std::path::PathBuf;

/// Has the agent's address for `meridian agent status`.
pub(super) const ADDRESS: &str = "MERIDIAN_AGENT";
/// Variables that name the endpoint of KMS. Vault reads only the second one.
const KMS_ENDPOINTS: [&str; 2] = ["AWS_ENDPOINT_URL_KMS", "AWS_KMS_ENDPOINT"];
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
/// With these, an SDK refuses any endpoint but AWS's own.
const AWS_ENDPOINTS_ONLY: [&str; 2] = ["AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"];
const IGNORE_ENDPOINTS: &str = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS";
/// The SDKs differ in which of these they read.
const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];

/// Returns what AWS's SDKs would find in this process's environment.
pub(crate) fn sources() -> Sources {
    let home = std::env::home_dir().map(|home| home.display().to_string());
    let path = |text: &str| expanded(text, |name| if name == "HOME" { home.clone() } else { variable(name) });
    let file = |name, usual| path(variable(name).as_deref().unwrap_or(usual));
    let own = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));

    Sources {
        config_file: Some(file("AWS_CONFIG_FILE", "~/.aws/config")),
        credentials_file: Some(file("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")),
        profiles: Vec::from_iter(variable("AWS_PROFILE")),
        default_profile: variable("AWS_DEFAULT_PROFILE"),
        home: path("~/"),
        cli_cache: Some(path("~/.aws/cli/cache")),
        access_keys: Vec::from_iter(own.map(|(id, secret)| AccessKey { id, secret: SecretAccessKey::new(secret) })),
        authorities: variable("AWS_CA_BUNDLE").as_deref().map(path),
        system_authorities: system_authorities(),
        ..Sources::default()
    }
}

/// Replaces a leading `~/`, `$NAME` and `${NAME}` as boto3 does, because a unit or an `.env` file has no shell for that.
fn expanded(path: &str, value_of: impl Fn(&str) -> Option<String>) -> PathBuf {
    let path = path.strip_prefix("~/").map_or_else(|| path.to_owned(), |rest| format!("$HOME/{rest}"));
    let mut parts = path.split('$');
    let mut result = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let name_length = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len());
        let in_braces = part.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let (name, rest) = in_braces.unwrap_or_else(|| part.split_at(name_length));
        match value_of(name) {
            Some(value) => result.extend([&value, rest]),
            None => result.extend(["$", part]),
        }
    }
    result.into()
}

/// Returns the environment that sends a program's calls to the agent, and to no proxy.
pub(super) fn for_program(agent: &Agent, profile: Option<&String>, kms_only: bool) -> Environment {
    let address = agent.address();
    let at_agent = |name: &str| (name.to_owned(), format!("http://{address}"));
    let mut set: Vec<_> = endpoint_variables(agent, kms_only).into_iter().map(at_agent).collect();
    set.push((ADDRESS.to_owned(), address.to_string()));
    set.push((IGNORE_ENDPOINTS.to_owned(), "false".to_owned()));
    set.extend(without_proxy(&address.ip().to_string()));

    // The Region concerns the program's other services too.
    let region = own_region().or_else(|| agent.profile().region.clone());
    if !kms_only || region.is_none() {
        let region = region.unwrap_or_else(|| agent.first_region().to_string());
        set.extend(REGIONS.map(|name| (name.to_owned(), variable(name).unwrap_or_else(|| region.clone()))));
    }
    if let Some(profile) = profile {
        set.extend(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].map(|name| (name.to_owned(), profile.clone())));
    }

    Environment { set, unset: Vec::from(AWS_ENDPOINTS_ONLY) }
}

/// Returns the variables that are switched on, and that the program does not get although they concern all its services.
pub(super) fn overridden() -> impl Iterator<Item = &'static str> {
    let is_on = |name: &&str| variable(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    AWS_ENDPOINTS_ONLY.into_iter().chain([IGNORE_ENDPOINTS]).filter(is_on)
}

/// Returns the variables that get the agent's address.
fn endpoint_variables(agent: &Agent, kms_only: bool) -> Vec<&'static str> {
    // A Region accepts only the sessions that Meridian has issued.
    let has_role = agent.profile().has_role || variable("AWS_ROLE_ARN").is_some();

    let mut names = Vec::from(KMS_ENDPOINTS);
    if !kms_only {
        names.extend(["AWS_ENDPOINT_URL", STS_ENDPOINT]);
    } else if has_role && variable(STS_ENDPOINT).is_none() {
        names.push(STS_ENDPOINT);
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_directory_and_known_variables_are_expanded() {
        for (path, expected) in [("~/a", "/h/a"), ("${HOME}x/$HOME", "/hx//h"), ("/a~/$NONE/${/$", "/a~/$NONE/${/$")] {
            assert_eq!(expanded(path, |name| (name == "HOME").then(|| "/h".to_owned())), PathBuf::from(expected));
        }
    }
}
