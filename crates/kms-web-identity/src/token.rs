//! The verification of a token: shape, issuer, signature, audience, times.

use crate::condition_claims::{ConditionClaims, flatten};
use crate::issuer::TokenIssuer;
use crate::keys::VerificationKey;
use crate::session_claims::{SESSION_DURATION, SESSION_NAME, SessionClaims};
use crate::{TokenIssuers, es512};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::{Validation, decode, decode_header};
use kms_types::Timestamp;
use serde::Deserialize;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

/// Longest token in bytes (`clientTokenType` of the API model).
pub const TOKEN_BYTES_MAX: usize = 20_000;
/// How far the clock of an issuer may be from ours (IAM User Guide, "Create a role for OpenID Connect federation").
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5 * 60);
/// How much of an unknown issuer's URL is repeated, in characters.
const URL_SHOWN_MAX: usize = 255;
/// How much of a key ID is repeated, in characters.
const KEY_ID_SHOWN_MAX: usize = 64;
/// Longest subject, in characters (`webIdentitySubjectType` of the API model).
const SUBJECT_LENGTH_MAX: usize = 255;

/// The claims of a verified token. A request gets one only from [`TokenIssuers::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebIdentity {
    provider: String,
    subject: String,
    audience: String,
    methods: Vec<String>,
    tags: BTreeMap<String, String>,
    transitive_tag_keys: Vec<String>,
    source_identity: Option<String>,
    roles: Option<Vec<String>>,
    session_name: Option<String>,
    session_seconds: Option<u32>,
    claims: ConditionClaims,
}

/// The key that a token names. Nothing of it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenKey {
    /// The URL of a configured issuer.
    pub issuer: String,
    /// The start of `kid`; empty if the token has none.
    pub key_id: String,
}

/// Why a token is refused. `Display` is AWS's text where one is known, and never repeats the whole token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// Not a signed token, or one whose claims have the wrong types.
    #[error("The ID Token provided is not a valid JWT. (You may see this error if you sent an Access Token)")]
    NotAToken,
    /// No issuer with this URL is configured.
    #[error("No OpenIDConnect provider found in your account for {0}")]
    UnknownIssuer(String),
    /// A claim is missing that every token must have.
    #[error("Missing a required claim: {0}")]
    MissingClaim(&'static str),
    /// The issuer has no such key, or not for this algorithm.
    #[error(
        "Couldn't retrieve verification key from your identity provider,  please reference AssumeRoleWithWebIdentity \
         documentation for requirements"
    )]
    UnknownKey,
    /// The signature is not the issuer's.
    #[error("The signature of the ID Token is not valid.")]
    Signature,
    /// The token is for another audience.
    #[error("Incorrect token audience")]
    Audience,
    /// The subject has this many characters, which is too many.
    #[error("The subject of the ID Token has {0} characters, and the limit is {SUBJECT_LENGTH_MAX}.")]
    LongSubject(usize),
    /// The token names the roles that it may assume, and the requested one is not among them.
    #[error("The target role ARN is not present in the roles claim of the identity token")]
    Role,
    /// A session tag has no value, or several.
    #[error("The session tag {0} of the ID Token must have one value")]
    SessionTag(String),
    /// The name that the token gives to the session is not a valid one.
    #[error("The claim {SESSION_NAME} must have 2 to 64 letters, digits or characters of _+=,.@-")]
    SessionName,
    /// The limit that the token sets on the length of the session is not a valid one.
    #[error("The claim {SESSION_DURATION} must be a whole number of seconds from 900 to 43200")]
    SessionDuration,
    /// The token has expired.
    #[error("Token expired: current date/time {now} must be before the expiration date/time {end}")]
    Expired {
        /// Seconds since the Unix epoch.
        now: u64,
        /// `exp`, likewise.
        end: String,
    },
    /// The token was made in the future, or is for later.
    #[error("The ID Token is not valid yet: compare the clocks of the identity provider and of this Region.")]
    NotYetValid,
}

