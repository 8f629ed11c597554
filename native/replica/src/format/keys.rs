//! Key derivation: from a repository key to the key of a VM, and from that to one for each salt.
//! A VM's key needs two shares: one that all hosts have, and one that the ledger derives for it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use novacron_disk::protocol::{be32, be64};
use serde::{Deserialize, Serialize};

use super::shares::{HostKeys, Share, Shares, VmShares};
use super::{BLOCK_BYTES, Format, Salt, check_size, corrupt, salt_text};
use crate::error::{Context, DAMAGED, Error, KEY, Result, fail};
use crate::threads::lock;

pub(super) type Secret = [u8; 32];

/// Names a repository key. The default stands for format 1, in which all VMs share one key.
#[derive(Clone, Copy, Default, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyId(pub(crate) u32);

impl KeyId {
    pub(crate) fn format(self) -> Format {
        if self == Self::default() { Format::V1 } else { Format::V2 }
    }
}

/// The content of an operator's key file.
#[derive(Clone, Copy, Deserialize, Serialize, PartialEq)]
pub(crate) struct RepositoryKey(Secret);

impl RepositoryKey {
    pub(crate) fn parse(hex: &str) -> Result<Self> {
        let key = blake3::Hash::from_hex(hex).map_err(|_| Error::new(KEY, "not 64 hex digits"))?;
        Ok(Self(key.into()))
    }

    fn derive(&self, purpose: &str) -> Secret {
        blake3::derive_key(purpose, &self.0)
    }

    /// Stored in the clear, to tell a wrong key from damage. It differs by format, so that no host
    /// can forge a marker of format 1, for which it would be given the whole key.
    pub(crate) fn check(&self, format: Format) -> String {
        let purpose = format!("novacron repository {} check", format as u32);
        blake3::Hash::from(self.derive(&purpose)).to_string()
    }

    pub(crate) fn id(&self) -> KeyId {
        KeyId(be32(&self.derive("novacron repository 2 check"), 0).max(1))
    }

    fn ledger_share(&self) -> Secret {
        self.derive("novacron repository 2 ledger share")
    }

    fn host_share(&self) -> Secret {
        self.derive("novacron repository 2 host share")
    }

    fn format_1_key(&self) -> Secret {
        self.derive("novacron repository 1 cipher")
    }
}

/// What a process has of one repository key.
#[derive(Clone, Copy)]
enum Material {
    Shares { ledger: Secret, host: Secret },
    /// That of one VM, or in format 1 of all.
    VmKey(Secret),
}

fn combine(host_share: &Secret, vm_share: &[u8]) -> Secret {
    blake3::keyed_hash(host_share, vm_share).into()
}

impl Material {
    fn vm_key(self, vm: &str) -> Secret {
        match self {
            Self::VmKey(key) => key,
            Self::Shares { ledger, host } => {
                // The same as in runners/ledger/host-sight.ts.
                let share = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &ledger), vm.as_bytes());
                combine(&host, share.as_ref())
            }
        }
    }
}

enum Holder {
    /// `ring` is oldest first, and `origin` the format in which the repository was created.
    Operator { ring: Vec<RepositoryKey>, origin: Format },
    Host { vm: Option<String> },
}

pub(crate) struct Keys {
    holder: Holder,
    secrets: Mutex<BTreeMap<KeyId, Material>>,
    /// From the first key, so that digests stay comparable after a rotation.
    digest: Secret,
    /// Encrypts what this process writes.
    pub(crate) current: KeyId,
}

/// The VM that a path belongs to; empty for the repository's own objects.
pub(crate) fn vm_of(path: &str) -> &str {
    path.strip_prefix("vms/").and_then(|rest| rest.split('/').next()).unwrap_or_default()
}

impl Keys {
    /// They write format 2.
    pub(super) fn new(earlier: &[RepositoryKey], newest: RepositoryKey, origin: Format) -> Self {
        let (ring, mut secrets) = ([earlier, &[newest]].concat(), BTreeMap::new());
        for key in &ring {
            let shares = Material::Shares { ledger: key.ledger_share(), host: key.host_share() };
            secrets.insert(key.id(), shares);
        }
        if origin == Format::V1 {
            secrets.insert(KeyId::default(), Material::VmKey(ring[0].format_1_key()));
        }
        let digest = ring[0].derive("novacron repository 1 digest");
        let holder = Holder::Operator { ring, origin };
        Self { holder, secrets: Mutex::new(secrets), digest, current: newest.id() }
    }

    pub(super) fn of_format_1(key: RepositoryKey) -> Self {
        Self { current: KeyId::default(), ..Self::new(&[], key, Format::V1) }
    }

