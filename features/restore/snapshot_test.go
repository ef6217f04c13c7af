package restore

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

func TestIsInNamespace_KeyLayouts(t *testing.T) {
	for key, want := range map[string]bool{
		"/registry/namespaces/shop":            true,
		"/registry/pods/shop/a":                true,
		"/registry/services/specs/shop/a":      true,
		"/registry/example.com/widgets/shop/a": true,
		"/registry/namespaces/shop2":           false,
		"/registry/pods/shop2/shop":            false,
		"/registry/clusterroles/shop":          false,
		"/registry/example.com/shop/a":         false,
		"/registry/example.com/shop/other/a":   false,
		"/registry/events/shop/a":              false,
		"/tripod/applications/shop/a":          false,
	} {
		if got := isInNamespace(key, "shop"); got != want {
			t.Errorf("%s: got %t, want %t", key, got, want)
		}
	}
}

func TestReadSnapshot_LatestValuesAndUnreadableSecrets(t *testing.T) {
	put := func(key, source string) *pb.InternalRaftRequest {
		value, err := parseObject(t, source).MarshalJSON()
		if err != nil {
			t.Fatal(err)
		}
		return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/" + key), Value: value}}
	}
	s := store.New(store.Options{})
	for _, request := range []*pb.InternalRaftRequest{
		put("namespaces/shop", shop), put("configmaps/shop/a", configMap("a", "first")), put("configmaps/shop/a", configMap("a", "second")),
		put("configmaps/shop/b", configMap("b", "x")), {DeleteRange: &pb.DeleteRangeRequest{Key: []byte("/registry/configmaps/shop/b")}},
		{Put: &pb.PutRequest{Key: []byte("/registry/secrets/shop/lost"), Value: []byte("k8s:enc:aesgcm:v1:old:")}},
	} {
		if err := s.Apply(request).Err; err != nil {
			t.Fatal(err)
		}
	}
	source := Source{Path: filepath.Join(t.TempDir(), "snapshot.db"), NewDecrypt: func([]byte) Decrypt {
		return func(string, []byte) ([]byte, error) { return nil, errors.New("no key") }
	}}
	snapshot := s.Snapshot()
	defer snapshot.Close()
	if err := etcddb.Write(source.Path, snapshot, etcddb.Origin{Cluster: 1}); err != nil {
		t.Fatal(err)
	}
	for namespace, want := range map[string]string{"shop": "--recovery-key", "other": "no namespace other"} {
		if _, err := ReadSnapshot(t.Context(), source, namespace); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", namespace, err, want)
		}
	}
	source.DiscardSecrets = true
	cluster := newImportRig(t).target
	summaries, err := cluster.Summarize(t.Context(), source)
	if want := []NamespaceSummary{{"shop", Deleted, 3}, {"kube-system", Added, 0}}; err != nil || !slices.Equal(summaries, want) {
		t.Errorf("got %v, %v, want %v", summaries, err, want)
	}
	saved, err := ReadSnapshot(t.Context(), source, "shop")
	if err != nil {
		t.Fatal(err)
	}
	got := Compare(saved, stateOf(t, shop, configMap("a", "second"), `{apiVersion: v1, kind: Secret, metadata: {name: lost}}`))
	if len(got) != 1 || got[0].Name != "lost" || got[0].Change != Unknown {
		t.Errorf("got %+v, want only the unreadable Secret", got)
	}
}
