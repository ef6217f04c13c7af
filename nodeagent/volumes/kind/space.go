package kind

import "context"

// Space is the capacity and usage of a volume, in bytes and inodes. Unknown values are 0.
type Space struct {
	Capacity, Available, Used      int64
	Inodes, InodesFree, InodesUsed int64
}

// Measurer is a Kind that reports the usage of its volumes. For other plugins, the file system at Volume.Dir is
// queried. Measure is called about once a minute, concurrently with the other methods.
type Measurer interface {
	Measure(context.Context, *Volume) (Space, error)
}
