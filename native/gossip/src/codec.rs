//! Wire format of gossip datagrams: big-endian; decoding never panics.
//!
//! ```text
//! header   runner from  u16 incarnation  runner to  u8 kind  [runner other  u8 probe] [u8 probe]
//! update   runner  u16 incarnation  u8 state
//! runner   u32 id  u32 life
//! ```

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member, Message, State};

use crate::runner::Runner;

/// The input is malformed, or the output buffer is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl core::fmt::Display for Malformed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("malformed bytes")
    }
}

impl core::error::Error for Malformed {}

impl From<bytes::TryGetError> for Malformed {
    fn from(_: bytes::TryGetError) -> Self {
        Self
    }
}

const RUNNER_BYTES: usize = 8;
/// Size of the longest header.
pub(crate) const HEADER_BYTES_MAX: usize = 3 * RUNNER_BYTES + 4;
pub(crate) const UPDATE_BYTES: usize = RUNNER_BYTES + 3;

const STATES: [State; 3] = [State::Alive, State::Suspect, State::Down];

pub(crate) struct Plain;

fn write_runner(runner: Runner, buf: &mut impl BufMut) {
    buf.put_u32(runner.id);
    buf.put_u32(runner.life);
}

fn read_runner(buf: &mut impl Buf) -> Result<Runner, Malformed> {
    Ok(Runner { id: buf.try_get_u32()?, life: buf.try_get_u32()? })
}

fn write_message(message: &Message<Runner>, buf: &mut impl BufMut) {
    let (kind, other, probe) = match *message {
        Message::Ping(probe) => (1, None, Some(probe)),
        Message::Ack(probe) => (2, None, Some(probe)),
        Message::PingReq { target, probe_number } => (3, Some(target), Some(probe_number)),
        Message::IndirectPing { origin, probe_number } => (4, Some(origin), Some(probe_number)),
        Message::IndirectAck { target, probe_number } => (5, Some(target), Some(probe_number)),
        Message::ForwardedAck { origin, probe_number } => (6, Some(origin), Some(probe_number)),
        Message::Announce => (7, None, None),
        Message::Feed => (8, None, None),
        Message::Gossip => (9, None, None),
        Message::Broadcast => (10, None, None),
        Message::TurnUndead => (11, None, None),
    };
    buf.put_u8(kind);
    if let Some(other) = other {
        write_runner(other, buf);
    }
    if let Some(probe) = probe {
        buf.put_u8(probe);
    }
}

fn read_message(buf: &mut impl Buf) -> Result<Message<Runner>, Malformed> {
    let kind = buf.try_get_u8()?;
    let other = if (3..=6).contains(&kind) { Some(read_runner(buf)?) } else { None };
    let probe_number = if kind <= 6 { buf.try_get_u8()? } else { 0 };
    Ok(match (kind, other) {
        (1, None) => Message::Ping(probe_number),
        (2, None) => Message::Ack(probe_number),
        (3, Some(target)) => Message::PingReq { target, probe_number },
        (4, Some(origin)) => Message::IndirectPing { origin, probe_number },
        (5, Some(target)) => Message::IndirectAck { target, probe_number },
        (6, Some(origin)) => Message::ForwardedAck { origin, probe_number },
        (7, None) => Message::Announce,
        (8, None) => Message::Feed,
        (9, None) => Message::Gossip,
        (11, None) => Message::TurnUndead,
        _ => return Err(Malformed),
    })
}

impl Codec<Runner> for Plain {
    type Error = Malformed;

    fn encode_header(
        &mut self,
        header: &Header<Runner>,
        mut buf: impl BufMut,
    ) -> Result<(), Malformed> {
        if buf.remaining_mut() < HEADER_BYTES_MAX {
            return Err(Malformed);
        }
        write_runner(header.src, &mut buf);
        buf.put_u16(header.src_incarnation);
        write_runner(header.dst, &mut buf);
        write_message(&header.message, &mut buf);
        Ok(())
    }

    fn decode_header(&mut self, mut buf: impl Buf) -> Result<Header<Runner>, Malformed> {
        Ok(Header {
            src: read_runner(&mut buf)?,
            src_incarnation: buf.try_get_u16()?,
            dst: read_runner(&mut buf)?,
            message: read_message(&mut buf)?,
        })
    }

    fn encode_member(
        &mut self,
        member: &Member<Runner>,
        mut buf: impl BufMut,
    ) -> Result<(), Malformed> {
        if buf.remaining_mut() < UPDATE_BYTES {
            return Err(Malformed);
        }
        write_runner(*member.id(), &mut buf);
        buf.put_u16(member.incarnation());
        buf.put_u8(STATES.iter().position(|one| *one == member.state()).map_or(0, |at| at as u8));
        Ok(())
    }

    fn decode_member(&mut self, mut buf: impl Buf) -> Result<Member<Runner>, Malformed> {
        let runner = read_runner(&mut buf)?;
        let incarnation = buf.try_get_u16()?;
        let state = STATES.get(usize::from(buf.try_get_u8()?)).ok_or(Malformed)?;
        Ok(Member::new(runner, incarnation, *state))
    }
}
