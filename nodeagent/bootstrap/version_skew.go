package bootstrap

import (
	"context"
	"encoding/json"
	"fmt"

	apiversion "k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/release"
)

// checkVersionSkew returns an error if the peer does not support this program's Kubernetes version.
func checkVersionSkew(ctx context.Context, client rest.Interface) error {
	var server apiversion.Info
	body, err := client.Get().AbsPath("/version").DoRaw(ctx)
	if err != nil {
		return fmt.Errorf("read the cluster's version: %w: run the same command again", err)
	}
	if err := json.Unmarshal(body, &server); err != nil {
		return fmt.Errorf("read the cluster's version: %w: run the same command again", err)
	}
	if release.IsBelowFloor(server.GitVersion) {
		return fmt.Errorf("this host cannot join a cluster that runs %s: %s", server.GitVersion, release.UpgradeFirst)
	}
	minor, err := kubeversion.Parse(server.GitVersion)
	if err != nil {
		return fmt.Errorf("this host cannot join: %w: install the peers' version of noded", err)
	}
	if err := kubeversion.CheckNode(kubeversion.Built, minor); err != nil {
		return fmt.Errorf("this host cannot join: %w: install the peers' version of noded", err)
	}
	return nil
}
