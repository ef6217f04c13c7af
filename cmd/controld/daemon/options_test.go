package daemon

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestNextStart_FailsIfSchedulerConfigIsMissing(t *testing.T) {
	cfg := peer.Default()
	o := Options{Load: func() (peer.Config, error) { return cfg, nil }}
	if err := o.nextStart(); err != nil {
		t.Errorf("with the defaults: %v", err)
	}
	cfg.SchedulerConfig = t.TempDir() + "/gone.yaml"
	if o.nextStart() == nil {
		t.Error("got no error, want one for the missing scheduler configuration")
	}
}
