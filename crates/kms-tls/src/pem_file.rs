//! PEM files as people assemble them: with byte-order marks, in UTF-16, indented, or joined without a line break.
//!
//! The libraries skip what they do not recognise, and with it certificates. Here a file is read whole or refused.

use kms_files::text_file::{self, TextFault};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fs::File;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Longest file, in bytes. A system's bundle of all public authorities has a tenth of it.
const FILE_BYTES_MAX: usize = 4 << 20;
const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// Why a PEM file cannot be used. The text never quotes a key.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {what} from {path}: {fault}")]
pub struct PemError {
    what: &'static str,
    path: PathBuf,
    fault: PemFault,
}

#[derive(Debug, thiserror::Error)]
enum PemFault {
    #[error(transparent)]
    File(TextFault),
    #[error("line {0} is not UTF-8 text; save the file as PEM in UTF-8, not as DER or PKCS #12")]
    NotText(usize),
    #[error("line {0} belongs to a damaged or incomplete PEM section")]
    Damaged(usize),
    #[error("line {0} begins a section {1}; convert it to CERTIFICATE (openssl x509, or openssl pkcs7 -print_certs)")]
    OtherForm(usize, String),
    #[error("the private key is encrypted; remove its password (openssl pkey -in FILE -out NEW)")]
    Encrypted,
    #[error("it has no PEM section with one")]
    Missing,
}

impl From<TextFault> for PemFault {
    fn from(fault: TextFault) -> Self {
        match fault {
            TextFault::Encoding(line) => Self::NotText(line),
            TextFault::Io(_) | TextFault::TooLong { .. } => Self::File(fault),
        }
    }
}

/// One section, as the libraries expect it.
struct Section {
    line: usize,
    label: String,
    pem: Zeroizing<String>,
}

/// The certificates of a file, in its order. There is at least one.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// Each of them as DER.
    pub der: Vec<CertificateDer<'static>>,
    /// Each of them as plain PEM.
    pub pem: Vec<String>,
}

/// Reads all certificates of a file. Keys and revocation lists beside them are ignored.
///
/// # Errors
/// [`PemError`] with the line of a section that cannot be read.
pub fn certificates(path: &Path) -> Result<Certificates, PemError> {
    let found = read(path).and_then(|text| certificates_in(&text));
    found.map_err(|fault| PemError { what: "certificates", path: path.to_owned(), fault })
}

/// Reads the first private key of a file.
///
/// # Errors
/// [`PemError`], also for an encrypted key.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, PemError> {
    let found = read(path).and_then(|text| private_key_in(&text));
    found.map_err(|fault| PemError { what: "a private key", path: path.to_owned(), fault })
}

fn read(path: &Path) -> Result<Zeroizing<String>, PemFault> {
    let file = File::open(path).map_err(TextFault::Io)?;
    Ok(text_file::decode(&text_file::read_bytes(&file, FILE_BYTES_MAX)?)?)
}

fn certificates_in(text: &str) -> Result<Certificates, PemFault> {
    let mut found = Certificates { der: Vec::new(), pem: Vec::new() };
    for Section { line, label, pem } in sections(text)? {
        if label == "CERTIFICATE" {
            let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_hidden| PemFault::Damaged(line))?;
            found.der.push(der);
            found.pem.push(pem.to_string());
        } else if label.ends_with("CERTIFICATE") || matches!(label.as_str(), "PKCS7" | "CMS") {
            return Err(PemFault::OtherForm(line, label));
        }
    }
    if found.der.is_empty() { Err(PemFault::Missing) } else { Ok(found) }
}

fn private_key_in(text: &str) -> Result<PrivateKeyDer<'static>, PemFault> {
    let sections = sections(text)?;
    let key = sections.iter().find(|section| section.label.ends_with("PRIVATE KEY")).ok_or(PemFault::Missing)?;
    // PKCS #8 has a label for it, and OpenSSL's older form a header.
    if key.label.starts_with("ENCRYPTED") || key.pem.contains(",ENCRYPTED") {
        return Err(PemFault::Encrypted);
    }
    PrivateKeyDer::from_pem_slice(key.pem.as_bytes()).map_err(|_hidden| PemFault::Damaged(key.line))
}

