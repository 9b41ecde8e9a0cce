"""A log that implements the line protocol: holdfast-conformance --command 'python3 log.py'

Each change is appended to one file as a checksummed line, and synced before it is acknowledged.
"""
import json
import os
import sys
import zlib


def with_checksum(text):
    return f"{zlib.crc32(text.encode()):08x} {text}\n"


class Log:
    def __init__(self, directory):
        self.first, self.entries = 0, []
        self.file = open(os.open(os.path.join(directory, "log"), os.O_RDWR | os.O_CREAT, 0o666), "r+b")
        valid_bytes, last_line = 0, b""
        for line in self.file:
            text = line[9:-1].decode(errors="replace")
            if line != with_checksum(text).encode():
                break  # A torn write, which was never acknowledged.
            self.apply(json.loads(text))
            valid_bytes, last_line = valid_bytes + len(line), line
        self.file.truncate(valid_bytes)
        # If the last line's fsync failed, it is only in the page cache, and no later fsync writes it. Write it
        # again, because its loss would hide every later line.
        self.file.seek(valid_bytes - len(last_line))
        self.file.write(last_line)
        self.file.flush()
        os.fsync(self.file.fileno())
        # Sync the directory so that a newly created file survives a power failure.
        parent = os.open(directory, os.O_RDONLY)
        os.fsync(parent)
        os.close(parent)

    def change(self, call):
        self.file.write(with_checksum(json.dumps(call)).encode())
        self.file.flush()
        os.fsync(self.file.fileno())
        self.apply(call)

    def apply(self, call):
        if call["call"] == "append":
            self.entries += call["entries"]
        elif call["call"] == "truncate":
            del self.entries[call["from"] - self.first :]
        elif call["call"] == "trim":
            del self.entries[: call["upTo"] - self.first]
            self.first = call["upTo"]


log = None
for line in sys.stdin:
    call = json.loads(line)
    reply = {}
    if call["call"] == "hello":
        reply = {"name": "a log in Python", "kind": "log", "calls": ["truncate", "trim"], "isAtomic": True}
    elif call["call"] == "open":
        log = Log(call["directory"])
    elif call["call"] == "read":
        reply = {"entries": log.entries, "firstIndex": log.first}
    elif call["call"] == "close":
        log.file.close()
    elif call["call"] in ("append", "truncate", "trim"):
        log.change(call)
    else:
        reply = {"error": "unexpected call " + call["call"]}
    print(json.dumps(reply), flush=True)
