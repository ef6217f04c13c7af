package bootstrap

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// AskNetworks fetches the cluster's pod and Service CIDRs with a node's client.
func AskNetworks(ctx context.Context, c rest.Interface) (networks.Networks, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	b, err := c.Get().AbsPath(networks.Path).DoRaw(ctx)
	if apierrors.IsForbidden(err) {
		return networks.Networks{}, fmt.Errorf("ask for the cluster's networks: %w: check the ClusterRole and ClusterRoleBinding tripod:node-networks", err)
	}
	return decodeNetworks("ask for the cluster's networks", b, err)
}

// Networks returns the path of the file that caches the cluster's networks, so that noded can start while no peer is
// reachable.
func (p Paths) Networks() string { return filepath.Join(p.Root, "networks.json") }

// LoadNetworks reads the cached networks. The error wraps fs.ErrNotExist if they were never saved.
func (p Paths) LoadNetworks() (networks.Networks, error) {
	b, err := os.ReadFile(p.Networks())
	return decodeNetworks("read "+p.Networks(), b, err)
}

// SaveNetworks writes the cluster's networks to the cache file.
func (p Paths) SaveNetworks(n networks.Networks) error {
	b, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("encode the cluster's networks: %w", err)
	}
	return pki.WriteFile(p.Networks(), append(b, '\n'), 0o600)
}

func decodeNetworks(what string, b []byte, err error) (networks.Networks, error) {
	var n networks.Networks
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err == nil {
		err = n.CheckComplete()
	}
	if err != nil {
		return networks.Networks{}, fmt.Errorf("%s: %w", what, err)
	}
	return n, nil
}
