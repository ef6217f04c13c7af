package iscsi

import (
	"path/filepath"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

func newTestVolume(k *Kind, uid types.UID, src *v1.ISCSIVolumeSource) *kind.Volume {
	return &kind.Volume{Pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid, Namespace: "ns"}}, Name: "v", Source: &v1.VolumeSource{ISCSI: src},
		Dir: filepath.Join(k.podsDir, string(uid), "volumes", "v")}
}
