//! Forwards OmniPaxos's storage calls to the host's `PaxosStorage`. The host trims the log without telling the
//! engine, which therefore sees a log that was never compacted.

use omnipaxos::{
    ClusterConfig,
    ballot_leader_election::Ballot,
    storage::{NoSnapshot, StopSign, Storage, StorageOp, StorageResult},
};

use crate::{command::Command, host};

/// Must match `operationKinds` in `omnipaxos-storage.ts`.
enum Operation {
    AppendEntries,
    AppendOnPrefix,
    SetPromise,
    SetAcceptedRound,
    SetDecidedIdx,
    SetStopsign,
}

/// Must match `fields` in `omnipaxos-storage.ts`.
pub enum Field {
    NextIndex,
    DecidedIndex,
    PromiseNumber,
    PromisePid,
    AcceptedNumber,
    AcceptedPid,
    /// 1 if a stop sign is stored, or else 0.
    StopSigns,
}

pub fn read(field: Field) -> usize {
    host::read_number(field as u32)
}

/// A stored ballot with pid 0 only marks the start of a configuration.
pub fn read_ballot(cluster: &ClusterConfig, number: Field, pid: Field) -> Option<Ballot> {
    let (n, pid) = (read(number) as u32, read(pid) as u64);
    (pid != 0).then(|| Ballot::with(cluster.configuration_id, n, 0, pid))
}

pub struct HostStorage(pub ClusterConfig);

fn stage_entries(entries: &[Command]) {
    for entry in entries {
        host::stage_entry(entry.handle());
    }
}

fn stage(operation: StorageOp<Command>) {
    let (kind, value, pid) = match operation {
        StorageOp::AppendEntry(entry) => return stage(StorageOp::AppendEntries(vec![entry])),
        StorageOp::AppendEntries(entries) => {
            stage_entries(&entries);
            (Operation::AppendEntries, 0, 0)
        }
        StorageOp::AppendOnPrefix(from, entries) => {
            stage_entries(&entries);
            (Operation::AppendOnPrefix, from, 0)
        }
        StorageOp::SetPromise(b) => (Operation::SetPromise, b.n as usize, b.pid),
        StorageOp::SetAcceptedRound(b) => (Operation::SetAcceptedRound, b.n as usize, b.pid),
        StorageOp::SetDecidedIndex(index) => (Operation::SetDecidedIdx, index, 0),
        StorageOp::SetStopsign(stop_sign) => {
            if let Some(bytes) = stop_sign.and_then(|sign| sign.metadata) {
                host::stage_stop_sign(bytes.as_ptr(), bytes.len());
            }
            (Operation::SetStopsign, 0, 0)
        }
        StorageOp::SetSnapshot(_) | StorageOp::SetCompactedIdx(_) | StorageOp::Trim(_) => {
            unreachable!("only the host compacts the log")
        }
    };
    host::stage(kind as u32, value, pid as u32);
}

impl Storage<Command> for HostStorage {
    fn write_atomically(&mut self, operations: Vec<StorageOp<Command>>) -> StorageResult<()> {
        operations.into_iter().for_each(stage);
        host::write_staged();
        Ok(())
    }
    fn append_entry(&mut self, entry: Command) -> StorageResult<()> {
        self.append_entries(vec![entry])
    }
    fn append_entries(&mut self, entries: Vec<Command>) -> StorageResult<()> {
        // OmniPaxos appends its batch even when it is empty, which would cost a flush.
        if entries.is_empty() {
            return Ok(());
        }
        self.write_atomically(vec![StorageOp::AppendEntries(entries)])
    }
    fn append_on_prefix(&mut self, from: usize, entries: Vec<Command>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendOnPrefix(from, entries)])
    }
    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetPromise(ballot)])
    }
    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetAcceptedRound(ballot)])
    }
    fn set_decided_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetDecidedIndex(index)])
    }
    fn set_compacted_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetCompactedIdx(index)])
    }
    fn trim(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::Trim(index)])
    }
    fn set_stopsign(&mut self, stop_sign: Option<StopSign>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetStopsign(stop_sign)])
    }
    fn set_snapshot(&mut self, snapshot: Option<NoSnapshot>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetSnapshot(snapshot)])
    }
    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(read_ballot(
            &self.0,
            Field::PromiseNumber,
            Field::PromisePid,
        ))
    }
    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(read_ballot(
            &self.0,
            Field::AcceptedNumber,
            Field::AcceptedPid,
        ))
    }
    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(read(Field::DecidedIndex))
    }
    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(0)
    }
    fn get_log_len(&self) -> StorageResult<usize> {
        Ok(read(Field::NextIndex))
    }
    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Command>> {
        Ok((from..to)
            .map(|index| Command::new(host::read_entry(index)))
            .collect())
    }
    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Command>> {
        self.get_entries(from, read(Field::NextIndex))
    }
    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(
            host::read_stop_sign()
                .then(|| StopSign::with(self.0.clone(), Some(host::take_input()))),
        )
    }
    fn get_snapshot(&self) -> StorageResult<Option<NoSnapshot>> {
        Ok(None)
    }
}
