"""files.py create|describe DIRECTORY: creates files with all kinds of metadata, or prints what a restore must keep."""

import hashlib
import os
import stat
import sys
from pathlib import Path


def create() -> None:
    os.makedirs("shared/empty")
    for name in "private", "setuid", "shared/two\nlines \u00e4":
        Path(name).write_bytes(os.urandom(5000))
    os.link("private", "shared/hard-link")
    os.symlink("../missing", "shared/symlink")
    os.lchown("shared/symlink", 7, 8)
    os.mkfifo("fifo")
    # The file is larger than its volume, so only a sparse restore has room for it.
    with open("sparse", "wb") as file:
        file.seek(40 << 20)
        file.write(b"between two holes")
        file.truncate(96 << 20)
    for name, owner, mode in (".", 999, 0o750), ("private", 1234, 0o600), ("setuid", 33, 0o4755), ("shared", 70000, 0o3775):
        os.chown(name, owner, owner + 1)
        os.chmod(name, mode)
        os.setxattr(name, "user.label", b"\0" + name.encode())
        os.setxattr(name, "trusted.label", name.encode())


def describe() -> None:
    for path in [Path("."), *sorted(Path(".").rglob("*"))]:
        if path.name == "lost+found":
            continue
        info = path.lstat()
        names = sorted(os.listxattr(path, follow_symlinks=False))
        xattrs = {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
        line = f"{str(path)!r} {stat.filemode(info.st_mode)} {info.st_uid}:{info.st_gid} {xattrs}"
        if path.is_symlink():
            line += f" -> {os.readlink(path)}"
        elif path.is_file():
            line += f" links={info.st_nlink} mtime={info.st_mtime_ns} sparse={info.st_blocks * 512 < info.st_size / 4}"
            line += f" {hashlib.sha256(path.read_bytes()).hexdigest()}"
        print(line)


os.chdir(sys.argv[2])
{"create": create, "describe": describe}[sys.argv[1]]()
