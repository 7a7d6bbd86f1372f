//! Finds the certificate of an authority's key, which may be a company's, and copies its name into what it issues.

use super::chain::{is_root, parsed};
use crate::pem_file::Certificates;
use rcgen::string::BmpString;
use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, Issuer, KeyIdMethod, KeyPair};
use x509_parser::asn1_rs::Tag;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::x509::X509Name;

/// An authority's key with the facts of its certificate.
pub(super) struct Signer {
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// Whether its certificate has a key identifier that issued certificates can name.
    pub(super) has_key_id: bool,
    /// For an intermediate authority, the certificates between an issued one and the root, as PEM.
    pub(super) intermediates: String,
    /// The end of its certificate, in seconds since the Unix epoch.
    pub(super) ends_at: i64,
}

impl Signer {
    /// Combines a key with its certificate in a list, the one that lasts longest if there are several.
    ///
    /// # Errors
    /// A sentence about the list.
    pub(super) fn new(key: KeyPair, certificates: &Certificates) -> Result<Self, &'static str> {
        let end = |certificate: &X509Certificate<'_>| certificate.validity().not_after.timestamp();
        let own =
            parsed(&certificates.der).filter(|it| *it.public_key().subject_public_key.data == *key.public_key_raw());
        let own = own.max_by_key(end).ok_or("none of its certificates belongs to the private key beside it")?;
        let is_authority = own.basic_constraints().is_ok_and(|it| it.map_or(is_root(&own), |it| it.value.ca));
        if !is_authority || !own.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign())) {
            return Err("its certificate may not issue others: it needs CA:true and the key usage keyCertSign");
        }
        let key_id = own.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        let mut params = CertificateParams::default();
        params.distinguished_name = name_of(own.subject()).ok_or(
            "its subject repeats an attribute or has an unusual form, which Meridian cannot write; issue the \
             certificates with the CA's own tools",
        )?;
        let has_key_id = key_id.is_some();
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id.unwrap_or_default());
        let all = certificates.der.chunks(1).zip(&certificates.pem);
        let needed = all.filter(|(der, _)| !is_root(&own) && parsed(der).any(|certificate| !is_root(&certificate)));
        let intermediates = needed.map(|(_, pem)| pem.as_str()).collect();
        Ok(Self { issuer: Issuer::new(params, key), has_key_id, intermediates, ends_at: end(&own) })
    }
}

/// Converts a name so that it is written with the same bytes; `None` if the library cannot do that.
fn name_of(subject: &X509Name<'_>) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in subject.iter_attributes() {
        let bytes = attribute.attr_value().data;
        let text = || str::from_utf8(bytes).ok();
        let value = match attribute.attr_value().header.tag() {
            Tag::Utf8String => DnValue::Utf8String(text()?.to_owned()),
            Tag::PrintableString => DnValue::PrintableString(text()?.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text()?.try_into().ok()?),
            Tag::T61String => DnValue::TeletexString(text()?.try_into().ok()?),
            Tag::BmpString => DnValue::BmpString(BmpString::from_utf16be(bytes.to_vec()).ok()?),
            _ => return None,
        };
        name.push(DnType::from_oid(&attribute.attr_type().iter()?.collect::<Vec<_>>()), value);
    }
    let count = name.iter().count();
    (count == subject.iter_attributes().count() && count == subject.iter_rdn().count()).then_some(name)
}
