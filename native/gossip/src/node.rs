//! Gossip member: feeds events to `foca` and keeps its timers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::num::{NonZeroU8, NonZeroU32, NonZeroUsize};

use foca::{AccumulatingRuntime, Config, Foca, NoCustomBroadcast, OwnedNotification, Timer};
use rand::rngs::SmallRng;
use rand::SeedableRng;
use rand::seq::IndexedRandom;

use crate::codec::Plain;
use crate::runner::Runner;

/// With time and signature it fits every usual path in one piece, tunnels included.
const DATAGRAM_BYTES_MAX: NonZeroUsize = NonZeroUsize::new(1_328).unwrap();
/// So often a member thinks of one known runner, and calls it if it does not seem to be there.
const CALL_EVERY_MS: u64 = 1_000;
/// Each member passes news on `t` times, so another misses it with a chance of about `e^-t`, and
/// then waits for its own probe. foca takes its `t` from memberlist, which repairs such misses by
/// exchanging whole states, as foca does not. Twice that `t` squares the chance.
const TRANSMISSIONS_FACTOR: NonZeroU8 = NonZeroU8::new(2).unwrap();

/// Configuration of a member.
#[derive(Clone, Debug)]
pub struct Settings {
    pub id: u32,
    /// Incarnation, higher than any earlier one of this runner; its start time in seconds suffices.
    pub life: u32,
    /// All runners that may exist; their number scales the members' timeouts.
    pub known: Vec<u32>,
    /// Seed of the member's random choices.
    pub seed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Send { to: u32, datagram: Vec<u8> },
    Report(Report),
}

/// A member's changed view of another runner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    Up(u32),
    /// It has not replied to any member for seconds, or has announced that it leaves.
    Down(u32),
}

pub struct Node {
    foca: Foca<Runner, Plain, SmallRng, NoCustomBroadcast>,
    known: Vec<u32>,
    unheard: Vec<u32>,
    chance: SmallRng,
    now_ms: u64,
    call_at_ms: u64,
    /// By time, then by the order in which they were set.
    timers: BinaryHeap<Reverse<(u64, u64, Timer<Runner>)>>,
    timer_count: u64,
    turn: AccumulatingRuntime<Runner>,
}

impl Node {
    pub fn new(Settings { id, life, known, seed }: Settings) -> Self {
        let size = NonZeroU32::new(known.len() as u32).unwrap_or(NonZeroU32::MIN);
        let lan = Config::new_lan(size);
        let config = Config {
            max_transmissions: lan.max_transmissions.saturating_mul(TRANSMISSIONS_FACTOR),
            max_packet_size: DATAGRAM_BYTES_MAX,
            // This member calls them itself, and also those of whom it has never heard.
            periodic_announce_to_down_members: None,
            ..lan
        };
        let mut chance = SmallRng::seed_from_u64(seed);
        let foca = Foca::new(Runner { id, life }, config, chance.fork(), Plain);
        let known: Vec<u32> = known.into_iter().filter(|one| *one != id).collect();
        Self {
            foca,
            unheard: known.clone(),
            known,
            chance,
            now_ms: 0,
            call_at_ms: 0,
            timers: BinaryHeap::new(),
            timer_count: 0,
            turn: AccumulatingRuntime::new(),
        }
    }

    /// Advances time; call it about every 100 ms.
    pub fn tick(&mut self, now_ms: u64) -> Vec<Command> {
        self.now_ms = self.now_ms.max(now_ms);
        while let Some(Reverse((at_ms, ..))) = self.timers.peek()
            && *at_ms <= self.now_ms
            && let Some(Reverse((.., timer))) = self.timers.pop()
        {
            if self.is_refuted(&timer) {
                continue;
            }
            // It fails when this process stood still; the next timers begin afresh.
            let _ = self.foca.handle_timer(timer, &mut self.turn);
        }
        self.call();
        self.commands()
    }

    /// Processes a datagram of another runner.
    pub fn receive(&mut self, now_ms: u64, datagram: &[u8]) -> Vec<Command> {
        self.now_ms = self.now_ms.max(now_ms);
        if datagram.len() > DATAGRAM_BYTES_MAX.get() {
            return Vec::new();
        }
        // Whatever it finds wrong with it, there is nobody to be told.
        let _ = self.foca.handle_data(datagram, &mut self.turn);
        // Told that it is down, foca rejoins and stops its timers until it accepts a datagram. If
        // its announcements are lost, it is declared down first. An empty update restarts them.
        let _ = self.foca.apply_many(std::iter::empty(), false, &mut self.turn);
        self.commands()
    }

    /// At the end of a suspicion foca tells the runner that it is down, even if the runner has
    /// refuted it. The runner then rejoins, and drops all news that is sent to its former life.
    fn is_refuted(&self, timer: &Timer<Runner>) -> bool {
        let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer else { return false };
        let mut members = self.foca.iter_members();
        members.any(|one| one.id() == member_id && one.incarnation() > *incarnation)
    }

    /// The way in, and back together after a cut: first those of whom it has never heard.
    fn call(&mut self) {
        if self.now_ms < self.call_at_ms {
            return;
        }
        self.call_at_ms = self.now_ms + CALL_EVERY_MS;
        let known = if self.unheard.is_empty() { &self.known } else { &self.unheard };
        let Some(&id) = known.choose(&mut self.chance) else { return };
        if self.foca.iter_members().all(|member| member.id().id != id) {
            // A call reaches a runner in whatever life it is.
            let _ = self.foca.announce(Runner { id, life: 0 }, &mut self.turn);
        }
    }

    fn commands(&mut self) -> Vec<Command> {
        while let Some((after, timer)) = self.turn.to_schedule() {
            let at_ms = self.now_ms + after.as_millis() as u64;
            self.timer_count += 1;
            self.timers.push(Reverse((at_ms, self.timer_count, timer)));
        }
        let mut commands = Vec::new();
        while let Some((to, packet)) = self.turn.to_send() {
            commands.push(Command::Send { to: to.id, datagram: packet.to_vec() });
        }
        while let Some(notification) = self.turn.to_notify() {
            match notification {
                OwnedNotification::MemberUp(one) => {
                    self.unheard.retain(|id| *id != one.id);
                    commands.push(Command::Report(Report::Up(one.id)));
                }
                OwnedNotification::MemberDown(one) => {
                    commands.push(Command::Report(Report::Down(one.id)));
                }
                _ => {}
            }
        }
        commands
    }
}
