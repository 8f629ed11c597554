//! Lane routes (address and transport), and the tunnel for the runners' control connection.

use std::os::fd::IntoRawFd;
use std::sync::Arc;

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use novacron_session::open_control_tunnel;
use novacron_transport::tls::{Connector, SocketOptions};
use novacron_transport::{Link, LinkError, PeerIdentity, quic};

use crate::convert::{NativeTls, credentials, format_address, invalid};
use crate::promise::promise;

/// See `LaneRoute` in runners/data-plane/routes.ts.
#[napi(object, use_nullable = true)]
pub struct NativeRoute {
    pub address: String,
    pub port: f64,
    pub identity: String,
    pub transport: String,
    pub bundles: bool,
    pub tls: NativeTls,
}

pub(crate) fn link(route: &NativeRoute) -> Result<Arc<dyn Link>> {
    let address = format_address(&route.address, route.port)?;
    let identity: PeerIdentity =
        route.identity.parse().map_err(|()| invalid("the target's identity is malformed"))?;
    let ours = credentials(&route.tls)?;
    let unusable = |error: LinkError| invalid(&error.to_string());
    let connections = (!route.bundles).then_some(1);
    let socket = SocketOptions { connections, ..SocketOptions::default() };
    Ok(match route.transport.as_str() {
        "tcp" => Arc::new(Connector::new(address, &ours, &identity, socket).map_err(unusable)?),
        "quic" => Arc::new(quic::Connector::new(address, &ours, &identity).map_err(unusable)?),
        _ => return Err(invalid("the transport must be tcp or quic")),
    })
}

/// Resolves to a socket descriptor, which the caller must close.
#[napi(ts_return_type = "Promise<number>")]
pub fn open_native_tunnel(env: &Env, route: NativeRoute) -> Result<Object<'_>> {
    let link = link(&route)?;
    promise::<i32>(env, |settle| {
        open_control_tunnel(link, |opened| settle(opened.map(IntoRawFd::into_raw_fd)));
        Ok(())
    })
}
