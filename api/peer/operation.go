package peer

import (
	"github.com/tripod-cluster/tripod/api/operation"
)

// Operation is the progress of an upgrade, an address change or another operation on the cluster.
type Operation = operation.Status
