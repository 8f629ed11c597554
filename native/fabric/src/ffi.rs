//! Bindings to the used part of libfabric's C interface, version 1.14 and later. Structures follow
//! its headers (`rdma/*.h`); those that libfabric allocates omit unused trailing fields. Each
//! object points to a table of its functions.

use std::ffi::{c_char, c_int, c_void};

pub(crate) const API_VERSION: u32 = 0x1_000e;

/// Endpoint capabilities and bind directions.
pub(crate) const RMA: u64 = 1 << 2;
pub(crate) const WRITE: u64 = 1 << 9;
pub(crate) const RECV: u64 = 1 << 10;
pub(crate) const TRANSMIT: u64 = 1 << 11;
pub(crate) const REMOTE_WRITE: u64 = 1 << 13;
/// A completion means that the bytes are in the target's memory.
pub(crate) const DELIVERY_COMPLETE: u64 = 1 << 28;
/// The node given to `fi_getinfo` is an address of this host.
pub(crate) const SOURCE: u64 = 1 << 57;
/// Each operation provides scratch space for the provider.
pub(crate) const CONTEXT: u64 = 1 << 59;
pub(crate) const CONTEXT2: u64 = 1 << 52;

/// Memory is registered at both ends, by its virtual address, when it exists, and the provider
/// chooses the key: what InfiniBand and RoCE need.
pub(crate) const MR_LOCAL: c_int = 1 << 2;
pub(crate) const MR_VIRT_ADDR: c_int = 1 << 4;
pub(crate) const MR_ALLOCATED: c_int = 1 << 5;
pub(crate) const MR_PROV_KEY: c_int = 1 << 6;

pub(crate) const EP_RDM: c_int = 3;
pub(crate) const THREAD_SAFE: c_int = 1;
pub(crate) const WAIT_NONE: c_int = 0;
pub(crate) const WAIT_FD: c_int = 3;
pub(crate) const CQ_FORMAT_CONTEXT: c_int = 1;
pub(crate) const ENABLE: c_int = 6;

pub(crate) const EINTR: isize = 4;
pub(crate) const EAGAIN: isize = 11;
/// The completion queue holds an error.
pub(crate) const EAVAIL: isize = 259;

#[repr(C)]
pub(crate) struct Info {
    pub(crate) next: *mut Info,
    pub(crate) caps: u64,
    pub(crate) mode: u64,
    pub(crate) addr_format: u32,
    pub(crate) src_addrlen: usize,
    pub(crate) dest_addrlen: usize,
    pub(crate) src_addr: *mut c_void,
    pub(crate) dest_addr: *mut c_void,
    pub(crate) handle: *mut Fid,
    pub(crate) tx_attr: *mut TxAttr,
    pub(crate) rx_attr: *mut c_void,
    pub(crate) ep_attr: *mut EpAttr,
    pub(crate) domain_attr: *mut DomainAttr,
    pub(crate) fabric_attr: *mut FabricAttr,
}

#[repr(C)]
pub(crate) struct TxAttr {
    pub(crate) caps: u64,
    pub(crate) mode: u64,
    pub(crate) op_flags: u64,
}

#[repr(C)]
pub(crate) struct EpAttr {
    pub(crate) kind: c_int,
    pub(crate) protocol: u32,
    pub(crate) protocol_version: u32,
    pub(crate) max_msg_size: usize,
}

#[repr(C)]
pub(crate) struct DomainAttr {
    pub(crate) domain: *mut c_void,
    pub(crate) name: *mut c_char,
    pub(crate) threading: c_int,
    pub(crate) control_progress: c_int,
    pub(crate) data_progress: c_int,
    pub(crate) resource_mgmt: c_int,
    pub(crate) av_type: c_int,
    pub(crate) mr_mode: c_int,
}

#[repr(C)]
pub(crate) struct FabricAttr {
    pub(crate) fabric: *mut c_void,
    pub(crate) name: *mut c_char,
    pub(crate) prov_name: *mut c_char,
}

/// Every object begins with this.
#[repr(C)]
pub(crate) struct Fid {
    pub(crate) class: usize,
    pub(crate) context: *mut c_void,
    pub(crate) ops: *const FidOps,
}

#[repr(C)]
pub(crate) struct FidOps {
    pub(crate) size: usize,
    pub(crate) close: unsafe extern "C" fn(*mut Fid) -> c_int,
    pub(crate) bind: unsafe extern "C" fn(*mut Fid, *mut Fid, u64) -> c_int,
    pub(crate) control: unsafe extern "C" fn(*mut Fid, c_int, *mut c_void) -> c_int,
}

#[repr(C)]
pub(crate) struct Fabric {
    pub(crate) fid: Fid,
    pub(crate) ops: *const FabricOps,
}

