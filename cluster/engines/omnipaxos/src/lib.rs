//! An OmniPaxos node compiled to WebAssembly. The host provides storage and reliable FIFO sessions.

mod command;
mod host;
mod storage;
mod validate;

use std::cell::RefCell;

use command::Command;
use omnipaxos::{
    ClusterConfig, OmniPaxos, ServerConfig,
    ballot_leader_election::Ballot,
    messages::{
        Message,
        ballot_leader_election::{HeartbeatMsg, HeartbeatReply},
        sequence_paxos::{PaxosMsg, Promise},
    },
    util::LogSync,
};
use storage::{Field, HostStorage, read};
use validate::Receiver;

const MAX_EXCLUDED_ROUNDS: u32 = 4;

struct Node {
    paxos: OmniPaxos<Command, HostStorage>,
    cluster: ClusterConfig,
    excluded_rounds: u32,
}

thread_local! {
    static NODE: RefCell<Option<Node>> = const { RefCell::new(None) };
}

/// Runs `work`, and passes the resulting messages to the host.
fn with_node<R>(work: impl FnOnce(&mut Node) -> R) -> R {
    NODE.with_borrow_mut(|node| {
        let node = node.as_mut().expect("start() must be called first");
        let result = work(node);
        let mut messages = Vec::new();
        node.paxos.take_outgoing_messages(&mut messages);
        for message in messages {
            let bytes = postcard::to_vec(&message).expect("failed to serialize a message");
            let is_heartbeat = matches!(message, Message::BLE(_));
            let to = message.get_receiver() as u32;
            host::send(to, is_heartbeat, bytes.as_ptr(), bytes.len());
        }
        result
    })
}

/// Starts node `pid` from its stored state, in a configuration with pids 1 to `nodes`.
#[unsafe(no_mangle)]
extern "C" fn start(configuration_id: u32, pid: u32, nodes: u32, round_ticks: u32) {
    std::panic::set_hook(Box::new(|info| {
        let text = info.to_string();
        host::panicked(text.as_ptr(), text.len());
    }));
    let cluster = ClusterConfig {
        configuration_id,
        nodes: (1..=nodes.into()).collect(),
        flexible_quorum: None,
    };
    let server = ServerConfig {
        pid: pid.into(),
        election_tick_timeout: round_ticks.into(),
        // The host retransmits. A repeated promise would make the leader send the whole suffix again.
        resend_message_tick_timeout: u64::MAX,
        buffer_size: 16,
        ..Default::default()
    };
    let paxos = cluster
        .clone()
        .build_for_server(server, HostStorage(cluster.clone()))
        .expect("invalid cluster configuration");
    NODE.set(Some(Node {
        paxos,
        cluster,
        excluded_rounds: 0,
    }));
    with_node(|_| ());
}

#[unsafe(no_mangle)]
extern "C" fn tick() {
    with_node(|node| node.paxos.tick());
}

#[unsafe(no_mangle)]
extern "C" fn reconnected(pid: u32) {
    with_node(|node| node.paxos.reconnected(pid.into()));
}

/// Appends an entry, and takes over its handle. Returns false after a stop sign.
#[unsafe(no_mangle)]
extern "C" fn append(entry: u32) -> bool {
    with_node(|node| node.paxos.append(Command::new(entry)).is_ok())
}

/// Appends the host's stop sign from the input buffer. It travels as metadata, next to a placeholder
/// configuration that OmniPaxos validates but never uses. Returns false after a stop sign.
#[unsafe(no_mangle)]
extern "C" fn reconfigure() -> bool {
    let sign = Some(host::take_input());
    with_node(|node| node.paxos.reconfigure(node.cluster.clone(), sign).is_ok())
}

#[unsafe(no_mangle)]
extern "C" fn campaign() {
    with_node(|node| {
        node.paxos.try_become_leader();
        // In a new configuration, every node starts with a ballot of round 1, and the highest pid would win.
        if node.paxos.get_promise().n == 1 {
            node.paxos.try_become_leader();
        }
    });
}

/// Returns the pid of the leader with which this node is synchronized, or 0.
#[unsafe(no_mangle)]
extern "C" fn leader() -> u32 {
    with_node(|node| node.leader().unwrap_or(0) as u32)
}

