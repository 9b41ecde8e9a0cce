"""
Runs operations on a real file system, and prints what it holds after power failures. Needs root, and a private
mount namespace. Usage: real-crashes.py DIRECTORY TYPE MOUNT_OPTIONS < sequences.json. See real-crashes.ts for
the formats.

The file system is on a loop device, whose backing file is served through FUSE to log every write and cache
flush. A crash image has all writes up to a flush and any subset of the later ones. Mounting it replays the
journal.
"""
import base64
import contextlib
import ctypes
import json
import mmap
import os
import random
import struct
import subprocess
import sys
import zlib

BLOCK = 4096
IMAGE_BYTES = 300 << 20  # The minimum of XFS.
DIRECTORY, TYPE, MOUNT_OPTIONS = sys.argv[1:]
MKFS_OPTIONS = {
    # The defaults of a large file system, without background initialization.
    "ext4": "-T default -b 4096 -N 4096 -E lazy_itable_init=0,lazy_journal_init=0",
    "xfs": "",
    "btrfs": "",
}
FLUSH = 2**64 - 1
RECORD = 8 + BLOCK
LOOKUP, FORGET, GETATTR, OPEN, READ, WRITE, FSYNC, INIT, INTERRUPT, BATCH_FORGET = 1, 2, 3, 14, 15, 16, 20, 26, 36, 42
libc = ctypes.CDLL(None, use_errno=True)


def serve(device, image, log):
    """Serves `image` under every name. Logs one record for each written block, and for each flush one
    with the size that the output had by then."""

    def attributes(node):
        mode = 0o40700 if node == 1 else 0o100600
        return struct.pack("6Q10I", node, len(image), 0, 0, 0, 0, 0, 0, 0, mode, 1, 0, 0, 0, BLOCK, 0)

    while True:
        request = os.read(device, 1 << 18)
        _, opcode, unique, node = struct.unpack_from("IIQQ", request)
        error, reply = 0, b""
        if opcode in (FORGET, INTERRUPT, BATCH_FORGET):
            continue
        if opcode == INIT:
            big_writes = 1 << 5
            reply = struct.pack("4I2HI", 7, 22, 0, big_writes, 0, 0, 1 << 17)
        elif opcode == LOOKUP:
            reply = struct.pack("4Q2I", 2, 0, 3600, 3600, 0, 0) + attributes(2)
        elif opcode == GETATTR:
            reply = struct.pack("Q2I", 3600, 0, 0) + attributes(node)
        elif opcode == OPEN:
            reply = struct.pack("Q2I", 0, 0, 0)
        elif opcode == READ:
            offset, size = struct.unpack_from("QI", request, 48)
            reply = image[offset : offset + size]
        elif opcode == WRITE:
            offset, size = struct.unpack_from("QI", request, 48)
            image[offset : offset + size] = request[80:]
            for start in range(offset - offset % BLOCK, offset + size, BLOCK):
                os.write(log, struct.pack("Q", start) + image[start : start + BLOCK])
            reply = struct.pack("2I", size, 0)
        elif opcode == FSYNC:
            os.write(log, struct.pack("2Q", FLUSH, os.path.getsize("output")).ljust(RECORD))
        else:
            error = -38  # ENOSYS
        os.write(device, struct.pack("IiQ", 16 + len(reply), error, unique) + reply)


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextlib.contextmanager
def mounted(image, directory):
    os.makedirs(directory, exist_ok=True)
    subprocess.run(["mount", "-t", TYPE, "-o", f"loop,{MOUNT_OPTIONS}", image, directory], check=True)
    try:
        yield
    finally:
        check(libc.umount(directory.encode()))


def perform(directory, kind, path="", to="", offset=0, length=0, value=0, command=(), stdin=""):
    if kind == "run":
        with open("output", "ab") as output:
            return subprocess.run(command, cwd=directory, input=stdin.encode(), stdout=output, check=True)
    path = f"{directory}/{path}"
    if kind == "mkdir":
        return os.mkdir(path)
    if kind == "unlink":
        return os.unlink(path)
    if kind in ("rename", "link"):
        return getattr(os, kind)(path, f"{directory}/{to}")
    if kind == "commit":
        # Does what the timer of ext4's journal does every five seconds.
        path = f"{directory}/../timer"
    flags = {"create": os.O_CREAT, "commit": os.O_CREAT, "synced write": os.O_DSYNC}.get(kind, 0)
    file = os.open(path, os.O_RDONLY if os.path.isdir(path) else os.O_WRONLY | flags)
    span = ctypes.c_int64(offset), ctypes.c_int64(length)
    if kind in ("write", "synced write"):
        os.pwrite(file, bytes([value]) * length, offset)
    elif kind == "truncate":
        os.ftruncate(file, length)
    elif kind in ("allocate", "punch"):
        check(libc.fallocate(file, 3 if kind == "punch" else 0, *span))  # KEEP_SIZE | PUNCH_HOLE
    elif kind == "writeback":
        check(libc.sync_file_range(file, *span, 2))  # WRITE, which does not wait
    elif kind == "commit":
        os.fchmod(file, 0o600)
        os.fsync(file)
    elif kind == "syncfs":
        check(libc.syncfs(file))
    elif kind in ("fsync", "fdatasync"):
        getattr(os, kind)(file)
    os.close(file)


