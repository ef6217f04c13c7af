package restorestate

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/store"
)

const volume = "kubernetes.io/csi/csi.example.com^h"

func encodeObject(t *testing.T, o runtime.Object) []byte {
	t.Helper()
	data, err := runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), o)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func encodedNode(t *testing.T, name string, attached ...corev1.AttachedVolume) []byte {
	return encodeObject(t, &corev1.Node{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Node"}, Status: corev1.NodeStatus{VolumesAttached: attached},
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true"}}})
}

func encodedAttachment(t *testing.T, pv string) []byte {
	return encodeObject(t, &storagev1.VolumeAttachment{TypeMeta: metav1.TypeMeta{APIVersion: "storage.k8s.io/v1", Kind: "VolumeAttachment"},
		Spec: storagev1.VolumeAttachmentSpec{Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &pv}}})
}

func newStoreWithValues(t *testing.T, values map[string][]byte) *store.Store {
	t.Helper()
	s := store.New(store.Options{})
	for key, data := range values {
		if err := put(s, []byte(key), data); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// expectAttachmentsInvalidated checks that a stored Node is marked so that no volume can be mounted, and returns its key and value.
func expectAttachmentsInvalidated(t *testing.T, s *store.Store, name, config string) *mvccpb.KeyValue {
	t.Helper()
	found, err := s.Range(&pb.RangeRequest{Key: []byte(nodePrefix + name)})
	if err != nil || len(found.Kvs) != 1 {
		t.Fatalf("node %s: got %v, %v, want one object", name, found, err)
	}
	n := &corev1.Node{}
	if err := (&storageCodec{encryptionConfig: config}).decode(t.Context(), nodeResource, found.Kvs[0], n); err != nil {
		t.Fatal(err)
	}
	if n.Name != name || len(n.Status.VolumesAttached) > 0 || len(n.Status.VolumesInUse) != 1 || n.Status.VolumesInUse[0] == volume {
		t.Errorf("node %s: got name %q and status %+v, want no attached volume and a placeholder in volumesInUse", name, n.Name, n.Status)
	}
	return found.Kvs[0]
}

func TestInvalidate_KeepsAttachmentsNewerThanSnapshot(t *testing.T) {
	restored := newStoreWithValues(t, map[string][]byte{nodePrefix + "a": encodedNode(t, "a", corev1.AttachedVolume{Name: volume}), volumePrefix + "v": []byte("x")})
	replaced := newStoreWithValues(t, map[string][]byte{
		nodePrefix + "a":            encodedNode(t, "a"),
		nodePrefix + "joined-later": encodedNode(t, "joined-later", corev1.AttachedVolume{Name: volume}),
		nodePrefix + "no-volumes":   encodedNode(t, "no-volumes"),
		attachmentPrefix + "moved":  encodedAttachment(t, "v"),
		attachmentPrefix + "new-pv": encodedAttachment(t, "created-later"),
	})
	if marked, err := InvalidateAttachments(t.Context(), restored, replaced, ""); marked != 2 || err != nil {
		t.Fatalf("got %d marked nodes, %v, want 2", marked, err)
	}
	expectAttachmentsInvalidated(t, restored, "a", "")
	expectAttachmentsInvalidated(t, restored, "joined-later", "")
	var got []string
	if err := forEachKey(restored, "/registry/", func(kv *mvccpb.KeyValue) error { got = append(got, string(kv.Key)); return nil }); err != nil {
		t.Fatal(err)
	}
	if want := []string{nodePrefix + "a", nodePrefix + "joined-later", volumePrefix + "v", attachmentPrefix + "moved"}; !slices.Equal(got, want) {
		t.Errorf("got keys %q, want %q", got, want)
	}
}

func TestInvalidate_EncryptedNodes(t *testing.T) {
	config := filepath.Join(t.TempDir(), "encryption.yaml")
	text := `{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [{resources: ["*.*"], providers: [{aesgcm: {keys: [{name: k, secret: "` +
		base64.StdEncoding.EncodeToString(make([]byte, 32)) + `"}]}}]}]}`
	if err := os.WriteFile(config, []byte("# keys\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	loaded, err := encryptionconfig.LoadEncryptionConfig(t.Context(), config, false, "")
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := encryptionconfig.StaticTransformers(loaded.Transformers).TransformerForResource(nodeResource).
		TransformToStorage(t.Context(), encodedNode(t, "b", corev1.AttachedVolume{Name: volume}), value.DefaultContext(nodePrefix+"b"))
	if err != nil {
		t.Fatal(err)
	}
	s := newStoreWithValues(t, map[string][]byte{nodePrefix + "a": []byte("k8s:enc:aesgcm:v1:lost:x"), nodePrefix + "b": sealed})
	marked, err := InvalidateAttachments(t.Context(), s, nil, config)
	if marked != 1 || err == nil || !strings.Contains(err.Error(), nodePrefix+"a") {
		t.Errorf("got %d marked nodes and error %v, want 1 and an error that names node a", marked, err)
	}
	if kv := expectAttachmentsInvalidated(t, s, "b", config); !isEncrypted(kv) {
		t.Error("the node was encrypted and is stored in plain text now")
	}
}
