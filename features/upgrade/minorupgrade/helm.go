package minorupgrade

import (
	"bytes"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/helmrelease"
)

// helmReleaseTypes returns the types in the manifest of a stored release.
func helmReleaseTypes(stored []byte) ([]metav1.TypeMeta, error) {
	release, err := helmrelease.Decode(bytes.NewReader(stored))
	if err != nil {
		return nil, err
	}
	return release.Types()
}
