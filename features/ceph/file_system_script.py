# The common start of the scripts that work on CephFS subvolumes. It calls libcephfs directly, because Ceph's Python module
# rounds times to seconds, and fails on some names that are not UTF-8. The key is on the standard input, and the arguments are
#
#   STEP KEY GROUP ARGUMENT... OPTION...
#
# GROUP is the directory of the subvolumes. The client's address is recorded below KEY in the config-key store while it has
# a session. The exit code is ENOENT only if a snapshot does not exist.
import contextlib, ctypes, errno, json, os, re, stat, sys
from ctypes import byref, c_char_p, c_int64, c_size_t, c_uint16, c_uint32, c_uint64, c_void_p, create_string_buffer

lib = ctypes.CDLL("libcephfs.so.2")
lib.ceph_mount_perms.restype = lib.ceph_get_mount_context.restype = c_void_p
librados = ctypes.CDLL("librados.so.2")

# These are from cephfs/libcephfs.h and cephfs/ceph_ll_client.h.
BASIC_STATS, NO_FOLLOW = 0x7FF, 0x100
SET_MODE, SET_OWNER, SET_TIMES = 1, 2 | 4, 8 | 16
DIRENT_SIZE, DIRENT_NAME_OFFSET = 280, 19
MODIFICATION_TIME = slice(4, 6)  # in Statx.times, after the times of access and change

OBJECT_SIZE = 4 << 20

# These begin the names of the directories that a migration adds to a subvolume.
OLD, NEW = b"tripod-old-", b"tripod-new-"


class Statx(ctypes.Structure):
    _fields_ = [("mask", c_uint32), ("blksize", c_uint32), ("nlink", c_uint32), ("uid", c_uint32), ("gid", c_uint32),
                ("mode", c_uint16), ("ino", c_uint64), ("size", c_uint64), ("blocks", c_uint64), ("snapshot", c_uint64),
                ("rdev", c_uint64), ("times", c_int64 * 8), ("version", c_uint64)]


class SnapshotMissing(Exception):
    pass


class Monitors:
    def __init__(self, context):
        self.handle = c_void_p()
        self.check(librados.rados_create_with_context(byref(self.handle), context))
        self.check(librados.rados_connect(self.handle))

    @staticmethod
    def check(result):
        if result < 0:
            raise OSError(-result, "record the client in the monitors: " + os.strerror(-result))

    def change_key(self, verb, key):
        command = (c_char_p * 1)(json.dumps({"prefix": "config-key " + verb, "key": key.decode()}).encode())
        self.check(librados.rados_mon_command(self.handle, command, c_size_t(1), b"", c_size_t(0), None, None, None, None))


class Mount:
    def __init__(self, root, record_prefix, key, options):
        self.handle, self.buffer = c_void_p(), create_string_buffer(OBJECT_SIZE)
        user = next(o for o in options if o.startswith(b"--id="))[len(b"--id="):]
        if lib.ceph_create(byref(self.handle), user):
            raise OSError(errno.EIO, "cannot create a CephFS client")
        argv = [b"copy"] + [o for o in options if not o.startswith((b"--id=", b"--conf=", b"--keyfile="))]
        self.call("conf_parse_argv", len(argv), (c_char_p * len(argv))(*argv))
        self.call("conf_set", b"key", key)
        self.call("init")
        self.monitors = Monitors(c_void_p(lib.ceph_get_mount_context(self.handle)))
        self.call("mount", root)
        address = c_char_p()
        self.call("getaddrs", byref(address))  # The client learns its address only when it mounts.
        self.record = record_prefix + address.value
        self.monitors.change_key("set", self.record)

    def call(self, function, *args):
        result = getattr(lib, "ceph_" + function)(self.handle, *args)
        if result < 0:
            subject = args[0][-200:] if args and isinstance(args[0], bytes) else None
            raise OSError(-result, function + ": " + os.strerror(-result), subject)
        return result

    def close(self):
        self.call("unmount")  # A metadata server would wait for a client that has not ended its session.
        self.monitors.change_key("rm", self.record)

    def stat(self, path):
        status = Statx()
        self.call("statx", path, byref(status), BASIC_STATS, NO_FOLLOW)
        return status

    def exists(self, path):
        try:
            self.stat(path)
        except FileNotFoundError:
            return False
        return True

    def attribute(self, path, name):
        """Returns b"" for a missing attribute."""
        try:
            return self.fetch("lgetxattr", path, name)
        except OSError as error:
            if error.errno != errno.ENODATA:
                raise
            return b""

    def set_attribute(self, path, name, value):
        self.call("lsetxattr", path, name, value, c_size_t(len(value)), 0)

    def fetch(self, function, *args):
        length = self.call(function, *args, self.buffer, c_size_t(OBJECT_SIZE))
        return ctypes.string_at(self.buffer, length)

    def names(self, path):
        directory, entry, names = c_void_p(), create_string_buffer(DIRENT_SIZE), []
        self.call("opendir", path, byref(directory))
        while self.call("readdir_r", directory, entry):
            names.append(entry.raw[DIRENT_NAME_OFFSET:].partition(b"\0")[0])
        self.call("closedir", directory)
        return [name for name in names if name not in (b".", b"..")]

    @contextlib.contextmanager
    def open(self, path, flags):
        file = self.call("open", path, flags, 0o600)
        yield file
        self.call("close", file)

    def read(self, file, offset):
        length = self.call("read", file, self.buffer, c_int64(OBJECT_SIZE), c_int64(offset))
        return ctypes.string_at(self.buffer, length)

    def write(self, file, data, offset):
        if self.call("write", file, data, c_int64(len(data)), c_int64(offset)) != len(data):
            raise OSError(errno.EIO, "short write")

    def read_file(self, path):
        with self.open(path, os.O_RDONLY) as file:
            return self.read(file, 0)

    def link(self, existing, path):
        # ceph_link would follow a symbolic link.
        user, inode, parent = c_void_p(lib.ceph_mount_perms(self.handle)), c_void_p(), c_void_p()
        self.call("ll_walk", existing, byref(inode), byref(Statx()), 0, NO_FOLLOW, user)
        self.call("ll_walk", os.path.dirname(path), byref(parent), byref(Statx()), 0, NO_FOLLOW, user)
        self.call("ll_link", inode, parent, os.path.basename(path), user)
        self.call("ll_put", inode)
        self.call("ll_put", parent)


