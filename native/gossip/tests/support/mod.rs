//! Members that hear each other at once, unless they are silent.

use std::collections::{HashMap, HashSet, VecDeque};

use novacron_gossip::{Command, Node, Report, Settings};

pub(crate) struct Group {
    nodes: HashMap<u32, Node>,
    size: u32,
    now_ms: u64,
    /// These neither hear nor are heard.
    pub(crate) silent: HashSet<u32>,
    /// Whom each member believes to be there.
    pub(crate) up: HashMap<u32, HashSet<u32>>,
    /// How often a member has reported another as down.
    pub(crate) down_count: usize,
    /// All that was ever sent.
    pub(crate) datagrams: Vec<Vec<u8>>,
}

impl Group {
    pub(crate) fn new(size: u32) -> Self {
        let mut group = Self {
            nodes: HashMap::new(),
            size,
            now_ms: 0,
            silent: HashSet::new(),
            up: HashMap::new(),
            down_count: 0,
            datagrams: Vec::new(),
        };
        (1..=size).for_each(|id| group.start(id, 1));
        group
    }

    /// A new life of a runner, which knows nothing of the others.
    pub(crate) fn start(&mut self, id: u32, life: u32) {
        let settings = Settings { id, life, known: (1..=self.size).collect(), seed: id.into() };
        self.nodes.insert(id, Node::new(settings));
        self.up.insert(id, HashSet::new());
    }

    pub(crate) fn node(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).expect("a member")
    }

    pub(crate) const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The life in which a runner sent its last datagram.
    pub(crate) fn life_of(&self, id: u32) -> u32 {
        let last = self.datagrams.iter().rfind(|one| one.starts_with(&id.to_be_bytes()));
        u32::from_be_bytes(last.expect("a datagram")[4..8].try_into().expect("four bytes"))
    }

    pub(crate) fn pass(&mut self, seconds: u64) {
        for _ in 0..10 * seconds {
            self.now_ms += 100;
            for id in 1..=self.size {
                let now_ms = self.now_ms;
                let commands = self.node(id).tick(now_ms);
                self.obey(id, commands);
            }
        }
    }

    fn obey(&mut self, id: u32, commands: Vec<Command>) {
        let mut waiting: VecDeque<_> = commands.into_iter().map(|one| (id, one)).collect();
        while let Some((from, command)) = waiting.pop_front() {
            let up = self.up.get_mut(&from).expect("a member");
            match command {
                Command::Report(Report::Up(id)) => assert!(up.insert(id)),
                Command::Report(Report::Down(id)) => {
                    assert!(up.remove(&id));
                    self.down_count += 1;
                }
                Command::Send { to, datagram } => {
                    self.datagrams.push(datagram.clone());
                    if self.silent.contains(&from) || self.silent.contains(&to) {
                        continue;
                    }
                    let now_ms = self.now_ms;
                    let answers = self.node(to).receive(now_ms, &datagram);
                    waiting.extend(answers.into_iter().map(|one| (to, one)));
                }
            }
        }
    }

    /// Whether everybody of `those` believes exactly these others to be there.
    pub(crate) fn agree(&self, those: &[u32]) -> bool {
        those.iter().all(|id| {
            let others = those.iter().copied().filter(|other| other != id).collect();
            self.up[id] == others
        })
    }
}