def record(sequences):
    """Returns the log, and for each sequence the log's length at its start and after each operation."""
    log = os.open("log", os.O_WRONLY | os.O_CREAT)
    open("output", "x").close()
    device = os.open("/dev/fuse", os.O_RDWR)
    os.mkdir("fuse")
    check(libc.mount(b"log", b"fuse", b"fuse", 0, f"fd={device},rootmode=40000,user_id=0,group_id=0".encode()))
    server = os.fork()
    if server == 0:
        try:
            with open("empty", "rb") as empty:
                serve(device, mmap.mmap(empty.fileno(), 0, access=mmap.ACCESS_COPY), log)
        except OSError as error:
            os._exit(0 if error.errno == 19 else 1)  # ENODEV follows the unmount.
    os.close(device)
    positions = []
    try:
        with mounted("fuse/image", "live"):
            for number, operations in enumerate(sequences):
                directory = f"live/{number}"
                os.mkdir(directory)
                perform(directory, "syncfs")
                positions.append([os.fstat(log).st_size // RECORD])
                for operation in operations:
                    perform(directory, **operation)
                    positions[-1].append(os.fstat(log).st_size // RECORD)
    finally:
        check(libc.umount2(b"fuse", 2))  # MNT_DETACH, because the loop device is released in the background.
    os.waitpid(server, 0)
    with open("log", "rb") as file:
        return list(struct.iter_unpack(f"Q{BLOCK}s", file.read())), positions


def recover(blocks, number):
    """Returns the files of a sequence in the image that has `blocks`, compressed."""
    with open("crashed", "wb", buffering=0) as image:
        image.truncate(IMAGE_BYTES)
        for offset, block in blocks.items():
            os.pwrite(image.fileno(), block, offset)
    files = {}
    with mounted("crashed", "recovered"):
        root = f"recovered/{number}"
        for parent, directories, names in os.walk(root):
            for name in directories:
                files[os.path.relpath(f"{parent}/{name}", root)] = None
            for name in names:
                with open(f"{parent}/{name}", "rb") as file:
                    content = zlib.compress(file.read(), 1)
                files[os.path.relpath(file.name, root)] = base64.b64encode(content).decode()
    os.unlink("crashed")
    return files


def main():
    sequences = json.load(sys.stdin)
    os.chdir(DIRECTORY)
    # In memory, so that recovering an image waits for no disk.
    check(libc.mount(b"tmpfs", b".", b"tmpfs", 0, None))
    os.chdir(DIRECTORY)
    with open("empty", "wb") as empty:
        empty.truncate(IMAGE_BYTES)
    subprocess.run([f"mkfs.{TYPE}", "-q", *MKFS_OPTIONS[TYPE].split(), "empty"], check=True, stdout=sys.stderr)
    with open("empty", "rb") as empty:
        blocks = ((offset, empty.read(BLOCK)) for offset in range(0, IMAGE_BYTES, BLOCK))
        durable = {offset: block for offset, block in blocks if block != bytes(BLOCK)}
    log, positions = record(sequences)
    choices = random.Random(1)
    cached, position = [], 0
    for number, (start, *ends) in enumerate(positions):
        crashes, flushed = [], None
        for step, end in enumerate(ends):
            while position < end:
                offset, block = log[position]
                position += 1
                if offset != FLUSH:
                    cached.append((offset, block))
                    continue
                # The power fails just before the flush. The cache loses all, some or none of its writes.
                if position > start and cached:
                    outcomes = [recover(durable, number) if flushed is None else flushed]
                    some = [write for write in cached if choices.random() < 0.5]
                    if 0 < len(some) < len(cached):
                        outcomes.append(recover(durable | dict(some), number))
                    flushed = recover(durable | dict(cached), number)
                    crash = {"step": step, "hasReturned": False, "outputBytes": struct.unpack_from("Q", block)[0]}
                    crashes += [crash | {"files": files} for files in [*outcomes, flushed]]
                durable.update(cached)
                cached = []
            # The power fails just after the operation.
            if step == 0 or end > ends[step - 1]:
                flushed = recover(durable, number) if flushed is None else flushed
                outcomes = [flushed, recover(durable | dict(cached), number)] if cached else [flushed]
            crashes += [{"step": step, "hasReturned": True, "files": files} for files in outcomes]
        print(json.dumps(crashes))
    with open("output") as output:
        print(json.dumps(output.read()))


main()
