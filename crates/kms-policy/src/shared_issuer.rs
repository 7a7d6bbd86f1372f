//! OpenID Connect issuers that all customers of a platform share. A trust policy must test the claim that names the customer.
//!
//! The issuers and their claims are from the IAM User Guide, "Identity-provider controls for shared OIDC providers".

use crate::condition::Condition;
use std::fmt;

/// A claim that tells the customers of an issuer apart.
struct TenantClaim {
    name: &'static str,
    /// The beginning that its value has for every customer.
    common_prefix: &'static str,
}

const fn subject(common_prefix: &'static str) -> TenantClaim {
    TenantClaim { name: "sub", common_prefix }
}

const fn audience(common_prefix: &'static str) -> TenantClaim {
    TenantClaim { name: "aud", common_prefix }
}

/// Azure Sentinel names the customer in the session's name, which is a condition key of its own.
const SESSION_NAME: TenantClaim = TenantClaim { name: "sts:RoleSessionName", common_prefix: "MicrosoftSentinel_" };
/// AWS accepts this claim of GitHub Actions in place of the subject.
const WORKFLOW: TenantClaim = TenantClaim { name: "job_workflow_ref", common_prefix: "" };

/// Each issuer's URL without `https://`, and the claims of which a policy must test one.
const ISSUERS: &[(&str, &[TenantClaim])] = &[
    ("agent.buildkite.com", &[subject("organization:")]),
    ("api.pulumi.com/oidc", &[audience("aws:")]),
    ("app.terraform.io", &[subject("organization:")]),
    ("cognito-identity.amazonaws.com", &[audience("")]),
    ("gitlab.com", &[subject("project_path:")]),
    ("oidc-configuration.audit-log.githubusercontent.com", &[subject("https://github.com/")]),
    ("oidc.codefresh.io", &[subject("account:")]),
    ("oidc.op1.openshiftapps.com/2c51blsaqa9gkjt0o9rt11mle8mmropu", &[subject("system:serviceaccount:")]),
    ("oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb", &[subject("system:serviceaccount:")]),
    ("oidc.vercel.com", &[audience("https://vercel.com/")]),
    ("proidc.upbound.io", &[subject("mcp:")]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/22ejnvnnturfmt6km08idd0nt4hekbn7", &[subject("system:serviceaccount:")]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/23e3sd27sju1hoou6ohfs68vbno607tr", &[subject("system:serviceaccount:")]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/23ne21h005qjl3n33d8dui5dlrmv2tmg", &[subject("system:serviceaccount:")]),
    ("rh-oidc.s3.us-east-1.amazonaws.com/24jrf12m5dj7ljlfb4ta2frhrcoadm26", &[subject("system:serviceaccount:")]),
    ("sandboxes.cloud", &[audience("")]),
    ("scalr.io", &[subject("account:")]),
    ("sts.windows.net/33e01921-4d64-4f8c-a055-5bdaffd5e33d", &[SESSION_NAME]),
    ("studio.datachain.ai/api", &[subject("credentials:")]),
    ("token.actions.githubusercontent.com", &[subject("repo:"), WORKFLOW]),
    ("tokens.cloud.shisho.dev", &[subject("job:")]),
    ("vstoken.actions.githubusercontent.com", &[subject("repo:"), WORKFLOW]),
];

/// A shared issuer whose every customer a statement admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenIssuer {
    /// The issuer's URL without `https://`.
    pub issuer: String,
    /// The condition key that the statement must test.
    pub key: String,
}

impl OpenIssuer {
    /// Returns the issuer of a `Federated` principal if it is shared, and no condition limits the statement to named customers.
    pub(crate) fn of(provider: &str, conditions: &[Condition]) -> Option<Self> {
        let issuer = provider.split_once(":oidc-provider/").map_or(provider, |(_, name)| name);
        let (_, claims) = ISSUERS.iter().find(|(known, _)| known.eq_ignore_ascii_case(issuer.trim_end_matches('/')))?;

        let is_tested = |claim: &TenantClaim| {
            let key = claim.key(issuer);
            // Every token has the other claims, so an operator such as `ForAllValues:StringLike` tests them too.
            let may_be_absent = claim.name == WORKFLOW.name;
            conditions.iter().any(|condition| {
                condition.narrows(&key, claim.common_prefix)
                    && !(may_be_absent && condition.key_that_may_be_absent().is_some())
            })
        };
        if claims.iter().any(is_tested) {
            return None;
        }
        Some(Self { issuer: issuer.to_owned(), key: claims.first()?.key(issuer) })
    }
}

