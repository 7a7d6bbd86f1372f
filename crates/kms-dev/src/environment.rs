//! The environment variables with which AWS tools and `meridian` itself use a development cluster.

use super::ports;
use super::runtime_file::RuntimeFile;
use super::seed::credentials;
use anyhow::Context as _;
use kms_files::{files, text_file};
use kms_node::config::system_authorities;
use std::path::{Path, PathBuf};

/// Variables that belong to other credentials than those that the program gets.
const OF_CREDENTIALS: [&str; 6] = [
    "AWS_SESSION_TOKEN",
    // The former name of the session token, which boto3 and the AWS CLI still read.
    "AWS_SECURITY_TOKEN",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_ACCOUNT_ID",
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
];
const PROFILES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];
/// The SDKs differ in which of these they read.
const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
/// Variables that would take precedence over `AWS_ENDPOINT_URL` for a service that Meridian has.
const OWN_ENDPOINTS: [&str; 5] = [
    "AWS_ENDPOINT_URL_KMS",
    "AWS_ENDPOINT_URL_STS",
    "AWS_ENDPOINT_URL_IAM",
    "AWS_ENDPOINT_URL_CLOUDTRAIL",
    "AWS_ENDPOINT_URL_CLOUDWATCH",
];
/// With one of these, an SDK calls AWS or refuses the endpoint. They are set to `false`, because a profile can have them too.
const AGAINST_ENDPOINTS: [&str; 3] =
    ["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"];
/// Variables that name a proxy.
const PROXIES: [&str; 6] = ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
/// Variables, and keys of AWS's files, that give a program credentials of its own.
const CREDENTIAL_VARIABLES: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
];
const CREDENTIAL_KEYS: [&str; 6] =
    ["aws_access_key_id", "credential_process", "role_arn", "sso_session", "sso_start_url", "login_session"];
/// The variable with the path of the cluster's seed, or no text. Only a command that the cluster runs for has it.
const SEED_VARIABLE: &str = "MERIDIAN_DEV_SEED";

/// What the person who runs a program has chosen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choices<'a> {
    /// The default Region.
    pub region: Option<&'a str>,
    /// The user of the seed whose credentials the program gets.
    pub user: Option<&'a str>,
    /// Whether only KMS goes to the cluster. The program then keeps the credentials, profiles and Region that it has.
    pub kms_only: bool,
}

/// Changes to the environment of a shell or a program.
#[expect(missing_debug_implementations, reason = "it holds a secret key")]
pub struct Environment {
    /// Names with their values.
    pub set: Vec<(String, String)>,
    /// Names to remove.
    pub unset: Vec<&'static str>,
}

impl Environment {
    /// Returns the environment for the cluster at this base port.
    ///
    /// # Errors
    /// Fails when the cluster has no such Region or user.
    pub fn of(cluster: &RuntimeFile, base_port: u16, choices: Choices<'_>) -> anyhow::Result<Self> {
        // Otherwise `aws` would use the development cluster, and `meridian` another one.
        let mut environment = Self { set: Vec::new(), unset: vec!["MERIDIAN_CLUSTER"] };
        environment.add_endpoints(cluster, choices.kms_only)?;
        environment.add_credentials(cluster, choices)?;
        environment.add_region(cluster, choices)?;
        environment.add_cluster(cluster, base_port);
        Ok(environment)
    }

    /// Returns an environment in which AWS's tools and `meridian` fail, unless a cluster starts at this base port.
    #[must_use]
    pub fn without_cluster(base_port: u16, kms_only: bool) -> Self {
        let mut environment = Self { set: Vec::new(), unset: vec!["MERIDIAN_CLUSTER"] };
        environment.point_to(&format!("http://127.0.0.1:{base_port}"), kms_only);
        environment
    }

    /// Marks this as the environment of the cluster's own command. The pytest plugin then always uses that cluster, and
    /// compares the seed with its project's.
    #[must_use]
    pub fn for_command(mut self, seed: Option<&Path>) -> Self {
        let seed = seed.and_then(|path| std::path::absolute(path).ok()).unwrap_or_default();
        self.put(SEED_VARIABLE, seed.display());
        self
    }

