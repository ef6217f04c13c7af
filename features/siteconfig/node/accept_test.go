package node

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestAccept_TakesBothImageThresholdsBesideARefusedKey(t *testing.T) {
	settings := nodesettings.Settings{ImageGCHighThresholdPercent: new(60), ImageGCLowThresholdPercent: new(50), MaxPods: new(1)}
	accepted, refusals := accept(config.Default(), nodesettings.Resolved{}, nodesettings.Resolved{Values: settings.Values()}, func(c config.Config) error {
		if c.MaxPods == 1 {
			return errors.New("maxPods: too few")
		}
		return nil
	})
	if len(accepted.Values) != 2 || len(refusals) != 1 || refusals[0].Keys[0] != "maxPods" {
		t.Errorf("got %s with the refusals %v, want both thresholds, and maxPods refused", accepted.Values, refusals)
	}
}
