//! Finds the endpoints, access keys and authorities in the command line's values and in AWS's files.

use crate::credentials::Known;
use http::uri::{Authority, Uri};
use kms_aws_client::process::Process;
use kms_aws_client::profiles::{FileKind, Profile, named, read_profiles};
use kms_crypto::SecretAccessKey;
use kms_tls::FileVersions;
use kms_types::{RegionName, with_causes};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use tokio_rustls::rustls::ClientConfig;

/// The AWS API of one Region, written `REGION=URL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub(crate) region: RegionName,
    pub(crate) authority: Authority,
    pub(crate) has_tls: bool,
}

impl Endpoint {
    /// Checks the URL of a Region.
    ///
    /// # Errors
    /// The reason, if the URL has more than scheme, host and port, or would send plaintext over a network without TLS.
    pub fn new(region: RegionName, url: &str) -> Result<Self, String> {
        let form = || format!("the endpoint of {region} must have the form https://HOST:PORT");
        let uri: Uri = url.parse().map_err(|_invalid| form())?;
        let is_plain =
            |it: &&Authority| it.as_str() == it.host() || (it.port().is_some() && !it.as_str().contains('@'));
        let authority = uri.authority().filter(is_plain).filter(|it| !it.host().is_empty());
        let authority = authority.filter(|_| uri.path() == "/" && uri.query().is_none()).ok_or_else(form)?.clone();
        let has_tls = uri.scheme_str().filter(|it| ["http", "https"].contains(it)).ok_or_else(form)? == "https";
        let endpoint = Self { region, authority, has_tls };
        if !has_tls && endpoint.loopback().is_none() {
            return Err(format!("the endpoint of {} needs https, because it is not on loopback", endpoint.region));
        }
        Ok(endpoint)
    }

    /// Returns the host without the brackets of an IPv6 address.
    pub(crate) fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    pub(crate) fn port(&self) -> u16 {
        self.authority.port_u16().unwrap_or(if self.has_tls { 443 } else { 80 })
    }

    pub(crate) fn is_at(&self, address: SocketAddr) -> bool {
        self.loopback() == Some(address.ip()) && self.port() == address.port()
    }

    fn loopback(&self) -> Option<IpAddr> {
        let host = if self.host() == "localhost" { "127.0.0.1" } else { self.host() };
        host.parse().ok().filter(IpAddr::is_loopback)
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (region, url) = text.split_once('=').ok_or("must have the form REGION=https://HOST:PORT")?;
        Self::new(RegionName::parse(region).map_err(|error| error.to_string())?, url)
    }
}

/// An access key of the program.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The access key ID.
    pub id: String,
    /// Its secret.
    pub secret: SecretAccessKey,
}

/// Where the settings come from. The agent itself reads no environment variable.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The Regions in order of preference. If empty, those of the profiles that are named after their Region.
    pub endpoints: Vec<Endpoint>,
    /// If not empty, only these Regions are used, in this order.
    pub regions: Vec<RegionName>,
    /// AWS's `config` file. It need not exist.
    pub config_file: Option<PathBuf>,
    /// AWS's `credentials` file. It need not exist.
    pub credentials_file: Option<PathBuf>,
    /// The profiles with the program's access keys. If empty, `default` if it exists.
    pub profiles: Vec<String>,
    /// `AWS_DEFAULT_PROFILE`. Only some SDKs read it, so it counts beside the others, and need not exist.
    pub default_profile: Option<String>,
    /// The directory that `~` means in a profile's `ca_bundle`.
    pub home: PathBuf,
    /// The directory in which the AWS CLI keeps its sessions. It need not exist.
    pub cli_cache: Option<PathBuf>,
    /// Further access keys of the program.
    pub access_keys: Vec<AccessKey>,
    /// The authorities of all Regions' certificates. If absent, `ca_bundle` of the profiles.
    pub authorities: Option<PathBuf>,
    /// The authorities if no other source names any.
    pub system_authorities: PathBuf,
}

impl Sources {
    /// Returns the name of the program's profile.
    #[must_use]
    pub fn own_profile(&self) -> &str {
        self.profiles.first().or(self.default_profile.as_ref()).map_or("default", String::as_str)
    }
}

/// What the sources say at one time.
#[derive(Debug)]
pub(crate) struct Settings {
    /// At least one.
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) authorities: Authorities,
    pub(crate) secrets: Secrets,
    pub(crate) profile: OwnProfile,
}

/// What the program's profile says beside its credentials.
#[derive(Clone, Debug)]
pub struct OwnProfile {
    /// Its `region`.
    pub region: Option<String>,
    /// Whether it has a `role_arn`.
    pub has_role: bool,
}

/// The authorities that each Region's certificate must come from, in the order of the endpoints. Plain HTTP has none.
#[derive(Clone, Debug)]
pub(crate) struct Authorities {
    pub(crate) tls: Vec<Option<Arc<ClientConfig>>>,
    files: Vec<Option<PathBuf>>,
    versions: FileVersions,
}

