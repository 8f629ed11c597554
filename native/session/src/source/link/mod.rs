//! The source's use of the link: codec choice, path measurement and tunnels.

pub(crate) mod encoder;
pub(crate) mod path_watch;
pub(crate) mod tunnels;