    pub(super) fn of_host(host: &HostKeys, of_vm: Option<&VmShares>) -> Result<Self> {
        let vm_shares = of_vm.map_or(&[][..], |given| &given.shares);
        let Some(&(current, _)) = host.shares.last() else { return fail(KEY, "no key shares") };
        if of_vm.is_some() && vm_shares.len() != host.shares.len() {
            return fail(KEY, "the ledger's key shares do not fit those of the hosts");
        }
        let pairs = host.shares.iter().zip(vm_shares);
        let keys = pairs.map(|((id, own), given)| (*id, combine(&own.0, &given.0)));
        let keys = keys.chain(host.format_1_key.map(|key| (KeyId::default(), key.0)));
        let secrets = Mutex::new(keys.map(|(id, key)| (id, Material::VmKey(key))).collect());
        let holder = Holder::Host { vm: of_vm.map(|given| given.vm.clone()) };
        Ok(Self { holder, secrets, digest: host.digest_key.0, current })
    }

    pub(super) fn ring(&self) -> Result<(&[RepositoryKey], Format)> {
        match &self.holder {
            Holder::Operator { ring, origin } => Ok((ring, *origin)),
            Holder::Host { .. } => fail(KEY, "a host does not have the repository's key"),
        }
    }

    /// `None` in format 1, whose hosts need the key itself.
    pub(crate) fn split(&self) -> Result<Option<Shares>> {
        let (ring, origin) = self.ring()?;
        Ok((self.current.format() == Format::V2).then(|| Shares {
            ledger_shares: ring.iter().map(|key| Share(key.ledger_share())).collect(),
            host_keys: HostKeys {
                key_check: ring[0].check(origin),
                digest_key: Share(self.digest),
                format_1_key: (origin == Format::V1).then(|| Share(ring[0].format_1_key())),
                shares: ring.iter().map(|key| (key.id(), Share(key.host_share()))).collect(),
            },
        }))
    }

    /// Keeps a host from taking the objects of another VM for damaged.
    pub(crate) fn require_for(&self, path: &str) -> Result<()> {
        match (&self.holder, vm_of(path)) {
            (_, "") => self.ring().map(drop),
            (Holder::Host { vm: own }, vm) if own.as_deref() != Some(vm) => fail(KEY, format!(
                "the ledger gives this host no keys of {vm}; it gets them while it has a copy from \
                 `novacron restore {vm} --point latest --as NAME --host HOST`"
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn knows(&self, id: KeyId) -> bool {
        lock(&self.secrets).contains_key(&id)
    }

    /// Lets it read what `later` can.
    pub(super) fn learn(&self, later: &Self) {
        lock(&self.secrets).extend(lock(&later.secrets).clone());
    }

    /// 0 for a block of zeros, and only for that.
    pub(crate) fn digest(&self, block: &[u8]) -> u64 {
        if block == [0; BLOCK_BYTES] {
            return 0;
        }
        be64(blake3::keyed_hash(&self.digest, block).as_bytes(), 0).max(1)
    }

    pub(crate) fn cipher(&self, id: KeyId, path: &str, salt: Salt) -> Result<Cipher> {
        self.require_for(path)?;
        let Some(secret) = lock(&self.secrets).get(&id).copied() else {
            let remedy = "if the key was rotated, add the repository again with the new key file";
            return fail(KEY, format!("{path} needs the unknown key {:08x}; {remedy}", id.0));
        };
        let key = blake3::keyed_hash(&secret.vm_key(vm_of(path)), salt_text(salt).as_bytes());
        let key = UnboundKey::new(&AES_256_GCM, key.as_bytes()).expect("32 bytes");
        Ok(Cipher(LessSafeKey::new(key)))
    }

    /// For something new at or below `path`.
    pub(crate) fn current_cipher(&self, path: &str, salt: Salt) -> Cipher {
        self.cipher(self.current, path, salt).expect("the current key is known")
    }
}

/// zstd, then AES-256-GCM under the key of one salt. The section number is the nonce.
pub(crate) struct Cipher(LessSafeKey);

fn nonce(section: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&section.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

impl Cipher {
    pub(crate) fn seal(&self, section: u64, name: &str, plain: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(zstd_safe::compress_bound(plain.len()));
        zstd_safe::compress(&mut bytes, plain, 1).expect("the buffer has the bound's size");
        self.0.seal_in_place_append_tag(nonce(section), Aad::from(name), &mut bytes).expect("fits");
        bytes
    }

    /// Returns the compressed section, for `expand`.
    pub(crate) fn decrypt(&self, section: u64, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = sealed.to_vec();
        let length = self.0.open_in_place(nonce(section), Aad::from(name), &mut bytes).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}

/// A valid tag does not make the stated length true: a compromised host has its VMs' keys.
pub(crate) fn expand(path: &str, packed: &[u8], bytes_max: usize) -> Result<Vec<u8>> {
    let length = zstd_safe::get_frame_content_size(packed).ok().flatten();
    let length = length.ok_or_else(|| corrupt(path))? as usize;
    check_size(DAMAGED, format_args!("a section of {path}"), length, bytes_max)?;
    let mut plain = Vec::new();
    plain.try_reserve_exact(length).context("host/exhausted", path)?;
    zstd_safe::decompress(&mut plain, packed).map_err(|_| corrupt(path))?;
    Ok(plain)
}