impl Authorities {
    fn read(files: Vec<Option<PathBuf>>) -> Result<Self, String> {
        let versions = FileVersions::of(files.iter().flatten());
        let mut tls = Vec::new();
        for file in &files {
            let config = file.as_deref().map(kms_tls::web_client_config).transpose();
            tls.push(config.map_err(|error| with_causes(&error))?.map(Arc::new));
        }
        Ok(Self { tls, files, versions })
    }

    pub(crate) fn read_if_changed(self) -> Result<Option<Self>, String> {
        if FileVersions::of(self.files.iter().flatten()) == self.versions {
            return Ok(None);
        }
        Self::read(self.files).map(Some)
    }
}

/// The program's credentials in the sources.
#[derive(Debug, Default)]
pub(crate) struct Secrets {
    /// By access key ID.
    pub(crate) access_keys: BTreeMap<String, Known>,
    /// By profile.
    pub(crate) processes: BTreeMap<String, Process>,
}

impl Secrets {
    pub(crate) fn read(sources: &Sources) -> Result<Self, String> {
        let config = read_profiles(sources.config_file.as_deref(), FileKind::Config)?;
        let credentials = read_profiles(sources.credentials_file.as_deref(), FileKind::Credentials)?;
        secrets(sources, &config, &credentials)
    }
}

impl Settings {
    pub(crate) fn read(sources: &Sources) -> Result<Self, String> {
        let config = read_profiles(sources.config_file.as_deref(), FileKind::Config)?;
        let credentials = read_profiles(sources.credentials_file.as_deref(), FileKind::Credentials)?;
        let own = sources.own_profile();
        let own_setting = |key| named(&credentials, own).chain(named(&config, own)).find_map(|it| it.get(key));

        let authority_file = |endpoint: &Endpoint| {
            let of_profile = |name: &str| named(&config, name).find_map(|it| it.get("ca_bundle")).map(Path::new);
            let file = sources.authorities.as_deref().or_else(|| of_profile(endpoint.region.as_str()));
            let file = file.or_else(|| of_profile(own)).unwrap_or(&sources.system_authorities);
            let file = file.strip_prefix("~").map_or_else(|_plain| file.to_owned(), |rest| sources.home.join(rest));
            endpoint.has_tls.then_some(file)
        };
        let endpoints = endpoints(sources, &config)?;

        Ok(Self {
            authorities: Authorities::read(endpoints.iter().map(authority_file).collect())?,
            endpoints,
            secrets: secrets(sources, &config, &credentials)?,
            profile: OwnProfile {
                region: own_setting("region").map(str::to_owned),
                has_role: own_setting("role_arn").is_some(),
            },
        })
    }
}

/// Returns the endpoint of a profile that is named after its Region. Other profiles may belong to another cluster, or to
/// AWS, which must not get plaintext.
fn endpoint_of(profile: &Profile, config: &[Profile]) -> Option<Result<Endpoint, String>> {
    let region = RegionName::parse(&profile.name).ok()?;
    let services = profile.get("services").and_then(|name| named(config, &format!("services {name}")).next());
    let url = services.and_then(|services| services.get("kms.endpoint_url")).or(profile.get("endpoint_url"))?;

    if profile.get("region").is_some_and(|other| other != profile.name) {
        tracing::warn!(profile = profile.name, "the profile's endpoint is not used, because its region is another one");
        return None;
    }
    Some(Endpoint::new(region, url))
}

fn endpoints(sources: &Sources, config: &[Profile]) -> Result<Vec<Endpoint>, String> {
    let mut all = sources.endpoints.clone();
    if all.is_empty() {
        all = config.iter().filter_map(|profile| endpoint_of(profile, config)).collect::<Result<_, _>>()?;
    }
    if all.is_empty() {
        let file = sources.config_file.as_deref().unwrap_or(Path::new("the config file")).display();
        return Err(format!("no --endpoint is given, and {file} has no [profile REGION] with an endpoint_url"));
    }
    no_repetition(all.iter().map(|endpoint| &endpoint.region))?;
    no_repetition(sources.regions.iter())?;
    if sources.regions.is_empty() {
        return Ok(all);
    }
    let find = |region: &RegionName| all.iter().find(|endpoint| endpoint.region == *region).cloned();
    sources.regions.iter().map(|region| find(region).ok_or_else(|| format!("{region} has no endpoint"))).collect()
}

fn no_repetition<'a>(mut regions: impl Iterator<Item = &'a RegionName>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    regions.find(|region| !seen.insert(*region)).map_or(Ok(()), |region| Err(format!("{region} is given twice")))
}

