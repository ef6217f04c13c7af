package upgrade

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedPlanAndReports_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		k := newFakeClusterWithDatabase(t, Plan{}).coordinator
		k.Records = records.Store{Local: host.Store()}
		plan, err := k.Plan()
		host.Must(err)
		host.WantWhole(host.Values(planKey)[planKey], plan.storedPlan())
		reports, err := records.List[upkeepapi.Report](k.Records, hostReportsKeyPrefix)
		host.Must(err)
		for key, value := range host.Values(hostReportsKeyPrefix) {
			host.WantWhole(value, reports[strings.TrimPrefix(key, hostReportsKeyPrefix)])
		}
	})
}
