//! Why a use can stop with a Region although the key's material survives, and what repairs that.

use std::fmt;

const OR_BY_POLICY: &str = "or allow it by an identity policy.";

/// Why a Region does not serve a use, or why that is unknown. `Display` gives the sentence.
///
/// `local` is the Region that serves the use today, `region` is another one, and `key` is the caller's name for the key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members have the same meaning in all variants")]
pub enum Cause {
    /// Only one Region has the key.
    NoReplica { key: String, local: String, is_multi_region: bool },
    /// A Region lacks the key.
    NotInRegion { key: String, region: String },
    /// The key has a replica, but the alias is missing there or names another key.
    AliasDiffers { alias: String, local: String, region: String },
    /// A Region refuses the call with this error code.
    Refused { region: String, code: String },
    /// A grant allows the call in the local Region, and none does elsewhere.
    GrantOnlyLocal { key: String, local: String },
    /// A grant allows the call in the local Region but not in this Region.
    NoGrant { key: String, local: String, region: String },
    /// The caller gets a new grant for each job, which only the local Region can create.
    ShortLivedGrant { local: String },
    /// The operation reads or changes what belongs to one Region.
    OnlyLocal { operation: &'static str, local: String },
    /// The replica's key policy does not allow the call.
    KeyPolicy { key: String, local: String, region: String },
    /// A policy of the caller tests tags or aliases that the replica lacks.
    TagsOrAliases { key: String, local: String, region: String },
    /// A policy names the local Region, in an ARN or in a condition.
    RegionInPolicy { local: String, region: String },
    /// The replica is in this `KeyState`.
    KeyState { region: String, state: String },
    /// The replica lacks the material version.
    NoMaterial { region: String },
    /// The caller is only in the local Region's principals file.
    UnknownCaller { region: String },
    /// A Region's principals file has another secret for the caller's access key.
    OtherSecret { region: String },
    /// A Region may lack a secret, key or root with which the local Region verified the call. `files` is a plural noun.
    FilesMayDiffer { files: &'static str, local: String, region: String },
    /// The caller's session works, but a Region would not issue the next one.
    NoRenewal { region: String },
    /// The answer depends on something that is not on record.
    MissingFact(String),
    /// A Region does not answer.
    NoAnswer { region: String },
    /// No other Region is listed.
    NoOtherRegion,
    /// The agent lacks the secret with which the request is signed.
    UnknownAccessKey { is_session: bool },
    /// The agent cannot repeat the request, for the reason in this clause.
    NotRepeatable(String),
    /// The agent keeps a call in the Region that has refused it.
    RefusedLocally { local: String, code: String },
    /// A Region does not show the agent which key an alias names.
    AliasUnverified { alias: String, region: String },
}

impl Cause {
    /// Returns what removes the cause, as a sentence. A command is safe only after a look at the keys, so there is none.
    #[must_use]
    pub fn repair(&self) -> String {
        match self {
            Self::NoReplica { is_multi_region: true, .. } => {
                "Replicate the key to another Region, and give the replica the same alias and permissions.".to_owned()
            }
            Self::NoReplica { is_multi_region: false, .. } => {
                "Use a multi-Region key with a replica, and re-encrypt the data with it.".to_owned()
            }
            Self::NotInRegion { key, region } => {
                format!("Replicate {key} to {region}, and give the replica the same alias and permissions.")
            }
            Self::AliasDiffers { alias, local, region } => format!(
                "Let {alias} name the same key in {region} as in {local}. If programs there need it for another key, use \
                 a new alias."
            ),
            Self::GrantOnlyLocal { key, .. } => {
                format!("Create its grant on {key} in the other Regions, {OR_BY_POLICY}")
            }
            Self::NoGrant { key, region, .. } => format!("Create its grant on {key} in {region}, {OR_BY_POLICY}"),
            Self::ShortLivedGrant { .. } => {
                "Allow it by an identity policy or a lasting grant. None, if its access was meant to end.".to_owned()
            }
            Self::OnlyLocal { .. } => {
                "Let the program work without this call, and then list it as expected.".to_owned()
            }
            Self::KeyPolicy { key, region, .. } => format!("Allow it in the key policy of {key} in {region}."),
            Self::TagsOrAliases { key, region, .. } => {
                format!("Give {key} in {region} the tags or aliases that its policy tests.")
            }
            Self::RegionInPolicy { region, .. } => {
                format!(
                    "Add {region} to the ARNs or to aws:RequestedRegion in the policy of the caller, its session or the key."
                )
            }
            Self::KeyState { region, state } => match state.as_str() {
                "Disabled" => format!("Enable the key in {region}."),
                "PendingImport" => format!("Import every version of the key material in {region}."),
                "PendingDeletion" | "PendingReplicaDeletion" => {
                    format!("Cancel the deletion in {region}, and enable the key.")
                }
                _ => format!("Wait until the key is enabled in {region}."),
            },
            Self::NoMaterial { region } => format!("Import or restore every version of the key material in {region}."),
            Self::UnknownCaller { region } => {
                format!("Add the principal to principals.toml in {region}, or use a user of the cluster.")
            }
            Self::OtherSecret { region } => {
                format!("Correct principals.toml in {region}, or use a user of the cluster.")
            }
            Self::FilesMayDiffer { files, local, region } => format!("Give {region} the same {files} as {local}."),
            Self::NoRenewal { region } => {
                format!("Give {region} the same token issuers and principals, and allow it in the role's trust policy.")
            }
            Self::MissingFact(_) => "Try the call in another Region, for example with DryRun.".to_owned(),
            Self::RefusedLocally { local, .. } => {
                format!("None, if that is intended. Otherwise allow the call in {local} again.")
            }
            Self::Refused { region, code } => repair_of_refusal(region, code),
            Self::NoAnswer { region } => format!("Check {region} and the connection to it."),
            Self::NoOtherRegion => "Add a second Region.".to_owned(),
            Self::UnknownAccessKey { is_session: true } => {
                "Let the program get a new session through the agent, for example by restarting it.".to_owned()
            }
            Self::UnknownAccessKey { is_session: false } => {
                "Start the agent with the program's environment, or name its profile with --profile.".to_owned()
            }
            Self::NotRepeatable(_) => "Let an SDK sign the request, with a secret that the agent has too.".to_owned(),
            Self::AliasUnverified { region, .. } => format!("Allow the caller kms:DescribeKey in {region}."),
        }
    }
}

fn repair_of_refusal(region: &str, code: &str) -> String {
    match code {
        "AccessDeniedException" => {
            format!("Allow the call in {region} too. Each replica has its own ARN, aliases, key policy and grants.")
        }
        "NotFoundException" => format!("Name a key that {region} has. An ARN is valid only in its own Region."),
        "DisabledException" => format!("Enable the key in {region}."),
        "KMSInvalidStateException" => {
            format!("Cancel the key's deletion in {region} and enable it, or import its material.")
        }
        "UnrecognizedClientException" | "InvalidClientTokenId" => format!("Use an access key that {region} knows."),
        _ => format!("Compare this call and its key in {region} with those that succeed."),
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoReplica { key, local, is_multi_region: true } => write!(f, "{key} has no replica outside {local}."),
            Self::NoReplica { key, local, is_multi_region: false } => {
                write!(f, "{key} has no replica outside {local}. This is a single-Region key.")
            }
            Self::NotInRegion { key, region } => write!(f, "{key} has no replica in {region}."),
            Self::AliasDiffers { alias, region, .. } => {
                write!(f, "{alias} does not name the key's replica in {region}.")
            }
            Self::Refused { region, code } => write!(f, "{region} refuses the call with {code}."),
            Self::GrantOnlyLocal { local, .. } => write!(f, "Its grant exists only in {local}."),
            Self::NoGrant { region, .. } => write!(f, "Its grant is missing in {region}."),
            Self::ShortLivedGrant { local } => {
                write!(f, "Its grant has ended, and grants on this key come and go. Only {local} can create the next.")
            }
            Self::OnlyLocal { operation, local } => write!(f, "Only {local} can serve {operation}."),
            Self::KeyPolicy { region, .. } => write!(f, "The key policy in {region} does not allow it."),
            Self::TagsOrAliases { region, .. } => {
                write!(f, "Its policy tests the key's tags or aliases, and does not allow it in {region}.")
            }
            Self::RegionInPolicy { local, region } => write!(f, "A policy allows it in {local}, but not in {region}."),
            Self::KeyState { region, state } => write!(f, "The key's state in {region} is {state}."),
            Self::NoMaterial { region } => write!(f, "{region} lacks the version of the key material that it needs."),
            Self::UnknownCaller { region } => write!(f, "{region} does not know this principal."),
            Self::OtherSecret { region } => write!(f, "Its access key has another secret in {region}."),
            Self::FilesMayDiffer { files, local, region } => {
                write!(f, "The {files} in {region} may differ from those in {local}.")
            }
            Self::NoRenewal { region } => write!(f, "It works until its session ends, which {region} would not renew."),
            Self::MissingFact(fact) => write!(f, "The answer depends on something unknown: {fact}."),
            Self::NoAnswer { region } => write!(f, "{region} has not answered."),
            Self::NoOtherRegion => f.write_str("There is no other Region."),
            Self::UnknownAccessKey { is_session: false } => {
                f.write_str("The agent does not know the request's access key.")
            }
            Self::UnknownAccessKey { is_session: true } => f.write_str(
                "The agent does not know the request's access key. Its session was issued elsewhere, or before the \
                 agent started.",
            ),
            Self::NotRepeatable(reason) => write!(f, "The agent cannot repeat the request: {reason}."),
            Self::RefusedLocally { local, code } => {
                write!(f, "{local} has refused this call with {code}, and has not allowed it since.")
            }
            Self::AliasUnverified { alias, region } => {
                write!(f, "The agent needs kms:DescribeKey to see which key {alias} names in {region}.")
            }
        }
    }
}
