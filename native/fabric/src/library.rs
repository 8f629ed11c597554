//! Loads libfabric on first use and lists its providers on this host.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::net::IpAddr;
use std::ptr::{self, NonNull};
use std::sync::OnceLock;

use crate::FabricError;
use crate::ffi::{self, Fabric, FabricAttr, Info};
use crate::signals::Signals;

const NAME: &CStr = c"libfabric.so.1";

/// (version, node, service, flags, hints, found)
type GetInfo = unsafe extern "C" fn(
    u32, *const c_char, *const c_char, u64, *const Info, *mut *mut Info,
) -> c_int;
type FreeInfo = unsafe extern "C" fn(*mut Info);
type DupInfo = unsafe extern "C" fn(*const Info) -> *mut Info;
type OpenFabric = unsafe extern "C" fn(*mut FabricAttr, *mut *mut Fabric, *mut c_void) -> c_int;
type StrError = unsafe extern "C" fn(c_int) -> *const c_char;

/// The library's global functions.
pub(crate) struct Library {
    getinfo: GetInfo,
    freeinfo: FreeInfo,
    dupinfo: DupInfo,
    pub(crate) fabric: OpenFabric,
    strerror: StrError,
}

/// Network type that libfabric writes through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// InfiniBand and RoCE.
    Verbs,
    /// Amazon's Elastic Fabric Adapter.
    Efa,
    /// Any network; uses the CPU of both hosts and no RDMA card. For tests and comparisons.
    Tcp,
    /// Two processes of one host: for tests alone. A write to a target that has gone may end the
    /// process that writes.
    SharedMemory,
}

impl Provider {
    /// All providers, hardware first; hosts identify them by their index here.
    pub const ALL: [Self; 4] = [Self::Verbs, Self::Efa, Self::Tcp, Self::SharedMemory];

    /// Providers that migrations may use, best first. Shared memory cannot join two hosts and is
    /// unsafe.
    pub const FOR_MIGRATIONS: &[Self] = &[Self::Verbs, Self::Efa, Self::Tcp];

    /// Checks that this host has the provider; the error names what is missing.
    pub fn check_available(self) -> Result<(), FabricError> {
        Library::get()?.offer(self, None).map(drop)
    }

    /// Name in configuration and reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Verbs => "verbs",
            Self::Efa => "efa",
            Self::Tcp => "tcp",
            Self::SharedMemory => "shm",
        }
    }

    /// As libfabric calls what offers reliable datagrams over it.
    fn full_name(self) -> &'static str {
        match self {
            Self::Verbs => "verbs;ofi_rxm",
            Self::Tcp => "tcp;ofi_rxm",
            Self::Efa | Self::SharedMemory => self.name(),
        }
    }

    /// The inverse of `name`.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|provider| provider.name() == name)
    }

    /// Number on the wire.
    pub fn number(self) -> u16 {
        Self::ALL.iter().position(|provider| *provider == self).map_or(u16::MAX, |at| at as u16)
    }

    /// Whether its endpoints have IP addresses.
    fn has_ip(self) -> bool {
        matches!(self, Self::Verbs | Self::Tcp)
    }
}

/// Returns the usable providers of this host, hardware first; fails if libfabric is missing.
pub fn providers() -> Result<Vec<Provider>, FabricError> {
    Library::get()?;
    Ok(Provider::ALL.into_iter().filter(|provider| provider.check_available().is_ok()).collect())
}