/// Returns the given keys and those of the profiles. A role's profile has those of its `source_profile`.
fn secrets(sources: &Sources, config: &[Profile], credentials: &[Profile]) -> Result<Secrets, String> {
    let in_files = |name: &str| named(config, name).chain(named(credentials, name));
    if let Some(missing) = sources.profiles.iter().find(|name| in_files(name).next().is_none()) {
        return Err(format!("neither the config file nor the credentials file has the profile {missing}"));
    }
    let mut waiting: Vec<&str> = sources.profiles.iter().map(String::as_str).collect();
    waiting.extend(sources.profiles.is_empty().then_some("default"));
    waiting.extend(sources.default_profile.as_deref());

    let mut found = Secrets::default();
    let mut seen = BTreeSet::new();
    while let Some(name) = waiting.pop() {
        if !seen.insert(name) {
            continue;
        }
        for profile in in_files(name) {
            waiting.extend(profile.get("source_profile"));
            if let (Some(id), Some(secret)) = (profile.get("aws_access_key_id"), profile.get("aws_secret_access_key")) {
                let known = Known::new(SecretAccessKey::new(secret.to_owned()), format!("profile {name}"));
                found.access_keys.insert(id.to_owned(), known);
            }
            if let Some(command) = profile.get("credential_process") {
                found.processes.insert(name.to_owned(), Process(command.to_owned().into()));
            }
        }
    }

    for AccessKey { id, secret } in &sources.access_keys {
        found.access_keys.insert(id.clone(), Known::new(secret.clone(), id.clone()));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\nregion = us-east-1\nendpoint_url = http://127.0.0.1:8760\n\
        aws_access_key_id = DEFAULT\naws_secret_access_key = s\n\
        [profile eu-west-1]\nregion = eu-west-1\nendpoint_url = http://127.0.0.1:2\n\
        [profile us-east-1]\nregion = us-east-1\nendpoint_url = http://127.0.0.1:1\n\
        [profile elsewhere]\nregion = sa-east-1\nendpoint_url = https://other.example\n\
        [profile role]\nsource_profile = user\n[profile user]\nsource_profile = user\n\
        aws_access_key_id = USER\naws_secret_access_key = s\n";

    fn read(bytes: &[u8], regions: &[&str], profiles: &[&str]) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("config"), bytes).unwrap();
        let settings = Settings::read(&Sources {
            config_file: Some(folder.path().join("config")),
            credentials_file: Some(folder.path().join("absent")),
            regions: regions.iter().map(|region| RegionName::parse(region).unwrap()).collect(),
            profiles: profiles.iter().map(ToString::to_string).collect(),
            ..Sources::default()
        })?;
        let regions = settings.endpoints.iter().map(|it| format!("{}:{}", it.region, it.port()));
        Ok(regions.chain(settings.secrets.access_keys.into_keys()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn only_profiles_named_after_their_region_have_endpoints_and_only_chosen_ones_have_keys() {
        let windows = format!("\u{feff}{}", CONFIG.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [CONFIG.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(read(bytes, &[], &[]).unwrap(), "eu-west-1:2 us-east-1:1 DEFAULT");
        }
        let config = CONFIG.as_bytes();
        assert_eq!(read(config, &["us-east-1"], &["role"]).unwrap(), "us-east-1:1 USER");
        assert_eq!(read(config, &["sa-east-1"], &[]).unwrap_err(), "sa-east-1 has no endpoint");
        assert_eq!(read(config, &["us-east-1", "us-east-1"], &[]).unwrap_err(), "us-east-1 is given twice");
        assert!(read(config, &[], &["absent"]).unwrap_err().ends_with("has the profile absent"));
        assert!(read(b"", &[], &[]).unwrap_err().starts_with("no --endpoint is given"));
    }

    #[test]
    fn an_endpoint_may_be_in_a_services_section_and_its_profile_needs_no_region() {
        let config = "[profile us-east-1]\nendpoint_url = http://127.0.0.1:9\nservices = us\n\
            [services us]\ns3 =\n  endpoint_url = http://127.0.0.1:8\nkms =\n  endpoint_url = http://127.0.0.1:1\n\
            [profile eu-west-1]\nendpoint_url = http://127.0.0.1:2\n\
            [profile staging]\nendpoint_url = http://127.0.0.1:3\n\
            [profile sa-east-1]\nregion = us-west-2\nendpoint_url = http://127.0.0.1:4\n";
        assert_eq!(read(config.as_bytes(), &[], &[]).unwrap(), "us-east-1:1 eu-west-1:2");
    }

    #[test]
    fn an_endpoint_needs_tls_unless_it_is_on_loopback() {
        let parse =
            |url: &str| format!("us-east-1={url}").parse::<Endpoint>().map(|it| (it.host().to_owned(), it.port()));
        assert_eq!(parse("https://kms.example/"), Ok(("kms.example".to_owned(), 443)));
        assert_eq!(parse("http://[::1]:8711"), Ok(("::1".to_owned(), 8711)));
        assert!(parse("http://kms.example").unwrap_err().contains("needs https"));
        for url in ["kms.example:1", "https://a/b", "https://a?b", "https://u:p@a:1", "https://a:99999", "ftp://a", ""]
        {
            assert!(parse(url).unwrap_err().contains("must have the form"), "{url}");
        }
    }
}
