//! This process's certificate and key, reloaded when their files are replaced.
//!
//! Every handshake compares the certificate file with the certificate in use, so listeners and
//! connectors follow a rotation without a restart. Open connections are not affected. A rotation
//! replaces two files: until they match again, the previous pair stays in use.

use super::verify::identity_of;
use crate::{LinkError, PeerIdentity, lock};
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, SignatureScheme};
use std::fmt::Display;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

/// Certificates of this process that were loaded from files and may still be in use.
static LOADED: Mutex<Vec<Weak<OwnCertificate>>> = Mutex::new(Vec::new());

#[derive(Debug, PartialEq, Eq)]
struct Files {
    certificate: PathBuf,
    key: PathBuf,
}

/// The certificate that handshakes present, in both roles.
#[derive(Debug)]
pub(super) struct OwnCertificate {
    /// `None` for PEM texts, which never change.
    files: Option<Files>,
    /// Fixed for life: a certificate of another identity is not a renewal.
    pub(super) identity: PeerIdentity,
    in_use: Mutex<Arc<CertifiedKey>>,
}

impl OwnCertificate {
    pub(super) fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Arc<Self>, LinkError> {
        let pair = pair(certificates(certificate, "the certificate")?, key)?;
        Self::new(None, pair.ok_or_else(|| mismatch("the key", "the certificate"))?)
    }

    /// Reads the files. In the middle of a rotation it returns the pair that this process already
    /// uses from the same files, so that a migration can start at that moment.
    pub(super) fn load(certificate: &Path, key: &Path) -> Result<Arc<Self>, LinkError> {
        let files = Files { certificate: certificate.to_owned(), key: key.to_owned() };
        let pair = pair(files.read_chain()?, &files.read_key()?)?;
        let mut loaded = lock(&LOADED);
        loaded.retain(|one| one.strong_count() > 0);
        let Some(pair) = pair else {
            let mut in_use = loaded.iter().rev().filter_map(Weak::upgrade);
            let previous = in_use.find(|one| one.files.as_ref() == Some(&files));
            return previous.ok_or_else(|| mismatch(key.display(), certificate.display()));
        };
        let own = Self::new(Some(files), pair)?;
        loaded.push(Arc::downgrade(&own));
        Ok(own)
    }

    fn new(files: Option<Files>, pair: CertifiedKey) -> Result<Arc<Self>, LinkError> {
        let identity = identity_of(&pair.cert[0])
            .map_err(|why| LinkError::Credentials(format!("our own certificate: {why}")))?;
        Ok(Arc::new(Self { files, identity, in_use: Mutex::new(Arc::new(pair)) }))
    }

    fn current(&self) -> Arc<CertifiedKey> {
        let mut in_use = lock(&self.in_use);
        if let Some(renewed) = self.read_renewed(&in_use) {
            *in_use = Arc::new(renewed);
        }
        Arc::clone(&in_use)
    }

    /// `None` while the files are unchanged, unusable or half replaced.
    fn read_renewed(&self, in_use: &CertifiedKey) -> Option<CertifiedKey> {
        let files = self.files.as_ref()?;
        let chain = files.read_chain().ok().filter(|chain| *chain != in_use.cert)?;
        if identity_of(&chain[0]).ok()? != self.identity {
            return None;
        }
        pair(chain, &files.read_key().ok()?).ok()?
    }
}

impl ResolvesServerCert for OwnCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl ResolvesClientCert for OwnCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Files {
    fn read_chain(&self) -> Result<Vec<CertificateDer<'static>>, LinkError> {
        let pem = fs::read(&self.certificate).map_err(unreadable(&self.certificate))?;
        certificates(&pem, "the certificate")
    }

    fn read_key(&self) -> Result<Vec<u8>, LinkError> {
        let mode = fs::metadata(&self.key).map_err(unreadable(&self.key))?.permissions().mode();
        if mode & 0o077 != 0 {
            return Err(LinkError::Credentials(format!(
                "{} may be read by others (mode {:o}); it must be 0600",
                self.key.display(),
                mode & 0o777,
            )));
        }
        fs::read(&self.key).map_err(unreadable(&self.key))
    }
}

/// `None` if the key is valid but belongs to another certificate.
fn pair(
    chain: Vec<CertificateDer<'static>>,
    key: &[u8],
) -> Result<Option<CertifiedKey>, LinkError> {
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|e| LinkError::Credentials(format!("the key: {e}")))?;
    match CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider()) {
        Ok(pair) => Ok(Some(pair)),
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Ok(None),
        Err(cause) => Err(LinkError::Credentials(cause.to_string())),
    }
}

fn mismatch(key: impl Display, certificate: impl Display) -> LinkError {
    LinkError::Credentials(format!("{key} does not belong to {certificate}"))
}

pub(super) fn unreadable(path: &Path) -> impl FnOnce(std::io::Error) -> LinkError {
    move |cause| LinkError::Credentials(format!("{}: {cause}", path.display()))
}

pub(super) fn certificates(
    pem: &[u8],
    what: &str,
) -> Result<Vec<CertificateDer<'static>>, LinkError> {
    let found = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| LinkError::Credentials(format!("{what}: {e}")))?;
    if found.is_empty() {
        return Err(LinkError::Credentials(format!("{what}: no certificate in the file")));
    }
    Ok(found)
}
