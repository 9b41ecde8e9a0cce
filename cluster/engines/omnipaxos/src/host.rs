//! Functions that `cluster/src/engines/omnipaxos.ts` provides. If one throws, the host discards the instance.

use std::cell::RefCell;

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    /// Sends a message, together with the entries that were attached since the last one.
    pub safe fn send(to: u32, is_heartbeat: bool, message: *const u8, length: usize);
    /// Attaches an entry to the next message, and returns its length.
    pub safe fn attach(entry: u32) -> usize;
    /// Returns a handle for the next `length` bytes that are attached to the incoming message, or 0.
    pub safe fn detach(length: usize) -> u32;
    /// Returns whether the incoming message has attached bytes left.
    pub safe fn has_attachments() -> bool;
    pub safe fn release(entry: u32);
    pub safe fn is_stop_sign(bytes: *const u8, length: usize) -> bool;
    /// Compares by value, because a stop sign has several encodings.
    pub safe fn is_stored_stop_sign(bytes: *const u8, length: usize) -> bool;
    /// Returns whether the host can send a peer the entries after its decided index.
    pub safe fn admit(pid: u32, decided_index: usize) -> bool;
    pub safe fn panicked(message: *const u8, length: usize);
    /// Adds an entry to the next staged operation.
    pub safe fn stage_entry(entry: u32);
    /// Adds a stop sign to the next staged operation.
    pub safe fn stage_stop_sign(bytes: *const u8, length: usize);
    /// Adds an operation to the next atomic write. `value` is an index, or the number of a ballot.
    pub safe fn stage(operation: u32, value: usize, pid: u32);
    pub safe fn write_staged();
    pub safe fn read_number(field: u32) -> usize;
    /// Returns a handle for a stored entry.
    pub safe fn read_entry(index: usize) -> u32;
    /// Copies the stop sign to the input buffer. Returns false if there is none.
    pub safe fn read_stop_sign() -> bool;
}

thread_local! {
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Allocates the input buffer for the host's next argument or result, and returns its address.
#[unsafe(no_mangle)]
extern "C" fn reserve(length: usize) -> *mut u8 {
    INPUT.with_borrow_mut(|input| {
        input.resize(length, 0);
        input.as_mut_ptr()
    })
}

pub fn take_input() -> Vec<u8> {
    INPUT.take()
}
