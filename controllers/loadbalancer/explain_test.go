package loadbalancer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestExplain_WithoutAnyPool(t *testing.T) {
	group := startController(t, runtimetest.New(t, newLoadBalancer("web", nil)), fakePoolClient(nil), Config{})
	poll.UntilNoError(t, 10*time.Second, "the explanation", func() error {
		waits, err := group.Explain("loadbalancer", newLoadBalancer("web", nil).Namespace, "web")
		if err == nil && !strings.Contains(fmt.Sprint(waits), "the cluster has no AddressPool") {
			return fmt.Errorf("got %v, want it to say that there is no pool", waits)
		}
		return err
	})
}
