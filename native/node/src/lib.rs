//! The Node.js addon: conversions and handles, nothing else.
//!
//! Every error message is `code: detail`, with a code from the project's failure list; TypeScript
//! builds its coded errors from it. Numbers arrive as `f64` and are checked here, because the
//! bridge does not check integers. Slow methods return a promise that a `session` thread resolves,
//! so none blocks the event loop. Page data never passes through here.

#![expect(unreachable_pub, reason = "napi exports what is public")]
#![expect(clippy::needless_pass_by_value, reason = "napi passes arguments by value")]

mod check;
mod convert;
mod gossip;
mod probe;
mod promise;
mod raft;
mod route;
mod source;
mod target;
