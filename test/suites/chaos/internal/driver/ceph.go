package driver

import (
	"context"
	"fmt"
)

// cephAttachmentsScript prints the nodes' users, the records of their clients, and the blocklist entries that last for years.
const cephAttachmentsScript = `users=$(ceph auth ls 2>/dev/null); keys=$(ceph config-key ls); blocked=$(ceph osd blocklist ls 2>/dev/null)
printf '%s\n' "$users" "$keys" | grep -e '^client\.tripod\.' -e '"tripod/clients/' || true
echo "$blocked" | awk -v limit="$(date -d '1 year' +%F)" '$2 > limit'`

const cephMountsScript = `grep /ceph.tripod.dev/ /proc/mounts || true`

// CheckCephUnused returns an error if Ceph or a host has anything of an attachment.
func (d *Driver) CheckCephUnused(ctx context.Context) error {
	for _, host := range d.AllHosts() {
		script := cephMountsScript
		if host == 1 {
			script += "\n" + cephAttachmentsScript
		}
		out, err := d.Sh(ctx, host, script)
		if err != nil {
			return err
		}
		if out != "" {
			return fmt.Errorf("host %d finds leftovers of volumes on Ceph: %s", host, out)
		}
	}
	return nil
}
