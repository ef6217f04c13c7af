package lvm

import (
	"context"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
)

// BeginFill opens an empty volume for a restore. The device is nil if the volume has been filled already. The volume
// keeps its untouched tag until FinishFill. Its sector size is that of its disks.
func (p *Pool) BeginFill(ctx context.Context, name string, _ int) (disks.Volume, disks.Device, error) {
	unlock, err := p.locks.Take(ctx, "restored", "", volumePrefix+name)
	if err != nil {
		return disks.Volume{}, nil, err
	}
	defer unlock()
	v, err := p.getLV(ctx, volumePrefix+name)
	if err != nil || v.fill == backuppool.FillFinished {
		return v.toVolume(), nil, err
	}
	if err := v.fill.CheckFillable(name, v.neverOpened && v.source == disks.Source{}); err != nil {
		return disks.Volume{}, nil, err
	}
	if v.fill == backuppool.FillStarted {
		v.thin = false // A thin volume no longer reads as zeros.
		err = p.formatOrZero(ctx, v)
	} else {
		_, err = p.runLVM(ctx, "lvchange", "--addtag", tagFill+string(backuppool.FillStarted), p.path(v.name))
	}
	if err != nil {
		return disks.Volume{}, nil, err
	}
	d, err := p.openDevice(ctx, v.name)
	if err != nil {
		return disks.Volume{}, nil, err
	}
	return v.toVolume(), d, nil
}

// FinishFill makes a restored volume available to pods.
func (p *Pool) FinishFill(ctx context.Context, name string) error {
	unlock, err := p.locks.Take(ctx, "restored", "", volumePrefix+name)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = p.runLVM(ctx, "lvchange", "--addtag", tagFill+string(backuppool.FillFinished),
		"--deltag", tagFill+string(backuppool.FillStarted), "--deltag", tagNeverOpened, p.path(volumePrefix+name))
	return err
}