class TreeCopy:
    def __init__(self, mount):
        self.mount = mount
        self.linked = {}  # the first copy of each inode that has several names

    def run(self, source_root, target_root):
        # A directory gets its attributes last, so that its entries neither inherit an ACL nor change its time.
        stack = [(source_root, target_root, self.mount.names(source_root))]
        while stack:
            old_parent, new_parent, names = stack[-1]
            if not names:
                stack.pop()
                self.copy_attributes(old_parent, new_parent, self.mount.stat(old_parent))
                continue
            name = names.pop()
            old, new = old_parent + b"/" + name, new_parent + b"/" + name
            status = self.mount.stat(old)
            if stat.S_ISDIR(status.mode):
                self.mount.call("mkdir", new, 0o700)
                stack.append((old, new, self.mount.names(old)))
            else:
                self.copy_file(old, new, status)

    def copy_file(self, old, new, status):
        if status.ino in self.linked:
            self.mount.link(self.linked[status.ino], new)
            return
        if status.nlink > 1:
            self.linked[status.ino] = new
        if stat.S_ISREG(status.mode):
            self.copy_contents(old, new, status.size)
        elif stat.S_ISLNK(status.mode):
            self.mount.call("symlink", self.mount.fetch("readlink", old), new)
        else:
            self.mount.call("mknod", new, status.mode, c_uint64(status.rdev))
        self.copy_attributes(old, new, status)

    def copy_contents(self, old, new, size):
        with self.mount.open(old, os.O_RDONLY) as source, self.mount.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as target:
            offset = written = 0
            while offset < size:
                data = self.mount.read(source, offset)
                if not data:
                    raise OSError(errno.EIO, "the file ends before its size", old)
                if data != bytes(len(data)):  # Holes stay holes.
                    self.mount.write(target, data, offset)
                    written = offset + len(data)
                offset += len(data)
            if written:
                self.mount.call("fsync", target, 1)  # Nothing else reports a failed write.
            if written < size:
                self.mount.call("ftruncate", target, c_int64(size))

    def copy_attributes(self, old, new, status):
        self.mount.call("setattrx", new, byref(status), SET_OWNER, NO_FOLLOW)  # This would clear a set-user-ID bit.
        for name in self.mount.fetch("llistxattr", old).split(b"\0"):
            if name and not name.startswith(b"ceph."):  # Those hold the layout and the quota.
                self.mount.set_attribute(new, name, self.mount.fetch("lgetxattr", old, name))
        self.mount.call("setattrx", new, byref(status), SET_MODE | SET_TIMES, NO_FOLLOW)


def data_directory(metadata):
    """Returns the match of the path of a subvolume's data in its file .meta."""
    match = re.search(rb"(?m)^path = (.*)/([^/\n]+)/([^/\n]+)$", metadata)
    if not match:
        raise OSError(errno.EINVAL, "this version of Ceph has an unknown format of subvolumes")
    return match


def quota(mount, path):
    return int(mount.attribute(path, b"ceph.quota.max_bytes") or 0)


def run_step(steps, step, record, group_path, *rest):
    options = [word for word in rest if word.startswith(b"--")]
    root, group = os.path.split(group_path)
    with contextlib.closing(Mount(root, record + b"/", sys.stdin.buffer.read(), options)) as mount:
        steps[step.decode()](mount, group, *rest[:len(rest) - len(options)])


def main(*steps):
    code = 0
    try:
        run_step({step.__name__: step for step in steps}, *map(os.fsencode, sys.argv[1:]))
    except SnapshotMissing:
        code = errno.ENOENT
    except OSError as error:
        print(error, file=sys.stderr, flush=True)
        code = 1
    sys.stdout.flush()
    os._exit(code)  # The client's threads would keep the interpreter from ending cleanly.