impl Library {
    pub(crate) fn get() -> Result<&'static Self, FabricError> {
        static LOADED: OnceLock<Result<Library, String>> = OnceLock::new();
        LOADED.get_or_init(Self::load).as_ref().map_err(|text| {
            FabricError::Unavailable(format!("{text} (Debian's package is libfabric1)"))
        })
    }

    fn load() -> Result<Self, String> {
        let _signals = Signals::keep();
        let loaded = Self::open()?;
        // Providers are loaded by the first question; whatever it is answered.
        let _ = loaded.offer(Provider::Tcp, None);
        Ok(loaded)
    }

    fn open() -> Result<Self, String> {
        // SAFETY: libfabric's constructors need nothing of us; it is never closed.
        let handle = unsafe { libc::dlopen(NAME.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
        let handle = NonNull::new(handle).ok_or_else(load_error)?;
        let find = |name: &CStr| {
            // SAFETY: the handle is open and the name ends with a zero.
            let found = unsafe { libc::dlsym(handle.as_ptr(), name.as_ptr()) };
            if found.is_null() { Err(load_error()) } else { Ok(found) }
        };
        // SAFETY: the functions have these types in every libfabric of this name.
        unsafe {
            Ok(Self {
                getinfo: std::mem::transmute::<*mut c_void, GetInfo>(find(c"fi_getinfo")?),
                freeinfo: std::mem::transmute::<*mut c_void, FreeInfo>(find(c"fi_freeinfo")?),
                dupinfo: std::mem::transmute::<*mut c_void, DupInfo>(find(c"fi_dupinfo")?),
                fabric: std::mem::transmute::<*mut c_void, OpenFabric>(find(c"fi_fabric")?),
                strerror: std::mem::transmute::<*mut c_void, StrError>(find(c"fi_strerror")?),
            })
        }
    }

    /// Queries the provider's support for one-sided writes; `local` is this host's address as the
    /// peer reaches it.
    pub(crate) fn offer(
        &self,
        provider: Provider,
        local: Option<IpAddr>,
    ) -> Result<Offer, FabricError> {
        let hints = self.hints(provider)?;
        let local = local.filter(|_| provider.has_ip()).map(|address| address.to_string());
        let local = local.and_then(|address| CString::new(address).ok());
        let flags = if local.is_some() { ffi::SOURCE } else { 0 };
        let node = local.as_ref().map_or(ptr::null(), |address| address.as_ptr());
        let mut found = ptr::null_mut();
        // SAFETY: node and hints live across the call; `found` is written if it succeeds.
        let code = unsafe {
            let (service, hints) = (ptr::null(), hints.as_ptr());
            (self.getinfo)(ffi::API_VERSION, node, service, flags, hints, &raw mut found)
        };
        let info = NonNull::new(found).filter(|_| code == 0);
        info.map(|info| Offer { freeinfo: self.freeinfo, info }).ok_or_else(|| {
            let (name, reason) = (provider.name(), self.text(code.into()));
            FabricError::Unavailable(format!("no {name} on this host: {reason}"))
        })
    }

    fn hints(&self, provider: Provider) -> Result<Offer, FabricError> {
        let no_memory = || FabricError::Unavailable("libfabric has no memory".into());
        // SAFETY: without an argument it makes an empty one, with all parts that are set here;
        // strings in it are freed by free().
        unsafe {
            let info = NonNull::new((self.dupinfo)(ptr::null())).ok_or_else(no_memory)?;
            let hints = Offer { freeinfo: self.freeinfo, info };
            let info = info.as_ptr();
            (*info).caps = ffi::RMA | ffi::WRITE | ffi::REMOTE_WRITE;
            (*info).mode = ffi::CONTEXT | ffi::CONTEXT2;
            (*(*info).ep_attr).kind = ffi::EP_RDM;
            (*(*info).tx_attr).op_flags = ffi::DELIVERY_COMPLETE;
            (*(*info).domain_attr).threading = ffi::THREAD_SAFE;
            (*(*info).domain_attr).mr_mode =
                ffi::MR_LOCAL | ffi::MR_VIRT_ADDR | ffi::MR_ALLOCATED | ffi::MR_PROV_KEY;
            let name = CString::new(provider.full_name()).map_err(|_| no_memory())?;
            (*(*info).fabric_attr).prov_name = libc::strdup(name.as_ptr());
            Ok(hints)
        }
    }

    /// Words for an error number of either sign.
    fn text(&self, code: i64) -> String {
        // SAFETY: it returns a constant string for any number.
        let text = unsafe { CStr::from_ptr((self.strerror)(code.unsigned_abs() as c_int)) };
        text.to_string_lossy().into_owned()
    }

    /// Converts a libfabric return code into a result.
    pub(crate) fn check(&self, what: &'static str, code: i64) -> Result<(), FabricError> {
        if code >= 0 { Ok(()) } else { Err(self.error(what, code)) }
    }

    pub(crate) fn error(&self, what: &'static str, code: i64) -> FabricError {
        FabricError::Call { what, reason: self.text(code) }
    }
}

fn load_error() -> String {
    // SAFETY: dlerror returns a string or nothing, valid until the next call of this thread.
    let text = unsafe { libc::dlerror() };
    if text.is_null() {
        return format!("{} can't be loaded", NAME.to_string_lossy());
    }
    // SAFETY: as above.
    unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned()
}

/// A list that libfabric made.
pub(crate) struct Offer {
    freeinfo: FreeInfo,
    info: NonNull<Info>,
}

// SAFETY: it is a plain structure that only its owner changes.
unsafe impl Send for Offer {}
// SAFETY: as above.
unsafe impl Sync for Offer {}

impl Offer {
    pub(crate) fn as_ptr(&self) -> *mut Info {
        self.info.as_ptr()
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        // SAFETY: it is ours and nobody uses it any more.
        unsafe { (self.freeinfo)(self.info.as_ptr()) };
    }
}
