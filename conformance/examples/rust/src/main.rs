//! A key-value store with one file per key that implements the line protocol. Replace `Store` with your own.
use serde_json::{json, Map, Value};
use std::{error::Error, fs, fs::File, io, io::Write, path::PathBuf};

struct Store(PathBuf);

impl Store {
    fn set(&self, key: &str, value: &str) -> io::Result<()> {
        let temporary = self.0.join(".new");
        let mut file = File::create(&temporary)?;
        file.write_all(value.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, self.0.join(key))?;
        File::open(&self.0)?.sync_all()
    }

    fn read(&self) -> io::Result<Map<String, Value>> {
        let mut values = Map::new();
        for entry in fs::read_dir(&self.0)? {
            let key = entry?.file_name().to_string_lossy().into_owned();
            if key != ".new" {
                values.insert(key.clone(), fs::read_to_string(self.0.join(key))?.into());
            }
        }
        Ok(values)
    }
}

fn handle(store: &mut Option<Store>, request: &Value) -> Result<Value, Box<dyn Error>> {
    let text = |name: &str| request[name].as_str().ok_or(format!("missing {name}"));
    match (text("call")?, &*store) {
        // An optional call, such as "delete", is tested only if "calls" lists it.
        ("hello", _) => return Ok(json!({"name": "files in Rust", "kind": "key-value", "calls": []})),
        ("open", _) => *store = Some(Store(text("directory")?.into())),
        ("close", _) => *store = None,
        ("set", Some(open)) => open.set(text("key")?, text("value")?)?,
        ("read", Some(open)) => return Ok(json!({"values": open.read()?})),
        (call, _) => return Err(format!("unexpected call {call}").into()),
    }
    Ok(json!({}))
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut store = None;
    for line in io::stdin().lines() {
        let reply = handle(&mut store, &serde_json::from_str(&line?)?);
        println!("{}", reply.unwrap_or_else(|error| json!({"error": error.to_string()})));
    }
    // Skip the destructors, because a real store might write in them.
    std::process::exit(0)
}
