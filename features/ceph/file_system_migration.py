# Moves a subvolume's files to another RADOS namespace, as doc.go describes. It continues file_system_script.py.
#
# The step survey takes no arguments. All others take VOLUME DIRECTORY ID, and begin also takes the new namespace.
POOL, NAMESPACE = b"ceph.dir.layout.pool", b"ceph.dir.layout.pool_namespace"
PERMIT = b"tripod-permit-"


class Attempt:
    def __init__(self, group, volume, directory, identity):
        base = group + b"/" + volume + b"/"
        # Ceph takes any directory with a UUID for its name as a snapshot's data, so these have other names.
        self.data, self.old, self.new = base + directory, base + OLD + identity, base + NEW + identity
        self.old_data, self.permit = self.old + b"/" + directory, base + PERMIT + identity


def begin(mount, group, volume, directory, identity, namespace):
    attempt = Attempt(group, volume, directory, identity)
    mount.call("mkdir", attempt.permit, 0o700)
    mount.call("mkdir", attempt.new, 0o700)
    mount.set_attribute(attempt.new, POOL, mount.attribute(attempt.data, POOL))
    mount.set_attribute(attempt.new, NAMESPACE, namespace)
    if mount.attribute(attempt.new, NAMESPACE) != namespace:
        raise OSError(errno.EIO, "Ceph has not set the RADOS namespace", attempt.new)
    mount.call("sync_fs")


def fill(mount, *names):
    attempt = Attempt(*names)
    TreeCopy(mount).run(attempt.data, attempt.new)
    mount.call("sync_fs")


def summary(status):
    size = 0 if stat.S_ISDIR(status.mode) else status.size
    return status.mode, status.uid, status.gid, size, status.times[MODIFICATION_TIME]


def verify(mount, *names):
    """Compares the directories in a client without a cache. That finds a lost write of the copy, and a change of the volume."""
    attempt = Attempt(*names)
    stack = [(attempt.data, attempt.new)]
    while stack:
        old, new = stack.pop()
        status = mount.stat(old)
        entries = sorted(mount.names(old)) if stat.S_ISDIR(status.mode) else []
        if summary(status) != summary(mount.stat(new)) or stat.S_ISDIR(status.mode) and entries != sorted(mount.names(new)):
            raise OSError(errno.EIO, "the copy differs from the volume")
        stack += [(old + b"/" + name, new + b"/" + name) for name in entries]


def prepare(mount, *names):
    """Makes the commit possible. It looks for the permit last, and abort removes that first, so at least one sees the other."""
    attempt = Attempt(*names)
    with contextlib.suppress(FileExistsError):
        mount.call("mkdir", attempt.old, 0o700)
    mount.call("sync_fs")
    if not mount.exists(attempt.permit):
        settle(mount, *names)
        raise OSError(errno.ECANCELED, "the volume was used during the copy")


def switch(mount, *names):
    attempt = Attempt(*names)
    try:
        mount.set_attribute(attempt.new, b"ceph.quota.max_bytes", b"%d" % quota(mount, attempt.data))
        mount.call("sync_fs")
        mount.call("rename", attempt.data, attempt.old_data)  # This is the commit.
    except FileNotFoundError:
        if mount.exists(attempt.old):
            raise
        print("postponed")
        return
    complete_switch(mount, attempt)


def complete_switch(mount, attempt):
    with contextlib.suppress(FileNotFoundError):  # Another client has done it.
        mount.call("rename", attempt.new, attempt.data)
    mount.call("sync_fs")


def settle(mount, *names):
    """Undoes prepare, or completes the switch if it has committed."""
    attempt = Attempt(*names)
    try:
        mount.call("rmdir", attempt.old)
    except FileNotFoundError:
        pass
    except OSError as error:
        if error.errno != errno.ENOTEMPTY:
            raise
        complete_switch(mount, attempt)
    mount.call("sync_fs")


def abort(mount, *names):
    """Is like settle, but also keeps prepare from succeeding again."""
    with contextlib.suppress(FileNotFoundError):
        mount.call("rmdir", Attempt(*names).permit)
    mount.call("sync_fs")
    settle(mount, *names)


def remove_tree(mount, root):
    stack = [(root, False)]
    while stack:
        path, emptied = stack.pop()
        with contextlib.suppress(FileNotFoundError):
            if emptied:
                mount.call("rmdir", path)
            elif stat.S_ISDIR(mount.stat(path).mode):
                stack += [(path, True)] + [(path + b"/" + name, False) for name in mount.names(path)]
            else:
                mount.call("unlink", path)


def clean(mount, *names):
    """Removes the copy of an aborted attempt, or the old files of one that has switched."""
    abort(mount, *names)
    attempt = Attempt(*names)
    remove_tree(mount, attempt.new)
    remove_tree(mount, attempt.old)
    mount.call("sync_fs")


def namespaces(mount, base):
    """Returns the namespace of each directory with data in a subvolume or its snapshot."""
    found = {}
    with contextlib.suppress(FileNotFoundError):  # It has just been deleted.
        for name in mount.names(base):
            path = base + b"/" + name
            if name.startswith(OLD):
                found.update({name: namespace for namespace in namespaces(mount, path).values()})
            elif not name.startswith((b".", PERMIT)):
                found[name] = mount.attribute(path, NAMESPACE).decode()
    return found


def survey(mount, group):
    """Prints each subvolume's current namespace, and all namespaces in which it or its snapshots have data."""
    result = {}
    for volume in mount.names(group):
        base = group + b"/" + volume
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            snapshots = [base + b"/.snap/" + name for name in mount.names(base + b"/.snap")]
            live = namespaces(mount, base)
            current = [namespace for name, namespace in live.items() if not name.startswith((OLD, NEW))]
            used = {*live.values(), *(namespace for path in snapshots for namespace in namespaces(mount, path).values())}
            result[volume.decode(errors="replace")] = {"current": "".join(current[:1]), "used": sorted(used)}
    print(json.dumps(result))


main(begin, fill, verify, prepare, switch, settle, abort, clean, survey)
