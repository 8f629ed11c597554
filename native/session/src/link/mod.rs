//! Lanes as both ends use them: framing, pacing, tunnels, reconnection and the link probe.

pub(crate) mod control_tunnel;
pub(crate) mod frames;
pub(crate) mod pacer;
pub(crate) mod probe;
pub(crate) mod renewable_lane;
pub(crate) mod tunnel;
pub(crate) mod wire;
