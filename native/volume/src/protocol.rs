//! Protocol between a host and a volume gate: the request is a lane's hello, the reply one line.
//!
//! ```text
//!   hello   novacron-volume/1 open|view|raise|look VM VOLUME EPOCH [\n PERMIT]
//!   answer  ok EPOCH \n  |  refused EPOCH why \n  |  failed EPOCH why \n      EPOCH: the gate's
//! ```
//! After `ok` to an `open` or a `view` the lane carries NBD; every other lane ends with the reply.

use novacron_transport::{LaneError, LaneReader, LaneWriter};

const PROTOCOL: &str = "novacron-volume/1";
/// Longest answer: a reason is one sentence.
const ANSWER_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// An NBD connection of the writer, under exactly the gate's epoch.
    Open,
    /// A read-only NBD connection that ends at the next raise, for a VMM that waits for its guest.
    /// The epoch is 0.
    View,
    /// Raises the gate to the epoch; acknowledged when no lower write is in flight or queued.
    Raise,
    /// Queries the gate's epoch, which any host may do. It also serves to deliver a permit.
    Look,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub operation: Operation,
    pub vm: String,
    pub volume: String,
    pub epoch: u64,
}

impl Request {
    pub fn encode(&self) -> Vec<u8> {
        let operation = match self.operation {
            Operation::Open => "open",
            Operation::View => "view",
            Operation::Raise => "raise",
            Operation::Look => "look",
        };
        format!("{PROTOCOL} {operation} {} {} {}", self.vm, self.volume, self.epoch).into_bytes()
    }

    /// Decodes a hello, and returns the permit that follows the request, if any.
    pub fn decode_with_permit(hello: &[u8]) -> Option<(Self, Option<&str>)> {
        let mut lines = std::str::from_utf8(hello).ok()?.splitn(2, '\n');
        let request = Self::decode(lines.next()?.as_bytes())?;
        Some((request, lines.next()))
    }

    /// `None` for anything else than `encode` gives.
    pub fn decode(hello: &[u8]) -> Option<Self> {
        let fields: Vec<&str> = std::str::from_utf8(hello).ok()?.split(' ').collect();
        let [PROTOCOL, operation, vm, volume, epoch] = fields[..] else { return None };
        let operation = match operation {
            "open" => Operation::Open,
            "view" => Operation::View,
            "raise" => Operation::Raise,
            "look" => Operation::Look,
            _ => return None,
        };
        let epoch = epoch.bytes().all(|digit| digit.is_ascii_digit()).then(|| epoch.parse().ok())??;
        Some(Self { operation, vm: vm.to_owned(), volume: volume.to_owned(), epoch })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Ok { epoch: u64 },
    /// Permanent while the gate keeps its epoch.
    Refused { epoch: u64, why: String },
    /// Temporary; the request may be repeated.
    Failed { epoch: u64, why: String },
}

impl Answer {
    pub fn encode(&self) -> Vec<u8> {
        let text = match self {
            Self::Ok { epoch } => format!("ok {epoch}"),
            Self::Refused { epoch, why } => format!("refused {epoch} {why}"),
            Self::Failed { epoch, why } => format!("failed {epoch} {why}"),
        };
        let mut line: Vec<u8> = text.replace('\n', " ").into_bytes();
        line.truncate(ANSWER_BYTES_MAX - 1);
        line.push(b'\n');
        line
    }

    pub fn decode(line: &str) -> Option<Self> {
        let mut fields = line.splitn(3, ' ');
        let (kind, epoch) = (fields.next()?, fields.next()?.parse().ok()?);
        let why = fields.next().unwrap_or_default().to_owned();
        match kind {
            "ok" => Some(Self::Ok { epoch }),
            "refused" => Some(Self::Refused { epoch, why }),
            "failed" => Some(Self::Failed { epoch, why }),
            _ => None,
        }
    }
}

/// Sends the answer at once.
pub fn send_answer(writer: &mut LaneWriter, answer: &Answer) -> Result<(), LaneError> {
    writer.write_all(&answer.encode())?;
    writer.flush()
}

/// Reads the answer and not a byte more: NBD may follow.
pub fn read_answer(reader: &mut LaneReader) -> Result<Answer, LaneError> {
    let mut line = Vec::new();
    let mut byte = [0];
    while line.len() < ANSWER_BYTES_MAX {
        reader.read_exact(&mut byte)?;
        if byte[0] == b'\n' {
            let text = String::from_utf8_lossy(&line);
            return Answer::decode(&text).ok_or(LaneError::Protocol("malformed gate reply"));
        }
        line.push(byte[0]);
    }
    Err(LaneError::Protocol("reply from the gate too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_encoding() {
        for operation in [Operation::Open, Operation::View, Operation::Raise, Operation::Look] {
            let request =
                Request { operation, vm: "vm-a".into(), volume: "vm-a-data".into(), epoch: 7 };
            assert_eq!(Request::decode(&request.encode()), Some(request));
        }
        for answer in [
            Answer::Ok { epoch: 3 },
            Answer::Refused { epoch: 4, why: "the gate is higher".into() },
            Answer::Failed { epoch: 0, why: String::new() },
        ] {
            let line = answer.encode();
            let text = std::str::from_utf8(&line[..line.len() - 1]).expect("text");
            assert_eq!(Answer::decode(text), Some(answer));
        }
    }

    #[test]
    fn anything_else_is_no_request() {
        for text in [
            "",
            "novacron-volume/1 open a b",
            "novacron-volume/2 open a b 1",
            "novacron-volume/1 write a b 1",
            "novacron-volume/1 open a b -1",
            "novacron-volume/1 open a b 1 c",
            "novacron-volume/1 open a b 99999999999999999999",
            "novacron-volume/1 open a b ",
        ] {
            assert_eq!(Request::decode(text.as_bytes()), None, "{text}");
        }
    }
}
