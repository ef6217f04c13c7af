package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"os"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/images"
)

const volumeSize = 16 << 20

// openPool opens the pool in dir, and stores its ID in id.
func openPool(dir string, id *string) *images.Pool {
	return images.New(images.Config{Name: "default", Dir: dir, Log: slog.New(slog.DiscardHandler),
		Spare: func(int64) int64 { return 0 }, Known: func(found string) error { *id = found; return nil }})
}

// writeVolumes makes an ext4 volume, and a raw one with data, a snapshot and a volume restored from that.
func writeVolumes(ctx context.Context, dir string) error {
	p := openPool(dir, new(string))
	owner := disks.Owner{Cluster: "0b6f6e3c-0000-4000-8000-000000000001", Claim: "shop/data"}
	for _, w := range []disks.VolumeSpec{{Name: "files", Size: volumeSize, FSType: "ext4", Owner: owner}, {Name: "raw", Size: volumeSize, Owner: owner}} {
		if _, err := p.Create(ctx, w); err != nil {
			return err
		}
	}
	err := withDevice(ctx, p, "raw", func(d disks.Device) error {
		f, err := os.OpenFile(d.Name(), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt([]byte("a record"), 1<<20)
		return errors.Join(err, f.Sync(), f.Close())
	})
	if err != nil {
		return err
	}
	if _, err := p.Snap(ctx, "nightly", "raw"); err != nil {
		return err
	}
	_, err = p.Create(ctx, disks.VolumeSpec{Name: "restored", Size: volumeSize, From: disks.Source{Snapshot: "nightly"}, Owner: owner})
	return err
}

func withDevice(ctx context.Context, p *images.Pool, volume string, use func(disks.Device) error) error {
	d, err := p.Open(ctx, volume)
	if err != nil {
		return err
	}
	return errors.Join(use(d), d.Close(), p.Release(ctx, volume))
}

// describeVolumes lists the pool, and reads each volume through its loop device.
func describeVolumes(ctx context.Context, dir string, w io.Writer) error {
	var id string
	p := openPool(dir, &id)
	volumes, err := p.Volumes()
	if err != nil {
		return err
	}
	printLine(w, "pool %s", id)
	for _, v := range volumes {
		sum := sha256.New()
		if err := withDevice(ctx, p, v.Name, func(d disks.Device) error {
			_, err := io.Copy(sum, io.NewSectionReader(d, 0, v.Size))
			return err
		}); err != nil {
			return err
		}
		printLine(w, "volume %s: %d bytes, file system %q, from %q, made at %d for %s in %s, content %x",
			v.Name, v.Size, v.FSType, v.From.Snapshot, v.Created.Unix(), v.Owner.Claim, v.Owner.Cluster, sum.Sum(nil))
	}
	snapshots, err := p.Snapshots()
	for _, s := range snapshots {
		printLine(w, "snapshot %s of %s: %d bytes, made at %d", s.Name, s.Volume, s.Size, s.Created.Unix())
	}
	return err
}
