package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/kube/helmrelease"
)

const helmConfigType = "application/vnd.cncf.helm.config.v1+json"

// addDeployedCharts adds the charts of Helm releases to needs. A release does not record its chart's repository, so every
// chart with that name and version is needed.
func addDeployedCharts(ctx context.Context, kube kubernetes.Interface, catalog *supply.Catalog, blobs *supply.BlobStore, needs supply.Needs) error {
	secrets, err := kube.CoreV1().Secrets("").List(ctx, metav1.ListOptions{LabelSelector: "owner=helm,status notin (superseded,uninstalled)"})
	if err != nil {
		return fmt.Errorf("list the Helm releases: %w", err)
	}
	releases := map[string]string{}
	for _, secret := range secrets.Items {
		releases[chartOfRelease(secret.Data["release"])] = "Helm release " + secret.Namespace + "/" + secret.Labels["name"]
	}
	for _, item := range catalog.Items {
		if release := releases[path.Base(item.Name)]; release != "" && mayBeChart(blobs, item) {
			needs[item.Name] = release
		}
	}
	return nil
}

// chartOfRelease returns the NAME:TAG under which Helm pushes a release's chart, or "" for a damaged record.
func chartOfRelease(record []byte) string {
	release, err := helmrelease.Decode(bytes.NewReader(record))
	if err != nil {
		return ""
	}
	return release.Chart.Metadata.Name + ":" + strings.ReplaceAll(release.Chart.Metadata.Version, "+", "_")
}

// mayBeChart also returns true while this peer cannot read the manifest.
func mayBeChart(blobs *supply.BlobStore, item supply.Item) bool {
	blob, err := blobs.Open(item.Root)
	if err != nil {
		return true
	}
	defer blob.Close()
	var manifest struct{ Config struct{ MediaType string } }
	return json.NewDecoder(io.LimitReader(blob, oci.LargestManifest)).Decode(&manifest) != nil || manifest.Config.MediaType == helmConfigType
}