/// Handles the message in the input buffer. Returns false, without any effect, if it is malformed.
#[unsafe(no_mangle)]
extern "C" fn receive(from: u32) -> bool {
    let message = match postcard::take_from_bytes::<Message<Command>>(&host::take_input()) {
        Ok((message, []))
            if message.get_sender() == u64::from(from) && !host::has_attachments() =>
        {
            message
        }
        _ => return false,
    };
    with_node(|node| message.get_receiver() == node.paxos.get_pid() && node.receive(message))
}

impl Node {
    fn leader(&self) -> Option<u64> {
        let (pid, is_synchronized) = self.paxos.get_current_leader()?;
        is_synchronized.then_some(pid)
    }

    fn receive(&mut self, mut message: Message<Command>) -> bool {
        let from = message.get_sender() as u32;
        if let Message::SequencePaxos(message) = &mut message {
            match &mut message.msg {
                PaxosMsg::AcceptSync(accept) => align_sync(&mut accept.log_sync),
                PaxosMsg::Promise(promise) => {
                    ignore_short_log(promise);
                    promise.log_sync.iter_mut().for_each(align_sync);
                }
                _ => (),
            }
        }
        let receiver = Receiver {
            cluster: &self.cluster,
            promise: self.paxos.get_promise(),
            is_synchronized: self.leader().is_some(),
        };
        if !receiver.accepts(&message) {
            return false;
        }
        match &mut message {
            Message::SequencePaxos(message) => match &mut message.msg {
                PaxosMsg::Prepare(prepare) if !host::admit(from, prepare.decided_idx) => {
                    return true;
                }
                PaxosMsg::Promise(promise) if !host::admit(from, promise.decided_idx) => {
                    return true;
                }
                PaxosMsg::Promise(promise) => self.align_promise(promise),
                _ => (),
            },
            Message::BLE(message) => {
                if let HeartbeatMsg::Reply(reply) = &message.msg {
                    self.campaign_if_excluded(reply);
                }
            }
        }
        self.paxos.handle_incoming(message);
        true
    }

    /// An elected leader may synchronize a follower from where its own log ended at the election. The
    /// follower may since have copied and decided far more. With an accepted round that matches no other, it
    /// is synchronized from its decided index instead, which is always correct.
    fn align_promise(&self, promise: &mut Promise<Command>) {
        if self.leader().is_some() {
            promise.n_accepted = Ballot::with(u32::MAX, u32::MAX, 0, 0);
        }
    }

    /// A node that promised a failed candidate cannot follow a working leader with a lower ballot, and
    /// OmniPaxos holds no election while that leader has a quorum. The node would stay behind forever.
    fn campaign_if_excluded(&mut self, reply: &HeartbeatReply) {
        let is_from_leader = reply.happy && reply.ballot == reply.leader;
        if self.leader().is_some() {
            self.excluded_rounds = 0;
        } else if is_from_leader && reply.ballot < self.paxos.get_promise() {
            self.excluded_rounds += 1;
        }
        if self.excluded_rounds == MAX_EXCLUDED_ROUNDS {
            self.excluded_rounds = 0;
            self.paxos.try_become_leader();
        }
    }
}

/// A candidate that has copied decided entries can have more of them than a voter with a later accepted round.
/// That voter's log cannot be adopted. It never has to be, because the best log of any quorum has every decided
/// entry. So only the promise counts.
fn ignore_short_log(promise: &mut Promise<Command>) {
    let Some(sync) = &promise.log_sync else {
        return;
    };
    let decided = read(Field::DecidedIndex).min(read(Field::NextIndex));
    if promise.accepted_idx < decided + usize::from(sync.stopsign.is_some()) {
        promise.n_accepted = Ballot::default();
        promise.log_sync = None;
    }
}

/// If both logs end in the stop sign, OmniPaxos 0.2.4 counts it twice and then never decides it.
fn align_sync(sync: &mut LogSync<Command>) {
    let end = read(Field::NextIndex);
    if sync.stopsign.is_some() && sync.suffix.is_empty() && sync.sync_idx == end + 1 {
        sync.sync_idx = end;
    }
}
