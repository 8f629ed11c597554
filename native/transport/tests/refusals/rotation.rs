//! Certificates that are replaced on disk while listeners, connectors and lanes exist.

use crate::support::{Authority, Issued, TIMEOUT, Wanted, open};
use crate::{Over, bind, both_transports, host_b};
use novacron_transport::tls::{Connector, CredentialFiles, Credentials, SocketOptions};
use novacron_transport::{Link, LinkError, Listener, quic};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// A host's credential files, in a directory that is removed with it.
struct Host {
    directory: PathBuf,
    files: CredentialFiles,
}

impl Host {
    fn new(label: &str, authority: &Authority, issued: &Issued) -> Self {
        let name = format!("novacron-rotation-{}-{label}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        fs::create_dir_all(&directory).expect("a directory");
        let [ca, certificate, key] = ["ca", "certificate", "key"].map(|name| directory.join(name));
        fs::write(&ca, &authority.pem).expect("written");
        let files = CredentialFiles { ca, certificate, key, revoked: None };
        let host = Self { directory, files };
        host.put_certificate(issued);
        host.put_key(issued);
        host
    }

    fn put_certificate(&self, issued: &Issued) {
        fs::write(&self.files.certificate, &issued.certificate).expect("written");
    }

    fn put_key(&self, issued: &Issued) {
        fs::write(&self.files.key, &issued.key).expect("written");
        fs::set_permissions(&self.files.key, Permissions::from_mode(0o600)).expect("private");
    }

    fn load(&self) -> Result<Credentials, LinkError> {
        Credentials::load(&self.files)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn issue(authority: &Authority, name: &str, serial: u64) -> Issued {
    authority.issue(&Wanted { serial, ..Wanted::host(name) })
}

#[test]
fn both_ends_follow_rotations_and_open_lanes_keep_working() {
    for over in [Over::Tcp, Over::Quic] {
        let authority = Authority::new();
        let names = ["host-a", "host-b"];
        let hosts = names.map(|name| Host::new(name, &authority, &issue(&authority, name, 1)));
        let [source, target] = hosts.each_ref().map(|host| host.load().expect("credentials"));
        let acceptor = bind(&target, both_transports());
        let (to, options) = (acceptor.address(), SocketOptions::default());
        let link: Box<dyn Link> = match over {
            Over::Tcp => Box::new(Connector::new(to, &source, &host_b(), options).expect("a link")),
            Over::Quic => Box::new(quic::Connector::new(to, &source, &host_b()).expect("a link")),
        };
        let (mut first, mut accepted) = open(&*link, &acceptor, b"before");
        let orders = [[Host::put_key, Host::put_certificate], [Host::put_certificate, Host::put_key]];
        for (serial, [one_file, other_file]) in (2..).zip(orders) {
            let renewed = names.map(|name| issue(&authority, name, serial));
            hosts.iter().zip(&renewed).for_each(|(host, issued)| one_file(host, issued));
            open(&*link, &acceptor, b"half replaced");
            hosts[0].load().expect("the pair that is in use");
            hosts.iter().zip(&renewed).for_each(|(host, issued)| other_file(host, issued));
            // From here on, only the renewed certificates are accepted.
            for end in [&source, &target] {
                end.revoked().replace(&format!("1\n{}", serial - 1)).expect("a list");
            }
            open(&*link, &acceptor, b"replaced");
        }
        first.writer.write_all(b"still").and_then(|()| first.writer.flush()).expect("sent");
        let mut received = [0; 5];
        accepted.lane.reader.read_exact(&mut received).expect("received");
        assert_eq!(&received, b"still");
    }
}

#[test]
fn unusable_replacements_leave_the_previous_certificate_in_use() {
    let authority = Authority::new();
    let host = Host::new("unusable", &authority, &issue(&authority, "host-b", 1));
    let acceptor = bind(&host.load().expect("credentials"), both_transports());
    let source = authority.credentials(&Wanted::host("host-a"));
    let link = Connector::new(acceptor.address(), &source, &host_b(), SocketOptions::default());
    let link = link.expect("a link");
    let still_opens = |what| {
        link.open(b"hello", TIMEOUT).expect(what);
        acceptor.accept(TIMEOUT).expect(what);
    };
    let other = issue(&authority, "host-c", 2);
    host.put_certificate(&other);
    host.put_key(&other);
    still_opens("another host's certificate");
    fs::write(&host.files.certificate, &other.certificate[..100]).expect("written");
    still_opens("a truncated file");
    fs::remove_file(&host.files.certificate).expect("removed");
    still_opens("a missing file");
}

#[test]
fn a_first_load_of_files_that_do_not_match_names_both() {
    let authority = Authority::new();
    let host = Host::new("mismatch", &authority, &issue(&authority, "host-a", 1));
    host.put_key(&issue(&authority, "host-a", 2));
    let error = host.load().expect_err("a mismatch").to_string();
    assert!(error.contains("/key does not belong to") && error.ends_with("/certificate"), "{error}");
}
