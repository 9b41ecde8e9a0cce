//! The bytes of an entry stay in the host. The engine holds a handle, and a message holds only their length: the
//! host attaches the bytes behind it.

use std::rc::Rc;

use omnipaxos::storage::{Entry, NoSnapshot};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use crate::host;

#[derive(Clone, Debug)]
pub struct Command(Rc<Handle>);

#[derive(Debug)]
struct Handle(u32);

impl Command {
    pub fn new(handle: u32) -> Self {
        Self(Rc::new(Handle(handle)))
    }

    pub fn handle(&self) -> u32 {
        self.0.0
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        host::release(self.0);
    }
}

impl Entry for Command {
    // With snapshots enabled, `sync_log` in OmniPaxos 0.2.4 loses decided entries.
    type Snapshot = NoSnapshot;
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        host::attach(self.handle()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match host::detach(usize::deserialize(deserializer)?) {
            0 => Err(D::Error::custom("an entry is truncated")),
            handle => Ok(Self::new(handle)),
        }
    }
}
