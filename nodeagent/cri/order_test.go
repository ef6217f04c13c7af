package cri

import (
	"testing"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// After the clock is set back, an exited container must not sort as the newest, or it would be restarted repeatedly.
func TestNewestFirst_SortsByAttempt(t *testing.T) {
	list := []*runtimeapi.Container{
		{Id: "old", CreatedAt: 900, Metadata: &runtimeapi.ContainerMetadata{Attempt: 1}},
		{Id: "new", CreatedAt: 100, Metadata: &runtimeapi.ContainerMetadata{Attempt: 2}},
		{Id: "again", CreatedAt: 200, Metadata: &runtimeapi.ContainerMetadata{Attempt: 2}},
	}
	NewestFirst(list)
	if list[0].Id != "again" || list[1].Id != "new" || list[2].Id != "old" {
		t.Errorf("got %s, %s, %s", list[0].Id, list[1].Id, list[2].Id)
	}
}