    fn put(&mut self, name: &str, value: impl ToString) {
        self.set.push((name.to_owned(), value.to_string()));
    }

    fn point_to(&mut self, shared_endpoint: &str, kms_only: bool) {
        if kms_only {
            self.put("AWS_ENDPOINT_URL_KMS", shared_endpoint);
        } else {
            self.put("AWS_ENDPOINT_URL", shared_endpoint);
            self.unset.extend(OWN_ENDPOINTS);
        }
        // Vault's seal reads only this one.
        self.put("AWS_KMS_ENDPOINT", shared_endpoint);
        for name in AGAINST_ENDPOINTS {
            self.put(name, false);
        }
    }

    fn add_endpoints(&mut self, cluster: &RuntimeFile, kms_only: bool) -> anyhow::Result<()> {
        self.point_to(&cluster.shared_endpoint, kms_only);
        if PROXIES.into_iter().any(|name| variable(name).is_some()) {
            self.set.extend(without_proxy("127.0.0.1"));
        }
        if cluster.has_tls() {
            let usual = variable("AWS_CA_BUNDLE").map_or_else(system_authorities, PathBuf::from);
            self.put("AWS_CA_BUNDLE", bundle(cluster, "aws-ca-bundle.pem", Some(&usual))?.display());
            // Node.js ignores the other variable.
            let extra = variable("NODE_EXTRA_CA_CERTS").map(PathBuf::from);
            self.put("NODE_EXTRA_CA_CERTS", bundle(cluster, "node-ca-bundle.pem", extra.as_deref())?.display());
        }
        Ok(())
    }

    fn add_credentials(&mut self, cluster: &RuntimeFile, choices: Choices<'_>) -> anyhow::Result<()> {
        let has_own =
            || CREDENTIAL_VARIABLES.into_iter().any(|name| variable(name).is_some()) || profile_has(&CREDENTIAL_KEYS);
        if choices.kms_only && choices.user.is_none() && has_own() {
            return Ok(());
        }

        let of_user = |user: &str| credentials::find(&cluster.data_dir, user);
        let of_seed = match choices.user {
            Some(user) => Some(of_user(user)?.with_context(|| format!("the cluster's seed file has no user {user}"))?),
            None => variable("AWS_PROFILE").as_deref().map(of_user).transpose()?.flatten(),
        };
        let (access_key, secret_key) = match of_seed {
            Some(pair) => pair,
            None => cluster.first_principal().map(|it| (it.access_key, it.secret_key.expose().to_owned()))?,
        };
        self.put("AWS_ACCESS_KEY_ID", access_key);
        self.put("AWS_SECRET_ACCESS_KEY", secret_key);
        self.unset.extend(OF_CREDENTIALS);
        if choices.kms_only {
            return Ok(());
        }

        self.unset.extend(PROFILES);
        let profiles = credentials::file(&cluster.data_dir);
        if profiles.exists() {
            self.put("AWS_SHARED_CREDENTIALS_FILE", profiles.display());
        }
        Ok(())
    }

    fn add_region(&mut self, cluster: &RuntimeFile, choices: Choices<'_>) -> anyhow::Result<()> {
        let own = own_region();
        if choices.kms_only && choices.region.is_none() && (own.is_some() || profile_has(&["region"])) {
            return Ok(());
        }

        let own = own.filter(|own| cluster.regions.iter().any(|known| known.region == *own));
        let region = cluster.region_or_first(choices.region.or(own.as_deref()))?;
        for name in REGIONS {
            self.put(name, region);
        }
        Ok(())
    }

