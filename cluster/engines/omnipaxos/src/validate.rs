//! OmniPaxos trusts its peers. It panics, or asks its storage for the impossible, if a message names a node or an
//! index that does not exist. These checks refuse such a message first.

use omnipaxos::{
    ClusterConfig,
    ballot_leader_election::Ballot,
    messages::{
        Message,
        ballot_leader_election::HeartbeatMsg,
        sequence_paxos::{PaxosMsg, Promise},
    },
    storage::StopSign,
    util::{LogSync, SequenceNumber},
};

use crate::{
    command::Command,
    host,
    storage::{Field, read, read_ballot},
};

/// The host encodes a ballot as one number, which has room for this many rounds.
const MAX_ROUNDS: u32 = 100_000_000;

/// The state against which a message is checked.
pub struct Receiver<'a> {
    pub cluster: &'a ClusterConfig,
    pub promise: Ballot,
    /// Whether the log is synchronized in the promised round.
    pub is_synchronized: bool,
}

impl Receiver<'_> {
    /// Returns false for a message that no correct peer sends to this node.
    pub fn accepts(&self, message: &Message<Command>) -> bool {
        let from = message.get_sender();
        match message {
            Message::SequencePaxos(message) => self.accepts_paxos(&message.msg, from),
            Message::BLE(message) => match &message.msg {
                HeartbeatMsg::Request(_) => true,
                HeartbeatMsg::Reply(reply) => {
                    self.is_ballot_of(reply.ballot, from) && self.is_ballot(reply.leader)
                }
            },
        }
    }

    fn accepts_paxos(&self, message: &PaxosMsg<Command>, from: u64) -> bool {
        let is_in_session = |ballot, number: SequenceNumber| {
            self.is_ballot_of(ballot, from) && number.counter < u64::MAX
        };
        match message {
            PaxosMsg::PrepareReq(_) | PaxosMsg::NotAccepted(_) => true,
            PaxosMsg::Prepare(prepare) => {
                self.is_ballot_of(prepare.n, from)
                    && self.is_accepted_round(prepare.n_accepted)
                    && prepare.decided_idx <= prepare.accepted_idx
            }
            PaxosMsg::Promise(promise) => {
                self.is_accepted_round(promise.n_accepted)
                    && promise.decided_idx <= promise.accepted_idx
                    && (!self.awaits_sync(promise.n) || self.can_adopt(promise))
            }
            PaxosMsg::AcceptSync(accept) => {
                is_in_session(accept.n, accept.seq_num)
                    && (!self.awaits_sync(accept.n)
                        || end_after(&accept.log_sync).is_some_and(|end| accept.decided_idx <= end))
            }
            PaxosMsg::AcceptDecide(accept) => {
                is_in_session(accept.n, accept.seq_num)
                    && (accept.entries.is_empty()
                        || !is_same_round(accept.n, self.promise)
                        || !is_stopped())
            }
            PaxosMsg::Decide(decide) => is_in_session(decide.n, decide.seq_num),
            PaxosMsg::AcceptStopSign(accept) => {
                is_in_session(accept.n, accept.seq_num)
                    && is_stop_sign(&accept.ss)
                    && (!is_same_round(accept.n, self.promise)
                        || !is_stopped()
                        || is_stored(&accept.ss))
            }
            PaxosMsg::Accepted(accepted) => {
                !is_same_round(accepted.n, self.promise)
                    || accepted.accepted_idx <= accepted_index()
            }
            // The host forwards proposals and compacts by itself.
            PaxosMsg::ProposalForward(_)
            | PaxosMsg::ForwardStopSign(_)
            | PaxosMsg::Compaction(_) => false,
        }
    }

    fn is_ballot(&self, ballot: Ballot) -> bool {
        ballot.config_id == self.cluster.configuration_id
            && ballot.n < MAX_ROUNDS
            && ballot.priority == 0
            && self.cluster.nodes.contains(&ballot.pid)
    }

    fn is_ballot_of(&self, ballot: Ballot, pid: u64) -> bool {
        ballot.pid == pid && self.is_ballot(ballot)
    }

    /// OmniPaxos orders ballots without their configuration, but includes it when it tests for equality. It would
    /// take the decided index of a promise with another configuration, but not the log that goes with it.
    fn is_accepted_round(&self, ballot: Ballot) -> bool {
        ballot == Ballot::default() || ballot.config_id == self.cluster.configuration_id
    }

    /// Returns whether a log that is offered in round `ballot` would replace this node's.
    fn awaits_sync(&self, ballot: Ballot) -> bool {
        is_same_round(ballot, self.promise) && !self.is_synchronized
    }

    /// A promise includes a log exactly if that is ahead of the candidate's, which then adopts it.
    fn can_adopt(&self, promise: &Promise<Command>) -> bool {
        let round = read_ballot(self.cluster, Field::AcceptedNumber, Field::AcceptedPid);
        let is_ahead = (promise.n_accepted, promise.accepted_idx)
            > (round.unwrap_or_default(), accepted_index());
        match &promise.log_sync {
            Some(sync) => is_ahead && end_after(sync) == Some(promise.accepted_idx),
            None => !is_ahead && promise.decided_idx <= accepted_index(),
        }
    }
}

/// OmniPaxos orders ballots without regard to their configuration.
fn is_same_round(a: Ballot, b: Ballot) -> bool {
    a.cmp(&b).is_eq()
}

fn accepted_index() -> usize {
    read(Field::NextIndex) + read(Field::StopSigns)
}

/// Returns the accepted index after `sync`, unless it would leave a gap or change something that is decided.
fn end_after(sync: &LogSync<Command>) -> Option<usize> {
    let (decided, next) = (read(Field::DecidedIndex), read(Field::NextIndex));
    let is_valid = sync.decided_snapshot.is_none()
        && (decided.min(next)..=next).contains(&sync.sync_idx)
        && sync.stopsign.as_ref().is_none_or(is_stop_sign)
        && (!is_stopped()
            || sync.suffix.is_empty() && sync.stopsign.as_ref().is_some_and(is_stored));
    is_valid
        .then(|| sync.sync_idx + sync.suffix.len() + usize::from(sync.stopsign.is_some()))
        .filter(|end| *end >= decided)
}

fn is_stop_sign(sign: &StopSign) -> bool {
    let bytes = sign.metadata.as_ref();
    bytes.is_some_and(|bytes| host::is_stop_sign(bytes.as_ptr(), bytes.len()))
}

/// Returns whether a stop sign is decided. It must then stay the end of the log.
fn is_stopped() -> bool {
    read(Field::DecidedIndex) > read(Field::NextIndex)
}

fn is_stored(sign: &StopSign) -> bool {
    let bytes = sign.metadata.as_ref();
    bytes.is_some_and(|bytes| host::is_stored_stop_sign(bytes.as_ptr(), bytes.len()))
}
