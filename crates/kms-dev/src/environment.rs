//! The environment variables with which AWS tools and `meridian` itself use a development cluster.

use super::ports;
use super::runtime_file::RuntimeFile;
use super::seed::credentials;
use anyhow::Context as _;
use std::path::Path;

/// Variables that would send a program's calls elsewhere, or change its credentials.
const UNSET: [&str; 17] = [
    "AWS_SESSION_TOKEN",
    // The former name of the session token, which boto3 and the AWS CLI still read.
    "AWS_SECURITY_TOKEN",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_ACCOUNT_ID",
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ENDPOINT_URL_KMS",
    "AWS_ENDPOINT_URL_STS",
    "AWS_ENDPOINT_URL_IAM",
    "AWS_ENDPOINT_URL_CLOUDTRAIL",
    "AWS_ENDPOINT_URL_CLOUDWATCH",
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_USE_FIPS_ENDPOINT",
    "AWS_USE_DUALSTACK_ENDPOINT",
    // Otherwise `aws` would use the development cluster, and `meridian` another one.
    "MERIDIAN_CLUSTER",
];
/// Variables that name a proxy for plain HTTP.
const PROXIES: [&str; 4] = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];

/// Changes to the environment of a shell or a program.
#[expect(missing_debug_implementations, reason = "it holds a secret key")]
pub struct Environment {
    /// Names with their values.
    pub set: Vec<(String, String)>,
    /// Names to remove.
    pub unset: &'static [&'static str],
}

impl Environment {
    /// Returns the environment for the cluster at this base port. Without `region` it names the first Region. Without
    /// `user`, a user of the seed file, it has the credentials of the first principal.
    ///
    /// # Errors
    /// Fails when the cluster has no such Region or user.
    pub fn of(cluster: &RuntimeFile, base_port: u16, region: Option<&str>, user: Option<&str>) -> anyhow::Result<Self> {
        let region = cluster.region_or_first(region)?;
        let (access_key, secret_key) = match user {
            Some(user) => credentials::find(&cluster.data_dir, user)?
                .with_context(|| format!("the cluster's seed file has no user {user}"))?,
            None => cluster.first_principal().map(|it| (it.access_key, it.secret_key.expose().to_owned()))?,
        };
        let path = |path: &Path| path.display().to_string();
        let regions: Vec<&str> = cluster.regions.iter().map(|known| known.region.as_str()).collect();
        let principal = cluster.principal_files();
        let fixed = [
            ("AWS_ENDPOINT_URL", cluster.front_door.clone()),
            ("AWS_ACCESS_KEY_ID", access_key),
            ("AWS_SECRET_ACCESS_KEY", secret_key),
            ("AWS_REGION", region.to_owned()),
            ("AWS_DEFAULT_REGION", region.to_owned()),
            (ports::VARIABLE, base_port.to_string()),
            ("MERIDIAN_CA", path(&cluster.ca)),
            ("MERIDIAN_OPERATOR_CERT", path(&cluster.operator_cert)),
            ("MERIDIAN_OPERATOR_KEY", path(&cluster.operator_key)),
            ("MERIDIAN_PRINCIPAL_CERT", path(&principal.cert)),
            ("MERIDIAN_PRINCIPAL_KEY", path(&principal.key)),
            ("MERIDIAN_REGIONS", regions.join(",")),
        ];
        let mut set: Vec<_> = fixed.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        for known in &cluster.regions {
            let suffix = known.region.to_uppercase().replace('-', "_");
            set.push((format!("MERIDIAN_ENDPOINT_{suffix}"), format!("http://{}", known.api)));
            set.push((format!("MERIDIAN_GRPC_{suffix}"), known.grpc.clone()));
        }
        let profiles = credentials::file(&cluster.data_dir);
        if profiles.exists() {
            set.push(("AWS_SHARED_CREDENTIALS_FILE".to_owned(), path(&profiles)));
        }
        if PROXIES.into_iter().any(|name| variable(name).is_some()) {
            set.extend(without_proxy("127.0.0.1"));
        }
        Ok(Self { set, unset: &UNSET })
    }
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
