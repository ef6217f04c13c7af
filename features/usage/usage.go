// Package usage describes how full the site's volumes and pools are, and how loaded its nodes were during the last day.
package usage

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// Source answers on every peer. It answers from measurements that were already made, and asks no node.
type Source interface {
	// Latest returns the newest measurement of everything. Callers must not modify it.
	Latest(context.Context) (Snapshot, error)
	// NodeHistory returns a node's load during the last day, oldest first. It also answers for a node that is down.
	NodeHistory(ctx context.Context, node string) ([]Load, error)
}

// Snapshot has the newest measurements. Whatever was never measured is absent.
type Snapshot struct {
	// Nodes is indexed by node name.
	Nodes   map[string]Load `json:"nodes,omitempty"`
	Volumes []Volume        `json:"volumes,omitempty"`
	Pools   []Pool          `json:"pools,omitempty"`
}

// Load is what a node used at one time.
type Load struct {
	Time        time.Time `json:"time"`
	MilliCPU    int64     `json:"milliCPU"`
	MemoryBytes int64     `json:"memoryBytes"`
}

// Fill is one measurement of a file system or a pool.
type Fill struct {
	Time          time.Time `json:"time"`
	UsedBytes     int64     `json:"usedBytes"`
	CapacityBytes int64     `json:"capacityBytes"`
	// FullAt is when it will be full at its recent rate. It is zero if it does not grow steadily.
	FullAt time.Time `json:"fullAt,omitzero"`
}

// Volume is the fill level of a mounted PVC.
type Volume struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
	Node      string    `json:"node"`
	Fill
	// IsFull is set while the PVC has the warning volume-full.
	IsFull bool `json:"isFull,omitempty"`
}

// Pool is the fill level of a node's storage pool, or of Ceph if Node is empty.
type Pool struct {
	Node string `json:"node,omitempty"`
	Name string `json:"name"`
	Fill
}
