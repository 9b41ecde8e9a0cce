//! An OmniPaxos node compiled to WebAssembly. The JavaScript host provides storage and message transport.
//!
//! All values cross the boundary as JSON. The host writes its input to the buffer returned by `reserve`, and
//! receives output through the imported `storage` and `send` functions.

use std::cell::RefCell;

use omnipaxos::{
    ClusterConfig, OmniPaxos, ServerConfig,
    ballot_leader_election::Ballot,
    macros::Entry,
    messages::Message,
    storage::{Entry, StopSign, Storage, StorageOp, StorageResult},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

#[derive(Clone, Debug, Entry, Serialize, Deserialize)]
struct Command(String);

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Calls a storage method. The host writes the result to the input buffer and returns its length.
    fn storage(call: *const u8, length: usize) -> usize;
    fn send(to: u32, message: *const u8, length: usize);
}

thread_local! {
    static NODE: RefCell<Option<OmniPaxos<Command, HostStorage>>> = const { RefCell::new(None) };
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Resizes the input buffer to `length` bytes for the host's next argument or result, and returns its address.
#[unsafe(no_mangle)]
extern "C" fn reserve(length: usize) -> *mut u8 {
    INPUT.with_borrow_mut(|input| {
        input.resize(length, 0);
        input.as_mut_ptr()
    })
}

fn input<T: DeserializeOwned>() -> T {
    INPUT.with_borrow(|input| serde_json::from_slice(input).expect("invalid JSON input"))
}

fn with_node(work: impl FnOnce(&mut OmniPaxos<Command, HostStorage>)) {
    NODE.with_borrow_mut(|node| {
        let node = node.as_mut().expect("start() must be called first");
        work(node);
        let mut messages = Vec::new();
        node.take_outgoing_messages(&mut messages);
        for message in messages {
            let text = serde_json::to_vec(&message).expect("failed to serialize a message");
            unsafe { send(message.get_receiver() as u32, text.as_ptr(), text.len()) };
        }
    });
}

/// Starts node `pid` from its stored state, in a cluster with IDs 1 to `nodes`.
#[unsafe(no_mangle)]
extern "C" fn start(pid: u32, nodes: u32) {
    let cluster = ClusterConfig {
        configuration_id: 1,
        nodes: (1..=nodes.into()).collect(),
        flexible_quorum: None,
    };
    let server = ServerConfig {
        pid: pid.into(),
        ..Default::default()
    };
    let node = cluster
        .build_for_server(server, HostStorage)
        .expect("invalid cluster configuration");
    NODE.set(Some(node));
}

#[unsafe(no_mangle)]
extern "C" fn tick() {
    with_node(|node| node.tick());
}

#[unsafe(no_mangle)]
extern "C" fn reconnected(pid: u32) {
    with_node(|node| node.reconnected(pid.into()));
}

/// Handles the message in the input buffer.
#[unsafe(no_mangle)]
extern "C" fn receive() {
    let message: Message<Command> = input();
    with_node(|node| node.handle_incoming(message));
}

/// Proposes the command in the input buffer. The proposal may be dropped without notice.
#[unsafe(no_mangle)]
extern "C" fn propose() {
    let command = input();
    with_node(|node| drop(node.append(command)));
}

/// Proxy that forwards calls to the host's `PaxosStorage` by method name.
struct HostStorage;

impl HostStorage {
    fn call<R: DeserializeOwned>(&self, call: Value) -> StorageResult<R> {
        let text = call.to_string();
        let length = unsafe { storage(text.as_ptr(), text.len()) };
        INPUT.with_borrow(|input| Ok(serde_json::from_slice(&input[..length])?))
    }

    fn read<R: DeserializeOwned>(&self, name: &str, arguments: &[usize]) -> StorageResult<R> {
        self.call(json!([name, arguments]))
    }

    fn ballot(&self, name: &str) -> StorageResult<Option<Ballot>> {
        let found: Option<HostBallot> = self.read(name, &[])?;
        Ok(found.map(
            |HostBallot {
                 config_id,
                 n,
                 priority,
                 pid,
             }| Ballot {
                config_id,
                n,
                priority,
                pid,
            },
        ))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct HostBallot {
    config_id: u32,
    n: u32,
    priority: u32,
    pid: u64,
}

fn host_ballot(
    Ballot {
        config_id,
        n,
        priority,
        pid,
    }: Ballot,
) -> HostBallot {
    HostBallot {
        config_id,
        n,
        priority,
        pid,
    }
}

fn host_operation(operation: StorageOp<Command>) -> Value {
    match operation {
        StorageOp::AppendEntry(entry) => json!({ "kind": "appendEntry", "entry": entry }),
        StorageOp::AppendEntries(entries) => json!({ "kind": "appendEntries", "entries": entries }),
        StorageOp::AppendOnPrefix(from, entries) => {
            json!({ "kind": "appendOnPrefix", "from": from, "entries": entries })
        }
        StorageOp::SetPromise(ballot) => {
            json!({ "kind": "setPromise", "ballot": host_ballot(ballot) })
        }
        StorageOp::SetAcceptedRound(ballot) => {
            json!({ "kind": "setAcceptedRound", "ballot": host_ballot(ballot) })
        }
        StorageOp::SetDecidedIndex(index) => json!({ "kind": "setDecidedIdx", "index": index }),
        StorageOp::SetCompactedIdx(index) => json!({ "kind": "setCompactedIdx", "index": index }),
        StorageOp::Trim(index) => json!({ "kind": "trim", "upTo": index }),
        StorageOp::SetStopsign(None) => json!({ "kind": "setStopsign" }),
        StorageOp::SetSnapshot(None) => json!({ "kind": "setSnapshot" }),
        StorageOp::SetStopsign(Some(_)) | StorageOp::SetSnapshot(Some(_)) => {
            unreachable!("this harness does not use reconfiguration or snapshots")
        }
    }
}

impl Storage<Command> for HostStorage {
    fn write_atomically(&mut self, operations: Vec<StorageOp<Command>>) -> StorageResult<()> {
        let operations: Vec<Value> = operations.into_iter().map(host_operation).collect();
        self.call(json!(["writeAtomically", [operations]]))
    }
    fn append_entry(&mut self, entry: Command) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendEntry(entry)])
    }
    fn append_entries(&mut self, entries: Vec<Command>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendEntries(entries)])
    }
    fn append_on_prefix(&mut self, from: usize, entries: Vec<Command>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::AppendOnPrefix(from, entries)])
    }
    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetPromise(ballot)])
    }
    fn set_decided_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetDecidedIndex(index)])
    }
    fn get_decided_idx(&self) -> StorageResult<usize> {
        self.read("getDecidedIdx", &[])
    }
    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetAcceptedRound(ballot)])
    }
    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        self.ballot("getAcceptedRound")
    }
    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Command>> {
        self.read("getEntries", &[from, to])
    }
    fn get_log_len(&self) -> StorageResult<usize> {
        self.read("getLogLen", &[])
    }
    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Command>> {
        self.read("getSuffix", &[from])
    }
    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        self.ballot("getPromise")
    }
    fn set_stopsign(&mut self, stop_sign: Option<StopSign>) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetStopsign(stop_sign)])
    }
    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        self.read("getStopsign", &[])
    }
    fn trim(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::Trim(index)])
    }
    fn set_compacted_idx(&mut self, index: usize) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetCompactedIdx(index)])
    }
    fn get_compacted_idx(&self) -> StorageResult<usize> {
        self.read("getCompactedIdx", &[])
    }
    fn set_snapshot(
        &mut self,
        snapshot: Option<<Command as Entry>::Snapshot>,
    ) -> StorageResult<()> {
        self.write_atomically(vec![StorageOp::SetSnapshot(snapshot)])
    }
    fn get_snapshot(&self) -> StorageResult<Option<<Command as Entry>::Snapshot>> {
        Ok(None)
    }
}
