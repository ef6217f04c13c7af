package service

import (
	"errors"
	"io/fs"
	"os"

	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
)

// RemoveStaleFilter deletes a packet filter that belongs to no lease, such as one that was loaded from a saved rule set.
// The runtime directory exists from the agent's first start after a boot until fencing is off. While it exists, the
// filter may be holding back stale writes, and stays. Call this before the agent can be started.
func RemoveStaleFilter(runtimeDir string) error {
	if _, err := os.Stat(runtimeDir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	filter, err := packetfilter.New()
	if err != nil {
		return err
	}
	return errors.Join(filter.Remove(), filter.Close())
}
