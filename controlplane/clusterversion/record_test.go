package clusterversion

import (
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestCheckJoin_RefusesVersionSkew(t *testing.T) {
	for cluster, accepted := range map[kubeversion.Minor][]string{0: {"1.37", "1.38"}, 36: {"1.37"}} {
		local := store.New(store.Options{})
		s := records.Store{Local: local, Proposer: store.NewLocal(local)}
		if cluster != 0 {
			if err := s.Write(t.Context(), map[string]any{Key: Record{Minor: cluster}}); err != nil {
				t.Fatal(err)
			}
		}
		for _, declared := range []string{"", "invalid", "1.36", "1.37", "1.38", "1.39"} {
			if err, want := CheckJoin(s, declared), slices.Contains(accepted, declared); (err == nil) != want {
				t.Errorf("%q joins %s: got %v, want accepted=%t", declared, cluster, err, want)
			}
		}
	}
}
