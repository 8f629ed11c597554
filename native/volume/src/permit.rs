//! Permits: the ledger's signed statements of who may use a VM's volumes.
//!
//! ```text
//!   statement   novacron-volume-permit/1 VM EPOCH TURN OWNER TARGET SERVER/VOLUME,...
//!   permit      STATEMENT CERTIFICATE SIGNATURE                      both in base64
//! ```
//! `-` stands for no host. `runners/ledger/volume-permits.ts` writes them.

use data_encoding::BASE64;
use novacron_transport::PeerIdentity;
use novacron_transport::tls::Credentials;

const FORMAT: &str = "novacron-volume-permit/1";

#[derive(Clone, Debug)]
pub struct Permit {
    pub statement: String,
    pub vm: String,
    pub epoch: u64,
    /// Orders the permits of one epoch.
    pub turn: u64,
    pub owner: Option<PeerIdentity>,
    pub target: Option<PeerIdentity>,
    volumes: Vec<String>,
}

impl Permit {
    /// Reads a statement whose signature has been checked.
    pub fn parse(statement: &str) -> Option<Self> {
        let fields: Vec<&str> = statement.split(' ').collect();
        let [FORMAT, vm, epoch, turn, owner, target, volumes] = fields[..] else { return None };
        Some(Self {
            statement: statement.to_owned(),
            vm: vm.to_owned(),
            epoch: epoch.parse().ok()?,
            turn: turn.parse().ok()?,
            owner: PeerIdentity::host(owner),
            target: PeerIdentity::host(target),
            volumes: volumes.split(',').map(str::to_owned).collect(),
        })
    }

    /// Reads a permit that a ledger has signed for this volume of this server.
    pub fn verify(text: &str, vm: &str, volume: &str, own: &Credentials) -> Result<Self, String> {
        let malformed = || "the permit is malformed".to_owned();
        let fields: Vec<&str> = text.rsplitn(3, ' ').collect();
        let [signature, certificate, statement] = fields[..] else { return Err(malformed()) };
        let signature = BASE64.decode(signature.as_bytes()).map_err(|_| malformed())?;
        let certificate = BASE64.decode(certificate.as_bytes()).map_err(|_| malformed())?;
        own.verify_signed_by("ledger", &certificate, statement.as_bytes(), &signature)
            .map_err(|why| format!("no valid ledger certificate signed the permit: {why}"))?;
        let permit = Self::parse(statement).ok_or_else(malformed)?;
        let place = format!("{}/{volume}", own.identity().name());
        if permit.vm != vm || !permit.volumes.contains(&place) {
            return Err(format!("the permit is not for {place} of {vm}; check the VM's spec"));
        }
        Ok(permit)
    }

    pub fn is_after(&self, other: &Self) -> bool {
        (self.epoch, self.turn) > (other.epoch, other.turn)
    }
}
