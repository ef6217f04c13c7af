"""kill_during_freeze.py MOUNT: kills noded's unit while MOUNT is frozen, and waits for the thaw.

MOUNT is the volume of hooks.yaml. Start the backup once MOUNT/hold exists.
noded cannot restart until this script ends, so the thaw must not depend on it.
"""

import os
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

mount = sys.argv[1]
wrote = threading.Event()


def systemctl(*args: str) -> bytes:
    return subprocess.check_output(["systemctl", *args])


def write() -> None:
    while True:
        os.utime(mount)
        wrote.set()
        time.sleep(0.05)


def writes_within(seconds: float) -> bool:
    wrote.clear()
    return wrote.wait(seconds)


def wait_for(what: str, seconds: float, reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + seconds
    while not reached():
        if time.monotonic() > deadline:
            sys.exit(f"waited {seconds} s in vain for {what}")
        time.sleep(0.05)


def pause_during_freeze(pid: int) -> None:
    """Stops noded after it has requested the freeze, and before the freeze process has read the request."""
    hold = Path(mount, "hold")
    hold.touch()
    wait_for("the pre hook", 180, Path(mount, "calls").exists)
    freezer = int(subprocess.check_output(["pgrep", "-P", str(pid), "-f", "internal-freeze-volumes"]))
    os.kill(freezer, signal.SIGSTOP)
    try:
        wait_for("the freeze process to stop", 10, lambda: all(
            "(stopped)" in status.read_text() for status in Path(f"/proc/{freezer}/task").glob("*/status")))
        hold.unlink()
        with open(f"/proc/{freezer}/fd/0", "rb") as requests:
            wait_for("the request", 60, lambda: bool(select.select([requests], [], [], 0)[0]))
        os.kill(pid, signal.SIGSTOP)
    finally:
        os.kill(freezer, signal.SIGCONT)
    wait_for("the freeze", 20, lambda: not writes_within(3))


noded = int(systemctl("show", "--value", "-p", "MainPID", "noded"))
if noded == 0:
    sys.exit("noded is not running")
drop_in = Path("/run/systemd/system/noded.service.d/no-restart.conf")
drop_in.parent.mkdir(parents=True, exist_ok=True)
drop_in.write_text("[Service]\nRestart=no\n")
try:
    systemctl("daemon-reload")
    threading.Thread(target=write, daemon=True).start()
    pause_during_freeze(noded)
    systemctl("kill", "--signal", "KILL", "noded")
    if not writes_within(40):
        subprocess.run(["fsfreeze", "--unfreeze", mount], check=False)
        sys.exit("the volume was still frozen after backupFreezeTimeout")
    print("thawed")
finally:
    drop_in.unlink()
    systemctl("daemon-reload")
    systemctl("restart", "noded")
