package upkeep

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestRollback_RefusedIfPackageChangedSinceUpgrade(t *testing.T) {
	h := newPackageHost(t)
	for _, v := range []string{"1", "2", "3"} {
		repository := "supply"
		if v == "3" {
			repository = "mirror"
		}
		h.publish(repository, "controld", v, "", "")
		h.publish(repository, "libsite", v, "", "")
	}
	h.run("apt-get update; apt-get -y install controld=2 libsite=1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	h.Serves = func(context.Context) error { cancel(); return nil } // there is no daemon to wait for
	if err := h.install(ctx, &acceptedTask{Task: upkeepapi.Task{System: true}}); !errors.Is(err, context.Canceled) {
		t.Fatalf("system upgrade: got %v, want it to reach the health check", err)
	}
	for name, task := range map[string]upkeepapi.Task{
		"controld": {Packages: upkeepapi.Versions{"controld": "1"}, RollbackFrom: "2"},
		"libsite":  {Packages: upkeepapi.Versions{"libsite": "1"}},
	} {
		if c, err := h.planAndDownload(task); err != nil || c.To[name] != "1" {
			t.Errorf("%s: got %+v, %v, want a rollback to 1", name, c, err)
		}
		h.run("apt-get -y install " + name + "=3")
		if _, err := h.planAndDownload(task); err == nil || !strings.Contains(err.Error(), "installed "+name+" 2, but this host has 3") {
			t.Errorf("%s after a manual upgrade: got %v, want a refusal that names both versions", name, err)
		}
	}
}