/// The claims that matter here (OpenID Connect Core 1.0 §2). Times are seconds since the Unix epoch and may have
/// fractions.
#[derive(Deserialize)]
struct Claims {
    iss: Option<String>,
    sub: Option<String>,
    aud: Option<OneOrMany>,
    azp: Option<String>,
    exp: Option<f64>,
    iat: Option<f64>,
    nbf: Option<f64>,
    amr: Option<OneOrMany>,
    #[serde(flatten)]
    of_session: SessionClaims,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl OneOrMany {
    pub(crate) fn into_vec(self) -> Vec<String> {
        match self {
            Self::One(text) => vec![text],
            Self::Many(texts) => texts,
        }
    }
}

impl TokenIssuers {
    /// Verifies a token at a time. Takes a tenth of a millisecond of computation, and less for one that no issuer
    /// signed.
    ///
    /// # Errors
    /// [`TokenError`] with the first fault.
    pub fn verify(&self, token: &str, now: Timestamp) -> Result<WebIdentity, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::NotAToken);
        }
        // Until the signature is verified, the claims only select the issuer.
        let claims: Claims = insecure_decode_claims(token).map_err(|_malformed| TokenError::NotAToken)?;
        let url = claims.iss.as_deref().ok_or(TokenError::MissingClaim("iss"))?;
        let issuer =
            self.find(url).ok_or_else(|| TokenError::UnknownIssuer(url.chars().take(URL_SHOWN_MAX).collect()))?;
        check_signature(issuer, token)?;
        let all = insecure_decode_claims(token).map_err(|_malformed| TokenError::NotAToken)?;
        judge(claims, flatten(all), issuer, now)
    }

    /// Returns the key that a token names; `None` unless it is a token of a configured issuer.
    #[must_use]
    pub fn key_of(&self, token: &str) -> Option<TokenKey> {
        let issuer = insecure_decode_claims::<Claims>(token).ok()?.iss.filter(|url| self.find(url).is_some())?;
        let key_id = match es512::SignedToken::read(token) {
            Some(signed) => signed.key_id().map(str::to_owned),
            None => decode_header(token).ok()?.kid,
        };
        Some(TokenKey { issuer, key_id: key_id.unwrap_or_default().chars().take(KEY_ID_SHOWN_MAX).collect() })
    }
}

fn check_signature(issuer: &TokenIssuer, token: &str) -> Result<(), TokenError> {
    if let Some(signed) = es512::SignedToken::read(token) {
        let keys = issuer.keys().candidates(signed.key_id(), |key| key.is_for_es512);
        return any_verifies(keys, |key| key.key.try_get_as_bytes().is_ok_and(|point| signed.is_signed_by(point)));
    }
    let header = decode_header(token).map_err(|_malformed| TokenError::NotAToken)?;
    // An extension that must be understood, and is not.
    if header.crit.is_some() {
        return Err(TokenError::NotAToken);
    }
    let keys = issuer.keys().candidates(header.kid.as_deref(), |key| key.algorithms.contains(&header.alg));
    let mut only_signature = Validation::new(header.alg);
    // The library would go by the system's clock; `judge` checks all claims.
    only_signature.required_spec_claims = HashSet::new();
    only_signature.validate_exp = false;
    only_signature.validate_aud = false;
    any_verifies(keys, |key| decode::<Claims>(token, &key.key, &only_signature).is_ok())
}

fn any_verifies(keys: Vec<&VerificationKey>, verifies: impl Fn(&VerificationKey) -> bool) -> Result<(), TokenError> {
    if keys.is_empty() {
        return Err(TokenError::UnknownKey);
    }
    if keys.into_iter().any(verifies) { Ok(()) } else { Err(TokenError::Signature) }
}

