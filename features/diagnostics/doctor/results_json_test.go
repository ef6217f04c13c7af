package doctor

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestResults_KeepTheReleasedEncoding(t *testing.T) {
	const released = `[{"check":"links"},{"check":"volumes","skipReason":"no room"},` +
		`{"check":"disk-space","warning":{"code":"disk-full","severity":"critical","host":"a","message":"full","nextStep":"Free it."}}]`
	results := Results{
		health.CheckLinks.Pass(""),
		health.CheckVolumes.Skip("no room"),
		health.CheckDiskSpace.Found(health.New(health.DiskFull, "a", "full").WithNextStep("Free it.")),
	}
	if got, err := json.Marshal(results); err != nil || string(got) != released {
		t.Errorf("got %s, %v; want %s", got, err, released)
	}
	var got Results
	if err := json.Unmarshal([]byte(released), &got); err != nil || !reflect.DeepEqual(got, results) {
		t.Errorf("got %v, %v; want %v", got, err, results)
	}
}

func TestChecks_KeepTheReleasedOrder(t *testing.T) {
	const released = "[hosts status disk-space disk-latency links clocks pod-network cluster-dns upstream-dns service " +
		"load-balancers image-pull volumes webhooks aggregated-apis workloads virtual-ip"
	if got := fmt.Sprint(health.PhaseDoctor.Checks()); !strings.HasPrefix(got, released) {
		t.Errorf("got %s, want it to start with %s", got, released)
	}
}
