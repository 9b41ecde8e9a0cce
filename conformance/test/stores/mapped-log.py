"""A log in a mapped file, for the line protocol. Its first page holds the length. An argument plants a bug."""
import json
import mmap
import os
import sys

bug = sys.argv[1] if len(sys.argv) > 1 else None
page = mmap.PAGESIZE

for line in sys.stdin:
    request, reply = json.loads(line), {}
    call = request["call"]
    if call == "hello":
        reply = {"name": "a mapped log", "kind": "log", "isAtomic": True, "maxValueBytes": 9000}
    elif call == "open":
        file = os.open(request["directory"] + "/log", os.O_RDWR | os.O_CREAT)
        os.ftruncate(file, 2**22)
        log = mmap.mmap(file, 0)
        directory = os.open(request["directory"], os.O_RDONLY)
        os.fsync(file)
        os.fsync(directory)
        os.close(directory)
        length = int.from_bytes(log[:8], "little")
    elif call == "read":
        reply = {"entries": [json.loads(entry) for entry in log[page : page + length].splitlines()]}
    elif call == "append":
        log.seek(page + length)
        length += log.write("".join(json.dumps(entry) + "\n" for entry in request["entries"]).encode())
        if bug != "one-sync":
            log.flush()
        log[:8] = length.to_bytes(8, "little")
        try:
            if bug != "no-sync":
                log.flush()
        except OSError:
            if bug != "ignore-error":
                raise
    elif call == "close":
        os.close(file)
    # The padding exceeds the capacity of a pipe or socket.
    print(json.dumps(reply).rjust(2**19 if call == "read" else 0), flush=True)
