package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/pki"
)

// ErrUntold says that the peer which was asked is of the first release, which tells no networks.
var ErrUntold = errors.New("the peer does not tell the cluster's networks")

// AskNetworks asks the cluster for its networks, as a node.
func AskNetworks(ctx context.Context, c rest.Interface) (networks.Networks, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	b, err := c.Get().AbsPath(networks.Path).DoRaw(ctx)
	if apierrors.IsForbidden(err) {
		if first, unknown := PeerIsFirstRelease(ctx, c); unknown == nil && !first {
			return networks.Networks{}, fmt.Errorf("ask for the cluster's networks: %w: check the ClusterRole and ClusterRoleBinding tripod:node-networks", err)
		}
	}
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return networks.Networks{}, ErrUntold
	}
	return decodeNetworks("ask for the cluster's networks", b, err)
}

// Networks holds the cluster's networks as they were told last, for a start while no peer answers.
func (p Paths) Networks() string { return filepath.Join(p.Root, "networks.json") }

// LoadNetworks reads them. Where the node was never told: fs.ErrNotExist.
func (p Paths) LoadNetworks() (networks.Networks, error) {
	b, err := os.ReadFile(p.Networks())
	return decodeNetworks("read "+p.Networks(), b, err)
}

// KeepNetworks writes them.
func (p Paths) KeepNetworks(n networks.Networks) error {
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
		err = n.Whole()
	}
	if err != nil {
		return networks.Networks{}, fmt.Errorf("%s: %w", what, err)
	}
	return n, nil
}
