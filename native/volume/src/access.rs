//! Decides which hosts may use one volume, by the newest permit (docs/models/VmVolume.tla).
//!
//! The permit is stored, does not expire and names hosts rather than certificates. So a link needs
//! neither its runner nor the ledger to reconnect.

use crate::epoch::write_durably;
use crate::permit::Permit;
use crate::protocol::{Answer, Operation, Request};
use novacron_transport::{LaneControl, PeerIdentity};
use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

/// Who is admitted.
pub enum Rule {
    /// No permit has come yet, and the VM may run on a release that has none.
    AnyHost,
    /// No permit has come yet, and one is required.
    NoHost,
    Permitted(Permit),
}

/// A lane that carries NBD.
pub struct Admitted {
    pub host: PeerIdentity,
    pub request: Request,
    pub control: LaneControl,
}

pub struct Access {
    path: PathBuf,
    rule: Rule,
    lanes: HashMap<u64, Admitted>,
}

impl Access {
    /// Reads the stored permit; `initial` holds if there is none. Fails on a damaged file, because
    /// a guess could admit any host.
    pub fn open(path: PathBuf, vm: &str, fence: u64, initial: Rule) -> Result<Self, String> {
        let name = path.display();
        let rule = match fs::read_to_string(&path).map(|text| Permit::parse(text.trim_end())) {
            Ok(None) => return Err(format!("{name} is damaged; delete it to get a new permit")),
            // Only a gate without permits, in a downgrade, raises the epoch past the permit.
            Ok(Some(permit)) if permit.epoch < fence => initial,
            Ok(Some(permit)) if permit.vm != vm => Rule::NoHost,
            Ok(Some(permit)) => Rule::Permitted(permit),
            Err(error) if error.kind() == ErrorKind::NotFound => initial,
            Err(error) => return Err(format!("{name}: {error}")),
        };
        Ok(Self { path, rule, lanes: HashMap::new() })
    }

    pub fn admits_any_host(&self) -> bool {
        matches!(self.rule, Rule::AnyHost)
    }

    /// Stores a newer permit and cuts the lanes that it does not admit. Returns false if the
    /// present permit is at least as new. `fence` is the gate's epoch.
    pub fn take(&mut self, new: Permit, from: &PeerIdentity, fence: u64) -> Result<bool, String> {
        match &self.rule {
            Rule::Permitted(kept) if !new.is_after(kept) => return Ok(false),
            // An owner that knows no permits could not start the VM again, unless the volume server
            // fetches them.
            Rule::AnyHost if from.role() == "host" && new.owner.as_ref() != Some(from) => {
                return Err("it admits any host until its owner's runner is upgraded".to_owned());
            }
            _ => {}
        }
        if new.epoch < fence {
            return Err(format!("a permit of epoch {} at a gate of {fence}", new.epoch));
        }
        write_durably(&self.path, &format!("{}\n", new.statement))
            .map_err(|error| format!("the permit could not be stored: {error}"))?;
        self.rule = Rule::Permitted(new);
        for lane in self.lanes.values() {
            if self.check(&lane.host, &lane.request, fence).is_err() {
                lane.control.shutdown();
            }
        }
        Ok(true)
    }

    /// Judges an open, a view or a raise. The answer is `failed`, which hosts retry, where a permit
    /// that is still on its way could admit the request.
    pub fn check(&self, host: &PeerIdentity, request: &Request, fence: u64) -> Result<(), Answer> {
        let why = format!("the gate has no permit from the ledger that lets {host} do this");
        let permit = match &self.rule {
            _ if host.role() != "host" => return Err(Answer::Refused { epoch: fence, why }),
            Rule::AnyHost => return Ok(()),
            Rule::NoHost => return Err(Answer::Failed { epoch: fence, why }),
            Rule::Permitted(permit) => permit,
        };
        let is_owner = permit.owner.as_ref() == Some(host);
        match request.operation {
            Operation::View if is_owner || permit.target.as_ref() == Some(host) => Ok(()),
            Operation::View => Err(Answer::Failed { epoch: fence, why }),
            _ if is_owner && request.epoch == permit.epoch => Ok(()),
            _ if request.epoch > permit.epoch => Err(Answer::Failed { epoch: fence, why }),
            _ => Err(Answer::Refused { epoch: fence, why }),
        }
    }

    /// Admits a lane until `leave`, or until a newer permit cuts it.
    pub fn enter(&mut self, number: u64, lane: Admitted, fence: u64) -> Result<(), Answer> {
        self.check(&lane.host, &lane.request, fence)?;
        self.lanes.insert(number, lane);
        Ok(())
    }

    pub fn leave(&mut self, number: u64) {
        self.lanes.remove(&number);
    }
}