/// Splits a text into its sections. Text between them is a comment unless it has a part of a boundary.
fn sections(text: &str) -> Result<Vec<Section>, PemFault> {
    let mut found = Vec::new();
    let mut open: Option<Section> = None;
    for (line, mut rest) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        // Such a line must not pass as a comment, because it may be part of a section in UTF-16.
        if rest.contains('\0') {
            return Err(PemFault::NotText(line));
        }

        loop {
            // Each of several joined files may begin with a byte-order mark.
            rest = rest.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            if let Some(mut section) = open.take() {
                let (body, boundary) = rest.split_at(rest.find(DASHES).unwrap_or(rest.len()));
                section.pem.extend(body.split_whitespace().flat_map(|part| [part, "\n"]));
                if boundary.is_empty() {
                    open = Some(section);
                    break;
                }
                let end = format!("{END}{}{DASHES}", section.label);
                rest = boundary.strip_prefix(&end).ok_or(PemFault::Damaged(section.line))?;
                section.pem.extend([end.as_str(), "\n"]);
                found.push(section);
            } else if let Some((label, after)) = rest.strip_prefix(BEGIN).and_then(|rest| rest.split_once(DASHES)) {
                // Sized for a key, because growth would leave copies of it behind.
                let mut pem = Zeroizing::new(String::with_capacity(if label.contains("KEY") { 16 << 10 } else { 0 }));
                pem.extend([BEGIN, label, DASHES, "\n"]);
                (open, rest) = (Some(Section { line, label: label.to_owned(), pem }), after);
            } else if !rest.starts_with('#') && (rest.contains("-BEGIN ") || rest.contains("-END ")) {
                return Err(PemFault::Damaged(line));
            } else {
                break;
            }
        }
    }
    open.map_or(Ok(found), |section| Err(PemFault::Damaged(section.line)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn section(label: &str, body: &str) -> String {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    fn read_from(bytes: &[u8]) -> Result<Vec<u8>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        let found = certificates(file.path()).map_err(|error| error.fault.to_string())?;
        Ok(found.der.iter().flat_map(|der| der.to_vec()).collect())
    }

    fn utf_16(text: &str) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn every_certificate_is_read_however_the_file_was_assembled() {
        let (one, two) = (section("CERTIFICATE", "AQID"), section("CERTIFICATE", "BAUG"));
        let commented: String = section("CERTIFICATE", "BwgJ").lines().flat_map(|line| ["# ", line, "\n"]).collect();
        for text in [
            format!("{one}{two}"),
            format!("\u{feff}{one}\u{feff}{two}"),
            format!("{}{}", one.trim_end(), two.trim_end()),
            format!("{}\u{feff}{two}", one.trim_end()),
            format!("{one}{two}").replace('\n', "\r\n    "),
            format!("{one}{two}").replace('\n', "\r"),
            format!("{one}{two}").replace('\n', " "),
            format!("subject=CN = one\n-----\n{one}{commented}{}{two}", section("PRIVATE KEY", "AAAA")),
        ] {
            assert_eq!(read_from(text.as_bytes()).unwrap(), [1, 2, 3, 4, 5, 6], "{text}");
            assert_eq!(read_from(&utf_16(&text)).unwrap(), [1, 2, 3, 4, 5, 6], "{text}");
        }
    }

    #[test]
    fn a_certificate_that_cannot_be_read_is_named_and_not_dropped() {
        let good = section("CERTIFICATE", "AQID");
        for (second, expected) in [
            (good.replacen('-', "", 1), "line 4 belongs to a damaged"),
            (good.replace("-----END CERTIFICATE-----\n", "") + &good, "line 4 belongs to a damaged"),
            (good.replace("-----END CERTIFICATE-----\n", ""), "line 4 belongs to a damaged"),
            (good.replace("-----BEGIN CERTIFICATE-----\n", ""), "line 5 belongs to a damaged"),
            (section("CERTIFICATE", "not base64!"), "line 4 belongs to a damaged"),
            (section("TRUSTED CERTIFICATE", "AQID"), "line 4 begins a section TRUSTED CERTIFICATE"),
            (section("PKCS7", "AQID"), "line 4 begins a section PKCS7"),
        ] {
            let fault = read_from(format!("{good}{second}").as_bytes()).unwrap_err();
            assert!(fault.starts_with(expected), "{second}: {fault}");
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_with_their_line() {
        let good = section("CERTIFICATE", "AQID");
        let wide = utf_16(&good);
        let der = b"\x30\x82\x01\x0a";
        for appended in [&b"M\xfcnchen\n"[..], der, &wide, &wide[2..]] {
            let fault = read_from(&[good.as_bytes(), appended].concat()).unwrap_err();
            assert!(fault.starts_with("line 4 is not UTF-8 text; save the file as PEM"), "{fault}");
        }
    }

    #[test]
    fn an_encrypted_key_is_named_as_such() {
        let older = section("EC PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAQID");
        for text in [section("ENCRYPTED PRIVATE KEY", "AQID"), older] {
            assert_matches!(private_key_in(&text), Err(PemFault::Encrypted), "{text}");
        }
        let plain = section("EC PARAMETERS", "AAAA") + &section("EC PRIVATE KEY", "AQID");
        assert_eq!(private_key_in(&plain).unwrap().secret_der(), [1, 2, 3]);
    }
}