fn judge(
    claims: Claims,
    mut all: ConditionClaims,
    issuer: &TokenIssuer,
    now: Timestamp,
) -> Result<WebIdentity, TokenError> {
    let missing = TokenError::MissingClaim;
    let Claims { iss: _, sub, aud, azp, exp, iat, nbf, amr, of_session } = claims;
    let subject = sub.filter(|subject| !subject.is_empty()).ok_or(missing("sub"))?;
    let audiences = aud.ok_or(missing("aud"))?.into_vec();
    let (exp, iat) = (exp.ok_or(missing("exp"))?, iat.ok_or(missing("iat"))?);
    if subject.chars().count() > SUBJECT_LENGTH_MAX {
        return Err(TokenError::LongSubject(subject.chars().count()));
    }
    // The authorised party takes the place of the audience (IAM User Guide, "Available keys for AWS OIDC federation").
    let clients = azp.filter(|party| !party.is_empty()).map_or_else(|| audiences.clone(), |party| vec![party]);
    let meant = clients.into_iter().find(|client| issuer.audiences().contains(client));
    let audience = meant.ok_or(TokenError::Audience)?;
    let seconds = Duration::from_millis(now.millis()).as_secs_f64();
    let skew = CLOCK_SKEW_MAX.as_secs_f64();
    if seconds >= exp + skew {
        return Err(TokenError::Expired { now: now.millis() / 1_000, end: exp.to_string() });
    }
    if iat.max(nbf.unwrap_or(iat)) > seconds + skew {
        return Err(TokenError::NotYetValid);
    }
    let methods = amr.map(OneOrMany::into_vec).unwrap_or_default();
    let SessionClaims { tags, transitive_tag_keys, source_identity, roles, session_name, session_duration } =
        of_session;
    let session_name =
        session_name.map(|claim| claim.into_session_name().ok_or(TokenError::SessionName)).transpose()?;
    let session_seconds =
        session_duration.map(|claim| claim.into_session_seconds().ok_or(TokenError::SessionDuration)).transpose()?;
    let one_value = |(key, value): (String, OneOrMany)| match <[String; 1]>::try_from(value.into_vec()) {
        Ok([value]) => Ok((key, value)),
        Err(_) => Err(TokenError::SessionTag(key)),
    };
    let tags = tags.into_iter().map(one_value).collect::<Result<_, _>>()?;
    let provider = issuer.provider().to_owned();
    let verified = [
        ("sub", vec![subject.clone()]),
        ("aud", vec![audience.clone()]),
        ("oaud", audiences),
        ("amr", methods.clone()),
    ];
    all.extend(verified.map(|(name, values)| (name.to_owned(), values)));
    let roles = roles.map(OneOrMany::into_vec);
    Ok(WebIdentity {
        provider,
        subject,
        audience,
        methods,
        tags,
        transitive_tag_keys,
        source_identity,
        roles,
        session_name,
        session_seconds,
        claims: all,
    })
}

impl WebIdentity {
    /// Returns the part of a token that an audit record has, for a replay. It must never authenticate a request.
    #[must_use]
    pub fn of_record(provider: &str, subject: &str, audience: &str) -> Self {
        let claims = [("sub", subject), ("aud", audience)];
        Self {
            provider: provider.to_owned(),
            subject: subject.to_owned(),
            audience: audience.to_owned(),
            methods: Vec::new(),
            tags: BTreeMap::new(),
            transitive_tag_keys: Vec::new(),
            source_identity: None,
            roles: None,
            session_name: None,
            session_seconds: None,
            claims: claims.into_iter().map(|(name, value)| (name.to_owned(), vec![value.to_owned()])).collect(),
        }
    }

    /// Returns the provider's name in ARNs and condition keys: the issuer's URL without `https://`.
    #[must_use]
    pub fn provider(&self) -> &str {
        &self.provider
    }

    /// Returns the subject of the token (`sub`).
    #[must_use]
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Returns the configured audience of the token: `azp` if it has one, otherwise `aud`.
    #[must_use]
    pub fn audience(&self) -> &str {
        &self.audience
    }

    /// Returns every claim with its values, for conditions. `aud` is [`Self::audience`], and `oaud` the token's `aud`.
    pub fn claims(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.claims.iter().map(|(name, values)| (name.as_str(), values.as_slice()))
    }

    /// Returns whether the token names this role (`sts:RoleAuthorizedByIdp`); `None` if it names no roles.
    #[must_use]
    pub fn names_role(&self, role_arn: &str) -> Option<bool> {
        self.roles.as_ref().map(|roles| roles.iter().any(|role| role == role_arn))
    }

    /// Returns the only name that the session may have.
    #[must_use]
    pub fn session_name(&self) -> Option<&str> {
        self.session_name.as_deref()
    }

    /// Returns the longest time that the session may last, in seconds.
    #[must_use]
    pub const fn session_seconds_max(&self) -> Option<u32> {
        self.session_seconds
    }

    /// Returns the tags for the session.
    #[must_use]
    pub const fn tags(&self) -> &BTreeMap<String, String> {
        &self.tags
    }

    /// Returns the keys of the tags that further sessions inherit.
    #[must_use]
    pub fn transitive_tag_keys(&self) -> &[String] {
        &self.transitive_tag_keys
    }

    /// Returns the source identity for the session.
    #[must_use]
    pub fn source_identity(&self) -> Option<&str> {
        self.source_identity.as_deref()
    }

    /// Returns the authentication methods of the subject (`amr`), which many providers omit.
    #[must_use]
    pub fn methods(&self) -> &[String] {
        &self.methods
    }
}
