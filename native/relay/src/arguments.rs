//! The command line, and the host credentials that it names.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use novacron_transport::PeerIdentity;
use novacron_transport::tls::Credentials;
use novacron_volume::config::{Tls, credentials, read};
use serde::Deserialize;

pub const USAGE: &str = "\
usage: novacron-relay target --socket PATH --from HOST --listen ADDRESS:PORT [option ...]
       novacron-relay source --socket PATH --to HOST=ADDRESS:PORT [option ...]

Relays one QEMU migration, then exits. The source's QEMU migrates to unix:PATH on its host, and
the target's listens at unix:PATH on its own. Start the target first.

  --host FILE   configuration of this host's runner, or any JSON file with its \"tls\" and
                \"revokedPath\"; default /etc/novacron/host.json
  --limit MB    source: bandwidth limit in megabytes a second
  --user UID    source: QEMU's user, who will own the socket; default: the current user
  --json        statistics as JSON lines, one a second";

const HOST_FILE: &str = "/etc/novacron/host.json";

#[derive(Clone, Debug, PartialEq)]
pub struct Arguments {
    pub(crate) end: End,
    /// Migration socket of the QEMU on this host.
    pub(crate) socket: PathBuf,
    host_file: PathBuf,
    pub(crate) json: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum End {
    Source(SourceOptions),
    Target(TargetOptions),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SourceOptions {
    pub(crate) to: PeerIdentity,
    pub(crate) address: SocketAddr,
    /// 0 without a limit.
    pub(crate) bytes_per_second: u64,
    pub(crate) user: Option<u32>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TargetOptions {
    pub(crate) from: PeerIdentity,
    pub(crate) listen: SocketAddr,
}

/// Words of the command line, taken one by one.
struct NamedOptions<'a>(Vec<(&'a str, &'a str)>);

impl<'a> NamedOptions<'a> {
    fn take(&mut self, name: &str) -> Option<&'a str> {
        let at = self.0.iter().position(|(known, _)| *known == name)?;
        Some(self.0.remove(at).1)
    }

    fn need(&mut self, name: &str) -> Result<&'a str, String> {
        self.take(name).ok_or_else(|| format!("{name} is missing"))
    }
}

fn host(name: &str) -> Result<PeerIdentity, String> {
    PeerIdentity::host(name).ok_or_else(|| format!("{name:?} is not a valid host name"))
}

fn address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| format!("{text:?} is not ADDRESS:PORT"))
}

impl Arguments {
    pub fn parse(given: &[String]) -> Result<Self, String> {
        let (end, rest) = given.split_first().ok_or("the first argument must be source or target")?;
        let (mut named, mut json) = (NamedOptions(Vec::new()), false);
        let mut rest = rest.iter().map(String::as_str);
        while let Some(name) = rest.next() {
            if name == "--json" {
                json = true;
            } else {
                named.0.push((name, rest.next().ok_or_else(|| format!("{name} needs a value"))?));
            }
        }
        let end = match end.as_str() {
            "source" => End::Source(SourceOptions::take(&mut named)?),
            "target" => End::Target(TargetOptions {
                from: host(named.need("--from")?)?,
                listen: address(named.need("--listen")?)?,
            }),
            other => return Err(format!("source or target, not {other:?}")),
        };
        let arguments = Self {
            end,
            socket: named.need("--socket")?.into(),
            host_file: named.take("--host").unwrap_or(HOST_FILE).into(),
            json,
        };
        match named.0.first() {
            Some((name, _)) => Err(format!("{name} is unknown here, or given twice")),
            None => Ok(arguments),
        }
    }

    /// Certificate, key and authority of this host.
    pub(crate) fn credentials(&self) -> Result<Credentials, String> {
        let file: HostFile = read(&self.host_file)?;
        // Relative paths are taken from the folder of the file, as the runner does.
        let folder = self.host_file.parent().unwrap_or(Path::new("."));
        let tls = Tls {
            cert_path: folder.join(file.tls.cert_path),
            key_path: folder.join(file.tls.key_path),
            ca_path: folder.join(file.tls.ca_path),
            revoked_path: file.revoked_path.map(|path| folder.join(path)),
        };
        credentials(&tls).map_err(|error| error.to_string())
    }
}

impl SourceOptions {
    fn take(given: &mut NamedOptions) -> Result<Self, String> {
        let (to, at) = given.need("--to")?.split_once('=').ok_or("--to must be HOST=ADDRESS:PORT")?;
        let limit = given.take("--limit").map(|text| {
            let megabytes = text.parse::<f64>().ok().filter(|number| (0.1..=1e6).contains(number));
            megabytes
                .ok_or_else(|| format!("--limit must be 0.1 to 1000000 MB a second, not {text:?}"))
        });
        let user = given.take("--user").map(|text| {
            text.parse().map_err(|_| format!("--user must be a numeric user id, not {text:?}"))
        });
        Ok(Self {
            to: host(to)?,
            address: address(at)?,
            bytes_per_second: (limit.transpose()?.unwrap_or_default() * 1e6) as u64,
            user: user.transpose()?,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HostFile {
    tls: Tls,
    revoked_path: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        Arguments::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn both_ends_are_understood() {
        let source = parse("source --socket /run/a --to host-b=10.0.0.2:7450 --limit 12.5 --json");
        let source = source.expect("a source");
        assert!(source.json && source.host_file == Path::new(HOST_FILE));
        let End::Source(options) = source.end else { panic!("no source") };
        assert_eq!((options.to.name(), options.bytes_per_second), ("host-b", 12_500_000));
        let target =
            parse("target --listen [::1]:7450 --from host-a --socket /run/b --host x.json");
        assert!(matches!(target.expect("a target").end, End::Target(_)));
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, why) in [
            ("", "source or target"),
            ("source --to host-b=10.0.0.2:7450", "--socket is missing"),
            ("source --socket a --to host-b", "HOST=ADDRESS:PORT"),
            ("source --socket a --to host-b=here:1", "not ADDRESS:PORT"),
            ("source --socket a --to host-b=[::1]:1 --limit -1", "--limit"),
            ("target --socket a --from Host! --listen [::1]:1", "not a valid host name"),
            ("target --socket a --from a --listen [::1]:1 --limit 1", "--limit is unknown"),
            ("target --socket", "--socket needs a value"),
        ] {
            let said = parse(line).expect_err(line);
            assert!(said.contains(why), "{line}: {said}");
        }
    }
}
