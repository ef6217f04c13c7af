package main

import (
	"fmt"

	"github.com/tripod-cluster/tripod/api/disks"
)

func printDiskPoolRows(all []disks.Pool, row func(k, format string, args ...any)) {
	for _, p := range all {
		count := fmt.Sprintf("%d volumes", p.Volumes)
		if p.SnapshotCount > 0 {
			count += fmt.Sprintf(" and %d snapshots", p.SnapshotCount)
		}
		switch {
		case p.Method == disks.None:
			row("pool "+p.Name, "does not work")
		case p.Method == disks.LVM:
			row("pool "+p.Name, "%s free of %s; %s, LVM logical volumes in %s", disks.Bytes(p.Free), disks.Bytes(p.Capacity), count, p.Where)
		case p.Capacity == 0:
			row("pool "+p.Name, "0 bytes free of 0 bytes; all free space in %s is reserved for the host", p.Where)
		case p.OvercommitRatio > 1:
			row("pool "+p.Name, "%s free of %s, with overcommitRatio %d; %s, files in %s", disks.Bytes(p.Free), disks.Bytes(p.Capacity), p.OvercommitRatio, count, p.Where)
		default:
			row("pool "+p.Name, "%s free of %s; %s, files with reserved blocks in %s", disks.Bytes(p.Free), disks.Bytes(p.Capacity), count, p.Where)
		}
	}
}
