package supportbundle

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

// expectRedaction checks that the cluster's redactor removes the secrets, and keeps the diagnostic text.
func (c *fakeCluster) expectRedaction(secrets []string, diagnostic ...string) {
	c.t.Helper()
	redactor, err := NewRedactor(c.t.Context(), c.objects(), peer.Config{})
	c.must(err)
	for _, secret := range secrets {
		if got := redactor.Text(secret); got != redact.Marker {
			c.t.Errorf("got %q, want %q", got, redact.Marker)
		}
	}
	for _, text := range diagnostic {
		if got := redactor.Text(text); got != text {
			c.t.Errorf("got %q, want %q", got, text)
		}
	}
}

const refusedManifests = `
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {pin: 48151623}
data: {encoded: cGxhbnRlZC1kYXRh, plain: not encoded}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: db}
data: {licence: 90210555}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec: {template: {spec: {containers: [{name: db, args: [--licence, 27182818], env: [{name: PIN, value: 31415926}]}]}}}
`

func TestNewRedactor_ApplicationRecord(t *testing.T) {
	const problem = `apply PodDisruptionBudget shop/db: dial tcp 192.0.2.1:443: connect: connection refused`
	for _, key := range []string{"/registry/secrets/kube-system/application-shop", applicationsPrefix + "application-shop"} {
		t.Run(key, func(t *testing.T) {
			c := newFakeCluster(t)
			var manifests bytes.Buffer
			compressor := gzip.NewWriter(&manifests)
			_, err := compressor.Write([]byte(refusedManifests))
			c.must(errors.Join(err, compressor.Close()))
			record, err := json.Marshal(map[string]any{
				"apiVersion": "v1", "kind": "Secret", "type": applicationSecretType,
				"data": map[string][]byte{"record": []byte(`{"problem": "` + problem + `"}`), "manifests": manifests.Bytes()},
			})
			c.must(err)
			c.must(c.store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: record}}).Err)
			c.expectRedaction([]string{"48151623", "planted-data", "not encoded", "90210555", "27182818", "31415926"}, problem)
		})
	}
}

func TestNewRedactor_ReplicationControllerWithoutPods(t *testing.T) {
	c := newFakeCluster(t)
	c.put("controllers/shop/web", `{"apiVersion": "v1", "kind": "ReplicationController",
		"spec": {"template": {"spec": {"containers": [{"env": [{"name": "A", "value": "planted-env"}]}]}}}}`)
	c.expectRedaction([]string{"planted-env"})
}

func TestNewRedactor_CephConnection(t *testing.T) {
	const fsid, key, monitorKey = "0b1c8f52-7a3e-4d69-9c41-5e2f8a6d7b30", "planted-admin-key", "planted-monitor-key"
	c := newFakeCluster(t)
	record := `{"fsid": "` + fsid + `", "key": "` + key + `", "monitorKey": "` + monitorKey + `"}`
	c.must(c.store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/tripod/ceph/connection"), Value: []byte(record)}}).Err)
	c.expectRedaction([]string{key, monitorKey}, fsid)
}
