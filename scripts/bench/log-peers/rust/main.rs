//! The worker for raft-engine. See logs.ts for its commands.
use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize};
use std::{io::Read, sync::mpsc, thread, time::Instant};

const GROUP: u64 = 1;

/// An entry is its index, its term and its data in one field, which needs no generated code.
struct Entries;
impl MessageExt for Entries {
    type Entry = BytesValue;
    fn index(entry: &BytesValue) -> u64 {
        u64::from_le_bytes(entry.value[..8].try_into().unwrap())
    }
}

struct Request<'a> {
    ms: u64,
    calls: u64,
    entries: u64,
    data: &'a [u8],
    writers: u64,
    purge_bytes: u64,
    groups: u64,
}

struct Log {
    engine: Engine,
    last: u64,
    purge_index: u64,
    unpurged_bytes: u64,
    steady_turns: u64,
}

fn add_entries(batch: &mut LogBatch, group: u64, after: u64, count: u64, request: &Request) {
    let entry = |index: u64| BytesValue {
        value: [&index.to_le_bytes(), &1u64.to_le_bytes(), request.data].concat(),
        ..Default::default()
    };
    let entries: Vec<_> = (after + 1..=after + count).map(entry).collect();
    batch.add_entries::<Entries>(group, &entries).unwrap();
}

impl Log {
    fn open(request: &Request) -> Log {
        // The other stores do not compress either. The sizes let it recycle files in a log this short.
        let config = Config {
            dir: std::env::args().nth(2).unwrap(),
            batch_compression_threshold: ReadableSize(0),
            target_file_size: ReadableSize::mb(32),
            purge_threshold: ReadableSize::mb(160),
            ..Default::default()
        };
        let engine = Engine::open(config).unwrap();
        for group in GROUP..GROUP + request.groups {
            assert_eq!(engine.last_index(group).unwrap_or(0), request.entries);
        }
        Log {
            last: engine.last_index(GROUP).unwrap_or(0),
            engine,
            purge_index: 0,
            unpurged_bytes: 0,
            steady_turns: 0,
        }
    }

    fn save(&mut self, count: u64, request: &Request) {
        if request.purge_bytes > 0 && self.unpurged_bytes >= request.purge_bytes {
            self.engine.compact_to(GROUP, self.purge_index + 1);
            self.engine.purge_expired_files().unwrap();
            (self.purge_index, self.unpurged_bytes) = (self.last, 0);
        }
        // Each group is a region, and all of them share one synced batch.
        let mut batch = LogBatch::default();
        for group in GROUP..GROUP + request.groups.max(1) {
            add_entries(&mut batch, group, self.last, count, request);
        }
        self.engine.write(&mut batch, true).unwrap();
        self.last += count;
        self.unpurged_bytes += count * request.data.len() as u64;
    }

    fn steady(&mut self, request: &Request) {
        let turn = self.steady_turns;
        self.steady_turns += 1;
        let mut batch = LogBatch::default();
        for number in 0..request.groups {
            let group = GROUP + number;
            let last = self.engine.last_index(group).unwrap();
            if number % 10 == 0 {
                if turn % 20 != number / 10 % 20 {
                    continue;
                }
            } else if turn % 10 == number % 10 {
                batch.add_command(group, Command::Compact { index: last - 99 });
            }
            add_entries(&mut batch, group, last, request.entries, request);
        }
        self.engine.write(&mut batch, true).unwrap();
        // It rewrites and deletes files only when asked to.
        if turn % 10 == 0 {
            self.engine.purge_expired_files().unwrap();
        }
    }

    /// One group's entries must arrive in order, so they are batched in front of the engine.
    fn save_concurrently(&mut self, request: &Request) -> Vec<f64> {
        thread::scope(|scope| {
            let (queue, queued) = mpsc::channel::<mpsc::Sender<()>>();
            let mut writers = vec![];
            for _ in 0..request.writers {
                let (queue, (done, wait)) = (queue.clone(), mpsc::channel());
                writers.push(scope.spawn(move || {
                    repeat(request, || {
                        queue.send(done.clone()).unwrap();
                        wait.recv().unwrap()
                    })
                }));
            }
            drop(queue);
            while let Ok(first) = queued.recv() {
                let group: Vec<_> = [first].into_iter().chain(queued.try_iter()).collect();
                self.save(request.entries * group.len() as u64, request);
                group.iter().for_each(|done| done.send(()).unwrap());
            }
            writers
                .into_iter()
                .flat_map(|writer| writer.join().unwrap())
                .collect()
        })
    }

    fn read(&self, from: u64, count: u64) {
        let found =
            self.engine
                .fetch_entries_to::<Entries>(GROUP, from, from + count, None, &mut vec![]);
        assert_eq!(found.unwrap() as u64, count);
    }
}

fn since(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1e3
}

fn repeat(request: &Request, mut call: impl FnMut()) -> Vec<f64> {
    let began = Instant::now();
    let timed = |_| {
        let start = Instant::now();
        call();
        since(start)
    };
    (0..request.calls)
        .take_while(|_| since(began) < request.ms as f64)
        .map(timed)
        .collect()
}

fn main() {
    let mut payload = vec![0; 1 << 20];
    std::fs::File::open("/dev/urandom")
        .unwrap()
        .read_exact(&mut payload)
        .unwrap();
    let (mut opened, mut random, mut position) = (None::<Log>, 1u64, 0u64);
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let mut words = line.split(' ');
        let command = words.next().unwrap();
        let mut number = || words.next().unwrap().parse::<u64>().unwrap();
        let request = &Request {
            ms: number(),
            calls: number(),
            entries: number(),
            data: &payload[..number() as usize],
            writers: number(),
            purge_bytes: number(),
            groups: number(),
        };
        let began = Instant::now();
        let times = match (command, &mut opened) {
            ("open", _) => repeat(request, || opened = Some(Log::open(request))),
            ("close", _) => repeat(request, || opened = None),
            ("save", Some(log)) if request.writers > 1 => log.save_concurrently(request),
            ("save", Some(log)) => repeat(request, || log.save(request.entries, request)),
            ("steady", Some(log)) => repeat(request, || log.steady(request)),
            ("replace", Some(log)) => repeat(request, || {
                log.last -= request.entries;
                log.save(1, request)
            }),
            ("scan", Some(log)) => repeat(request, || {
                position = (position + request.entries) % log.last;
                log.read(1 + position, request.entries)
            }),
            ("get", Some(log)) => repeat(request, || {
                random = random * 48271 % 2147483647;
                log.read(1 + random % log.last, 1)
            }),
            _ => panic!("unexpected command {command}"),
        };
        println!(r#"{{"ms":{},"times":{times:?}}}"#, since(began));
    }
}
