"""A store that changes files in the ways that node:fs lacks. It keeps its values in memory."""
import contextlib, ctypes, fcntl, json, os, sys

FICLONE = 0x40049409
libc = ctypes.CDLL(None, use_errno=True)


def create(name):
    return os.open(name, os.O_RDWR | os.O_CREAT | os.O_TRUNC, dir_fd=directory)


def copy_file_range(source, target, length):
    """The portable builds of Python lack os.copy_file_range."""
    offset = ctypes.byref(ctypes.c_int64(0))
    if libc.copy_file_range(source, offset, target, None, ctypes.c_size_t(length), 0) < 0:
        raise OSError(code := ctypes.get_errno(), os.strerror(code))


def change_files():
    # Each copy is longer than the one before, so that a limit on the size of files can cut it short.
    os.sendfile(create("sent"), source, 0, 100)
    copy_file_range(source, create("copied"), 1 << 20)
    with contextlib.suppress(OSError):
        fcntl.ioctl(create("cloned"), FICLONE, source)
    unnamed = os.open(".", os.O_RDWR | os.O_TMPFILE, dir_fd=directory)
    os.link(f"/proc/self/fd/{unnamed}", "named", dst_dir_fd=directory)
    os.unlink("named", dir_fd=directory)


values = {}
for line in sys.stdin:
    request, reply = json.loads(line), {}
    try:
        if request["call"] == "hello":
            reply = {"name": "every change", "kind": "key-value"}
        elif request["call"] == "open":
            directory = os.open(request["directory"], os.O_RDONLY)
            source = create("source")
            os.posix_fallocate(source, 0, 4096)
        elif request["call"] == "set":
            change_files()
            values[request["key"]] = request["value"]
        elif request["call"] == "read":
            reply = {"values": values}
    except OSError as error:
        reply = {"error": str(error)}
    print(json.dumps(reply), flush=True)
