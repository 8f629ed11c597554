//! JSON configuration files of the gate (written by an operator) and the link (written by a host
//! runner).

use novacron_transport::tls::{CredentialFiles, Credentials};
use novacron_transport::{LinkError, PeerIdentity};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::collections::HashSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// Paths of the TLS credentials and the revocation list.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Tls {
    pub cert_path: PathBuf,
    pub key_path: PathBuf,
    pub ca_path: PathBuf,
    /// The authority's `revoked.json`; the program that installs it checks its signature.
    pub revoked_path: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    pub address: IpAddr,
    pub port: u16,
}

impl Endpoint {
    pub fn socket(self) -> SocketAddr {
        SocketAddr::new(self.address, self.port)
    }
}

/// One export of the NBD server beside the gate.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeConfig {
    pub name: String,
    /// The only VM that uses the volume: epochs are counted per VM.
    pub vm: String,
    /// Unix socket of the NBD server, which exports the volume under its name.
    pub socket: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GateConfig {
    pub version: u8,
    pub listen: Endpoint,
    pub tls: Tls,
    /// For the program beside the gate that gets revocation lists and permits (runners/volume).
    pub ledger: Option<IgnoredAny>,
    /// Directory of the epoch and permit files, on the same disk as the volumes.
    pub state_dir: PathBuf,
    /// Admits no host to a volume that has had no permit yet.
    #[serde(default)]
    pub require_permits: bool,
    pub volumes: Vec<VolumeConfig>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LinkConfig {
    pub version: u8,
    pub vm: String,
    pub volume: String,
    pub server: Endpoint,
    /// `novacron://volume/NAME`, which the server's certificate must carry.
    pub server_identity: String,
    pub tls: Tls,
    /// Socket for the VMM, given to `uid`.
    pub socket: PathBuf,
    pub uid: u32,
    /// Holds the epoch of the VMM's incarnation, as digits, or `view` before it has one; read at
    /// each connection.
    pub epoch_path: PathBuf,
    /// Record that identifies this process; the link exits when it is removed or names another.
    pub record_path: PathBuf,
}

/// Reads a configuration; the error names the file.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
}

/// The authority's list, as far as it is needed here.
#[derive(Default, Deserialize)]
pub struct Revoked {
    pub serials: Vec<String>,
    #[serde(default)]
    pub entries: Vec<RevokedEntry>,
}

#[derive(Deserialize)]
pub struct RevokedEntry {
    pub serial: String,
    pub identity: String,
}

impl Revoked {
    /// Reads the current list; it is empty if the configuration names none.
    pub fn read(tls: &Tls) -> Result<Self, LinkError> {
        tls.revoked_path.as_deref().map_or_else(
            || Ok(Self::default()),
            |path| read(path).map_err(LinkError::Credentials),
        )
    }

    /// Returns the identities whose certificates were revoked since `earlier`.
    pub fn since(&self, earlier: &Self) -> HashSet<PeerIdentity> {
        let known: HashSet<&str> = earlier.serials.iter().map(String::as_str).collect();
        let fresh = self.entries.iter().filter(|one| !known.contains(one.serial.as_str()));
        fresh.filter_map(|one| one.identity.parse().ok()).collect()
    }

    /// Makes handshakes with these credentials obey the list.
    pub fn apply_to(&self, credentials: &Credentials) -> Result<(), LinkError> {
        credentials.revoked().replace(&self.serials.join("\n"))
    }
}

/// Reads certificate, key, authority and revocation list as they are now.
pub fn credentials(tls: &Tls) -> Result<Credentials, LinkError> {
    let credentials = Credentials::load(&CredentialFiles {
        ca: tls.ca_path.clone(),
        certificate: tls.cert_path.clone(),
        key: tls.key_path.clone(),
        revoked: None,
    })?;
    Revoked::read(tls)?.apply_to(&credentials)?;
    Ok(credentials)
}
