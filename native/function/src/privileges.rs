//! Confinement of this process, which limits the damage of a fault in wasmtime.
use std::io::{Error, Result};

const NOBODY: u32 = 65_534;
/// Compiling a module of tens of megabytes stays far below this, and so does a function's memory.
const DATA_BYTES_MAX: u64 = 4 << 30;

fn check(status: libc::c_int) -> Result<()> {
    if status == 0 {
        Ok(())
    } else {
        Err(Error::last_os_error())
    }
}

/// Becomes `nobody` if root, for good, and ends with the parent. Call it before any thread starts.
pub fn drop_all() -> Result<()> {
    let data = libc::rlimit {
        rlim_cur: DATA_BYTES_MAX,
        rlim_max: DATA_BYTES_MAX,
    };
    // SAFETY: these calls take plain numbers, an empty list, and a pointer to a live local.
    unsafe {
        check(libc::setrlimit(libc::RLIMIT_DATA, &raw const data))?;
        if libc::geteuid() == 0 {
            check(libc::setgroups(0, std::ptr::null()))?;
            check(libc::setgid(NOBODY))?;
            check(libc::setuid(NOBODY))?;
        }
        check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))?;
        // After setuid, which clears it. The runner enforces the timeout, so no run may outlive it.
        check(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))?;
        // The runner has a raised priority, which functions must not inherit.
        libc::setpriority(libc::PRIO_PROCESS, 0, 0);
    }
    Ok(())
}
