# Runs ceph-volume with two changes. The first argument is a JSON list of options for LVM, and the others are ceph-volume's.
import json, os, re, subprocess, sys
from ceph_volume import conf, main
from ceph_volume.util import prepare, system

lvm_options = json.loads(sys.argv.pop(1))
popen = subprocess.Popen


def write_keyring(osd_id, secret, keyring_name="keyring", name=None):
    """The original passes the key to ceph-authtool as an argument, which every user of the host can read."""
    path = f"/var/lib/ceph/osd/{conf.cluster}-{osd_id}/{keyring_name}"
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
        file.write(f"[{name or f'osd.{osd_id}'}]\n\tkey = {secret}\n")
    system.chown(path)


class FilteredPopen(popen):
    """Keeps LVM away from the pods' volumes."""

    def __init__(self, args, *more, **options):
        if isinstance(args, list) and re.fullmatch(r"(pv|vg|lv)[a-z]+", os.path.basename(args[0])) and "--config" not in args:
            args = args + lvm_options
        super().__init__(args, *more, **options)


prepare.write_keyring, subprocess.Popen = write_keyring, FilteredPopen
sys.argv[0] = "ceph-volume"
main.Volume()
