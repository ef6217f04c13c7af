package daemons

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/host/lvmfilter"
)

// runCephVolume runs ceph-volume so that no key is in the process list, and LVM reads no pod's volume.
func runCephVolume(ctx context.Context, args ...string) error {
	filter, err := lvmfilter.Arguments(ctx)
	if err != nil {
		return err
	}
	options, err := json.Marshal(append([]string{}, filter...))
	if err != nil {
		return err
	}
	// Ceph's packages install their modules for this interpreter.
	_, err = run(ctx, append([]string{"/usr/bin/python3", "-I", "-c", ceph.CephVolumeScript, string(options)}, args...)...)
	if exit, ok := errors.AsType[*hosttool.ExitError](err); ok {
		exit.Name = "ceph-volume"
	}
	return err
}
