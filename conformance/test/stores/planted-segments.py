"""A segmented log that implements the line protocol. Each argument plants a bug."""
import json, os, sys, threading, time, zlib

bugs = sys.argv[1:]

# Keep stray output out of the replies, as many programs do. What is printed must not count as a reply.
replies = open(os.dup(1), "w")
os.dup2(2, 1)


def frame(text):
    # This checksum covers only the two ends of a record.
    return b"%08x %s\n" % (zlib.crc32(text[:1500] + text[-600:] if "partial-checksum" in bugs else text), text)


def sync(descriptor, skip=None, ignore=None):
    try:
        if skip not in bugs:
            os.fsync(descriptor)
    except OSError:
        if ignore not in bugs:
            raise


def read_all(descriptor):
    data = b""
    try:
        while chunk := os.read(descriptor, 1 << 24):
            data += chunk
    except OSError:
        if "read-error-is-end" not in bugs:
            raise
    return data


def open_segment():
    return os.open(f"{number}.log", os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600, dir_fd=directory)


for line in sys.stdin:
    call, reply = json.loads(line), {"error": None}
    if "slow" in bugs:
        time.sleep(0.01)
    if call["call"] == "hello":
        reply = {"name": "segments", "kind": "log", "isAtomic": True, "binaryValues": True}
    elif f"refuse-{call['call']}" in bugs:
        reply["error"] = "refused"
    elif call["call"] == "append" and "forget" in bugs:
        pass
    elif call["call"] == "append" and "half-reply" in bugs:
        os.write(replies.fileno(), b'{"err')
        os._exit(9)
    elif call["call"] == "open":
        path = call["directory"]
        directory, limit, entries, file = os.open(path, os.O_RDONLY), call["segmentBytes"], [], None
        if "fragile-creation" in bugs:
            # It creates its first two files one by one, and does not open with only one of them.
            assert len(os.listdir(directory)) != 1, "a segment is missing"
            for number in range(2):
                os.close(open_segment())
        for number in range(max(1, sum(name.endswith(".log") for name in os.listdir(directory)))):
            if file:
                os.close(file)
            file, size, last = open_segment(), 0, b""
            for record in read_all(file).splitlines(True):
                if record != frame(record[9:-1]):
                    break
                entries += json.loads(record[9:])
                size, last = size + len(record), record
        is_stuck = "stuck-rotation" in bugs and number > 0 and os.fstat(file).st_size == 0
        if "keep-torn-tail" not in bugs:
            os.ftruncate(file, size)
        if last:
            # If the sync of the last record failed, no later sync writes it.
            with open(os.open(f"{number}.log", os.O_WRONLY, dir_fd=directory), "wb") as segment:
                segment.seek(size - len(last))
                segment.write(last)
        sync(file)
        if number == 0 or "no-recovery-sync" not in bugs:
            sync(directory)
    elif call["call"] == "append":
        if "hang" in bugs:
            time.sleep(600)
        assert not is_stuck and "exit" not in bugs, "cannot append"
        if size >= limit:
            os.close(file)
            number, size = number + 1, 0
            file = open_segment()
            sync(directory, skip="no-directory-sync")
        if "random-scratch-file" in bugs:
            name = os.path.join(path, os.urandom(8).hex())
            thread = threading.Thread(target=lambda: os.close(os.open(name, os.O_WRONLY | os.O_CREAT)))
            thread.start()
            thread.join()
            os.unlink(name)
        record = frame(json.dumps(call["entries"]).encode())
        assert os.write(file, record) == len(record) or "ignore-short-write" in bugs
        print("syncing", flush=True)
        if "late-sync" not in bugs:
            sync(file, skip="no-sync", ignore="ignore-sync-error")
        entries, size = entries + call["entries"], size + len(record)
    elif call["call"] == "read":
        reply["entries"] = 7 if "nonsense" in bugs and entries else entries or None
    else:
        os.close(file)
        os.close(directory)
    print(json.dumps(reply), file=replies, flush=True)
    if call["call"] == "append" and "late-sync" in bugs:
        sync(file)