#[repr(C)]
pub(crate) struct FabricOps {
    pub(crate) size: usize,
    pub(crate) domain:
        unsafe extern "C" fn(*mut Fabric, *mut Info, *mut *mut Domain, *mut c_void) -> c_int,
}

#[repr(C)]
pub(crate) struct Domain {
    pub(crate) fid: Fid,
    pub(crate) ops: *const DomainOps,
    pub(crate) mr: *const MrOps,
}

#[repr(C)]
pub(crate) struct DomainOps {
    pub(crate) size: usize,
    pub(crate) av_open:
        unsafe extern "C" fn(*mut Domain, *mut AvAttr, *mut *mut Av, *mut c_void) -> c_int,
    pub(crate) cq_open:
        unsafe extern "C" fn(*mut Domain, *mut CqAttr, *mut *mut Cq, *mut c_void) -> c_int,
    pub(crate) endpoint:
        unsafe extern "C" fn(*mut Domain, *mut Info, *mut *mut Ep, *mut c_void) -> c_int,
}

#[repr(C)]
pub(crate) struct MrOps {
    pub(crate) size: usize,
    /// (domain, start, length, access, offset, key, flags, made, context)
    pub(crate) reg: unsafe extern "C" fn(
        *mut Fid, *const c_void, usize, u64, u64, u64, u64, *mut *mut Mr, *mut c_void,
    ) -> c_int,
}

#[repr(C)]
pub(crate) struct Mr {
    pub(crate) fid: Fid,
    pub(crate) descriptor: *mut c_void,
    pub(crate) key: u64,
}

#[repr(C)]
#[derive(Default)]
pub(crate) struct AvAttr {
    pub(crate) kind: c_int,
    pub(crate) rx_ctx_bits: c_int,
    pub(crate) count: usize,
    pub(crate) ep_per_node: usize,
    /// Name, map address and flags.
    pub(crate) rest: [usize; 3],
}

#[repr(C)]
pub(crate) struct Av {
    pub(crate) fid: Fid,
    pub(crate) ops: *const AvOps,
}

#[repr(C)]
pub(crate) struct AvOps {
    pub(crate) size: usize,
    pub(crate) insert: unsafe extern "C" fn(
        *mut Av, *const c_void, usize, *mut u64, u64, *mut c_void,
    ) -> c_int,
}

#[repr(C)]
#[derive(Default)]
pub(crate) struct CqAttr {
    pub(crate) size: usize,
    pub(crate) flags: u64,
    pub(crate) format: c_int,
    pub(crate) wait_obj: c_int,
    pub(crate) signaling_vector: c_int,
    pub(crate) wait_cond: c_int,
    pub(crate) wait_set: usize,
}

#[repr(C)]
pub(crate) struct Cq {
    pub(crate) fid: Fid,
    pub(crate) ops: *const CqOps,
}

#[repr(C)]
pub(crate) struct CqOps {
    pub(crate) size: usize,
    pub(crate) read: unsafe extern "C" fn(*mut Cq, *mut c_void, usize) -> isize,
    pub(crate) readfrom: *const c_void,
    pub(crate) readerr: unsafe extern "C" fn(*mut Cq, *mut CqError, u64) -> isize,
    /// The last argument is a time in milliseconds.
    pub(crate) sread:
        unsafe extern "C" fn(*mut Cq, *mut c_void, usize, *const c_void, c_int) -> isize,
}

#[repr(C)]
#[derive(Default)]
pub(crate) struct CqError {
    /// Context, flags, length, buffer, data, tag, overflow.
    pub(crate) entry: [u64; 7],
    pub(crate) error: c_int,
    pub(crate) provider_error: c_int,
    /// Address and size.
    pub(crate) details: [usize; 2],
}

#[repr(C)]
pub(crate) struct Ep {
    pub(crate) fid: Fid,
    pub(crate) ops: *const c_void,
    pub(crate) cm: *const CmOps,
    pub(crate) msg: *const c_void,
    pub(crate) rma: *const RmaOps,
}

#[repr(C)]
pub(crate) struct CmOps {
    pub(crate) size: usize,
    pub(crate) setname: *const c_void,
    pub(crate) getname: unsafe extern "C" fn(*mut Fid, *mut c_void, *mut usize) -> c_int,
}

#[repr(C)]
pub(crate) struct RmaOps {
    pub(crate) size: usize,
    pub(crate) read: *const c_void,
    pub(crate) readv: *const c_void,
    pub(crate) readmsg: *const c_void,
    /// (endpoint, start, length, descriptor, peer, remote address, key, context)
    pub(crate) write: unsafe extern "C" fn(
        *mut Ep, *const c_void, usize, *mut c_void, u64, u64, u64, *mut c_void,
    ) -> isize,
}
