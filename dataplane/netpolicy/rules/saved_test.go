package rules

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Operators save their firewall with `nft list ruleset`. A single line that nft cannot parse makes the whole file fail
// to load.
func TestRules_NftSaveAndRestore(t *testing.T) {
	prerequisite.Programs(t, "nft")
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	for seed := range uint64(10) {
		st := s.randomState(rand.New(rand.NewPCG(seed, 14)))
		long := "test/" + strings.Repeat("long", 50)
		st.Policies[long] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Anyone: true, Named: []string{"named0"}}}}
		st.Pods[s.A.Name].Ingress = []string{long}
		s.applyStateToKernel(st)
		if out, err := exec.Command("sh", "-c", "{ echo flush ruleset; nft list ruleset; } | nft --check -f -").CombinedOutput(); err != nil {
			t.Fatalf("with seed %d: %v: %.3000s", seed, err, out)
		}
	}
}