    fn add_cluster(&mut self, cluster: &RuntimeFile, base_port: u16) {
        let principal = cluster.principal_files();
        self.put(ports::VARIABLE, base_port);
        self.put("MERIDIAN_CA", cluster.ca.display());
        self.put("MERIDIAN_OPERATOR_CERT", cluster.operator_cert.display());
        self.put("MERIDIAN_OPERATOR_KEY", cluster.operator_key.display());
        self.put("MERIDIAN_PRINCIPAL_CERT", principal.cert.display());
        self.put("MERIDIAN_PRINCIPAL_KEY", principal.key.display());

        let regions: Vec<&str> = cluster.regions.iter().map(|known| known.region.as_str()).collect();
        self.put("MERIDIAN_REGIONS", regions.join(","));
        for known in &cluster.regions {
            let suffix = known.region.to_uppercase().replace('-', "_");
            self.put(&format!("MERIDIAN_ENDPOINT_{suffix}"), cluster.url(&known.api));
            self.put(&format!("MERIDIAN_GRPC_{suffix}"), &known.grpc);
        }
    }
}

/// Returns the Region that this process's own environment names.
#[must_use]
pub fn own_region() -> Option<String> {
    REGIONS.into_iter().find_map(variable)
}

/// Returns whether the user's present profile has one of these keys, in either of AWS's files.
fn profile_has(keys: &[&str]) -> bool {
    let profile = PROFILES.into_iter().find_map(variable).unwrap_or_else(|| "default".to_owned());
    let home = std::env::home_dir().unwrap_or_default();
    let places = [("AWS_CONFIG_FILE", ".aws/config"), ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")];

    places.into_iter().any(|(name, usual)| {
        let path = variable(name).unwrap_or_else(|| format!("~/{usual}"));
        let path = path.strip_prefix("~/").map_or_else(|| PathBuf::from(&path), |rest| home.join(rest));
        text_file::read(&path).is_ok_and(|text| section_has(&zeroize::Zeroizing::new(text), &profile, keys))
    })
}

fn section_has(text: &str, profile: &str, keys: &[&str]) -> bool {
    let mut is_inside = false;
    for line in text.lines().map(str::trim) {
        if let Some((heading, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = heading.trim().trim_start_matches("profile ").trim() == profile;
        } else if is_inside && line.split_once('=').is_some_and(|(key, _)| keys.contains(&key.trim())) {
            return true;
        }
    }
    false
}

/// Writes a file with the cluster's authority and those in `others`, so that the program's other services keep working.
fn bundle(cluster: &RuntimeFile, name: &str, others: Option<&Path>) -> anyhow::Result<PathBuf> {
    let own = std::fs::read_to_string(&cluster.ca)?;
    let others = others.and_then(|path| std::fs::read_to_string(path).ok()).unwrap_or_default();
    let path = cluster.data_dir.join(name);

    let text = if others.contains(&own) { others } else { own + &others };
    files::replace(&path, text.as_bytes(), 0o644).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// Returns the variables that keep calls to a host away from a proxy. The present exceptions stay.
#[must_use]
pub fn without_proxy(host: &str) -> [(String, String); 2] {
    [("no_proxy", "NO_PROXY"), ("NO_PROXY", "no_proxy")].map(|(name, other_spelling)| {
        let hosts = match variable(name).or_else(|| variable(other_spelling)) {
            Some(hosts) if hosts == "*" || hosts.split(',').any(|exempt| exempt.trim() == host) => hosts,
            Some(hosts) => format!("{hosts},{host}"),
            None => host.to_owned(),
        };
        (name.to_owned(), hosts)
    })
}

/// Returns a variable of this process, unless it is empty.
#[must_use]
pub fn variable(name: &str) -> Option<String> {
    std::env::var_os(name)?.into_string().ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_keys_of_the_present_profile_count() {
        let config = "[default]\r\nregion=eu-west-1\r\n# role_arn = x\r\n[ profile work ] ; SSO\r\nsso_session = a\r\n";

        assert!(section_has(config, "default", &["region"]));
        assert!(!section_has(config, "default", &CREDENTIAL_KEYS));
        assert!(section_has(config, "work", &CREDENTIAL_KEYS));
        assert!(!section_has(config, "work", &["region"]));
    }
}