impl TenantClaim {
    fn key(&self, issuer: &str) -> String {
        if self.name == SESSION_NAME.name { self.name.to_owned() } else { format!("{issuer}:{}", self.name) }
    }
}

impl fmt::Display for OpenIssuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { issuer, key } = self;
        write!(
            f,
            "Every customer of {issuer} gets its tokens, so a statement that trusts it must test {key} with StringEquals or \
             StringLike. Each value must name your organisation before any wildcard."
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::{DocumentKind, PolicyDocument, PolicyError};
    use std::assert_matches;

    const GITHUB: &str = "token.actions.githubusercontent.com";

    fn trust(issuer: &str, operator: &str, claim: &str, values: &str) -> String {
        format!(
            r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
                "Principal": {{"Federated": "arn:aws:iam::111122223333:oidc-provider/{issuer}"}},
                "Condition": {{"{operator}": {{"{issuer}:{claim}": {values}}}}}}}}}"#
        )
    }

    #[test]
    fn a_statement_that_admits_every_customer_is_refused_and_a_stored_one_is_reported() {
        for (issuer, operator, claim, values) in [
            (GITHUB, "StringEquals", "aud", r#""sts.amazonaws.com""#),
            (GITHUB, "StringLike", "sub", r#""*""#),
            (GITHUB, "StringLike", "sub", r#""repo:*""#),
            (GITHUB, "StringLike", "sub", r#""repo:?*/orders:*""#),
            (GITHUB, "StringLike", "sub", r#""*shop/orders*""#),
            (GITHUB, "StringLike", "sub", r#"["repo:shop/orders:*", "re*"]"#),
            (GITHUB, "StringNotEquals", "sub", r#""repo:shop/old:ref:refs/heads/main""#),
            (GITHUB, "Null", "sub", "false"),
            (GITHUB, "StringEquals", "sub", r#""${token.actions.githubusercontent.com:sub}""#),
            (GITHUB, "StringLikeIfExists", "job_workflow_ref", r#""shop/*""#),
            ("GitLab.com/", "StringEquals", "aud", r#""sts.amazonaws.com""#),
            ("api.pulumi.com/oidc", "StringLike", "sub", r#""pulumi:deploy:org:shop:*""#),
        ] {
            let text = trust(issuer, operator, claim, values);
            let refusal = PolicyDocument::parse(&text, DocumentKind::Trust);
            assert_matches!(refusal, Err(PolicyError::OpenIssuer(_)), "{text}: {refusal:?}");

            let stored = PolicyDocument::parse_stored(&text, DocumentKind::Trust).unwrap();
            assert_eq!(stored.open_issuer().unwrap().issuer, issuer);
        }
    }

    #[test]
    fn a_statement_that_names_a_customer_or_a_private_issuer_is_accepted() {
        for (issuer, operator, claim, values) in [
            (GITHUB, "StringEquals", "sub", r#""repo:shop/orders:ref:refs/heads/main""#),
            (GITHUB, "StringLike", "SUB", r#"["repo:shop/*", "repo:bank/ledger:*"]"#),
            (GITHUB, "ForAllValues:StringLike", "sub", r#""repo:shop/*""#),
            (GITHUB, "StringLike", "job_workflow_ref", r#""shop/workflows/*""#),
            ("api.pulumi.com/oidc", "StringEquals", "aud", r#""aws:shop""#),
            ("token.actions.githubusercontent.com/shop", "StringEquals", "aud", r#""sts.amazonaws.com""#),
            ("gitlab.example.com", "StringEquals", "aud", r#""sts.amazonaws.com""#),
        ] {
            let text = trust(issuer, operator, claim, values);
            assert_eq!(PolicyDocument::parse(&text, DocumentKind::Trust).unwrap().open_issuer(), None);
        }

        let denial = trust(GITHUB, "StringEquals", "aud", r#""other""#).replace("Allow", "Deny");
        PolicyDocument::parse(&denial, DocumentKind::Trust).unwrap();
    }
}
