//! `meridian certificates revoke`: revokes one certificate.

use super::ClusterArgs;
use crate::cli::confirm::confirm;
use crate::output;
use anyhow::Context as _;
use kms_client::{ClientError, ErrorKind, operators};
use kms_tls::Presented;
use kms_types::{CertificateId, ClusterId};
use std::path::Path;

/// Follows a serial number to mean the certificates of every issuer.
const ANY_ISSUER: &str = "@any";
/// Fewest digits of a serial number that is taken for a random one, which no second issuer has drawn.
const RANDOM_DIGITS_MIN: usize = 14;

pub(super) fn run(certificate: &str, yes: bool, cluster: &ClusterArgs) -> anyhow::Result<()> {
    let client = cluster.connect()?;
    let id = identify(certificate, client.cluster_id())?;

    let serial = &id.serial;
    let which = if is_ambiguous(&id) { "every certificate with the serial number" } else { "the certificate" };
    confirm(&format!("Revoke {which} {serial} permanently? A node that still uses it is cut off."), yes)?;

    crate::cli::runtime()?.block_on(operators::revoke_certificate(&client, &id))?;
    output::line(format_args!("The certificate {serial} is revoked."));
    Ok(())
}

/// Returns the argument with which the command revokes this ID.
pub(super) fn argument(id: &CertificateId) -> String {
    if is_ambiguous(id) { format!("{id}{ANY_ISSUER}") } else { id.to_string() }
}

fn identify(argument: &str, cluster_id: &ClusterId) -> anyhow::Result<CertificateId> {
    let file = Path::new(argument);
    let of_any_issuer = argument.strip_suffix(ANY_ISSUER);
    let id = match CertificateId::parse(of_any_issuer.unwrap_or(argument)) {
        Ok(id) if !file.exists() => id,
        _ => {
            let chain = kms_tls::certificates(file)?;
            return Ok(Presented::from_chain(Some(&chain), cluster_id).with_context(|| argument.to_owned())?.id);
        }
    };

    if is_ambiguous(&id) && of_any_issuer.is_none() {
        let text = format!(
            "another CA may have issued the serial number {id} too. Give the certificate's file, or write \
             {id}{ANY_ISSUER} to revoke every certificate with that number"
        );
        return Err(ClientError::new(ErrorKind::InvalidArgument, text).into());
    }
    Ok(id)
}

fn is_ambiguous(id: &CertificateId) -> bool {
    id.issuer.is_none() && id.serial.as_str().len() < RANDOM_DIGITS_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_serial_number_needs_its_issuer_and_every_printed_argument_is_accepted() {
        let cluster_id = ClusterId::parse("prod").unwrap();
        assert!(identify("10:00", &cluster_id).unwrap_err().to_string().contains("1000@any"));

        for text in ["1000", "1000@00000000000000ab", "5f3a9c0e7b1d2468ace0"] {
            let id = CertificateId::parse(text).unwrap();
            assert_eq!(identify(&argument(&id), &cluster_id).unwrap(), id);
        }
    }
}
