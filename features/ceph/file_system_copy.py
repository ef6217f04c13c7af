# Copies a snapshot of a CephFS subvolume. It continues file_system_script.py.
#
#   copy SOURCE SNAPSHOT PARTIAL DIRECTORY
#       fills an empty directory of a subvolume, and prints the snapshot's ID and quota
#   publish SOURCE SNAPSHOT PARTIAL ID VOLUME
#       renames a subvolume, unless the snapshot has lost that ID


def snapshot_id(mount, path):
    try:
        return mount.stat(path).snapshot
    except FileNotFoundError:
        raise SnapshotMissing()


def snapshot_data(mount, base):
    """Returns the directory of a snapshot's data, which is below OLD if the snapshot was taken during a migration's switch."""
    directory = data_directory(mount.read_file(base + b"/.meta"))[3]
    parents = [base] + [base + b"/" + name for name in mount.names(base) if name.startswith(OLD)]
    for parent in parents:
        if mount.exists(parent + b"/" + directory):
            return parent + b"/" + directory
    raise OSError(errno.EIO, "the snapshot has no data", base)


def copy(mount, group, source, snapshot, partial, directory):
    base = group + b"/" + source + b"/.snap/" + snapshot
    identity = snapshot_id(mount, base)
    root = snapshot_data(mount, base)
    TreeCopy(mount).run(root, group + b"/" + partial + b"/" + directory)
    mount.call("sync_fs")
    print(json.dumps({"snapshotID": identity, "quota": quota(mount, root)}))


def publish(mount, group, source, snapshot, name, identity, volume):
    source, partial = group + b"/" + source, group + b"/" + name
    # Reading a deleted snapshot can return zeros. Unlike the client that has copied, this one has nothing in its cache.
    if snapshot_id(mount, source + b"/.snap/" + snapshot) != int(identity):
        raise SnapshotMissing()
    metadata = mount.read_file(partial + b"/.meta")
    match = data_directory(metadata)
    # The manager keeps an empty list of each subvolume's users, and removes it only with a subvolume of that name.
    with contextlib.suppress(FileNotFoundError):
        mount.call("unlink", b"_%s:%s.meta" % (group, name))
    with mount.open(partial + b"/.meta", os.O_WRONLY | os.O_TRUNC) as file:
        mount.write(file, metadata[:match.start(2)] + volume + metadata[match.end(2):], 0)
        mount.call("fsync", file, 0)
    mount.call("rename", partial, group + b"/" + volume)  # It fails if the volume exists.
    mount.call("sync_fs")


main(copy, publish)
