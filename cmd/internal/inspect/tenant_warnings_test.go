package inspect

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
)

func TestStatus_TenantWarningIsShownWithoutFailing(t *testing.T) {
	st := peer.Status{Ready: true, Health: []health.Warning{health.New(health.VolumeFull, "", "PVC shop/data is full")}}
	var out strings.Builder
	if err := PrintStatus(&out, st); err != nil || !strings.Contains(out.String(), "warning: PVC shop/data is full") {
		t.Errorf("got %q and the error %v, want the warning", out.String(), err)
	}
	if err := StatusError(st); err != nil {
		t.Errorf("got %v for a full PVC, want no error", err)
	}
	st.Health = append(st.Health, health.New(health.StoragePoolFillingUp, "n1", "pool fast is full"))
	if StatusError(st) == nil {
		t.Error("got no error for a full pool, want one")
	}
}
