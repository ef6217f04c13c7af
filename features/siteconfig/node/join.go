package node

import (
	"context"
	"fmt"
	"maps"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	nodeobject "github.com/tripod-cluster/tripod/nodeagent/node"
)

const fetchTimeout = 30 * time.Second

// SaveForJoin saves the site's settings for the first start of a node, so that they apply to its first pod. api has the
// node's credentials.
func SaveForJoin(ctx context.Context, api kubernetes.Interface, name string, file config.Config) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	settings, err := nodefeed.FetchSettings(ctx, api.CoreV1().RESTClient())
	if apierrors.IsForbidden(err) { // noded warns about a denied feed.
		return nil
	}
	if err != nil {
		return fmt.Errorf("fetch the site's settings: %w", err)
	}
	if settings.Nodes == nil { // The peer runs 0.2.0.
		return nil
	}
	site, err := nodesettings.Decode(*settings.Nodes)
	if err != nil {
		return fmt.Errorf("decode the site's settings: %w", err)
	}
	labels := map[string]string{}
	if len(site.Overrides) > 0 {
		switch existing, err := api.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{}); {
		case err == nil:
			maps.Copy(labels, existing.Labels)
		case !apierrors.IsNotFound(err):
			return fmt.Errorf("read the labels of the Node: %w", err)
		}
	}
	maps.Copy(labels, nodeobject.OwnLabels(name, file.Labels))
	return saveFirstTrial(file.StateDir, site.Resolve(labels))
}

func saveFirstTrial(stateDir string, wanted nodesettings.Resolved) error {
	s, _ := readState(stateDir) // An unreadable file is replaced.
	s.Trial, s.Failures = nil, nil
	if len(s.Good.Values.Changed(wanted.Values)) > 0 {
		s.Trial = &trial{Resolved: wanted, Wanted: wanted.Values}
	}
	return s.write(stateDir)
}
