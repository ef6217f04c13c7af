package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestCheckReserved_RejectsMoreThanCapacity(t *testing.T) {
	root := filepath.Join(t.TempDir(), "not", "there", "yet")
	cfg := Config{RootDir: root, MaxPods: 10, Capacity: v1.ResourceList{v1.ResourceMemory: resource.MustParse("2Gi")}}
	if err := CheckReserved(cfg); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(root); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the root directory not to be created", err)
	}
	for reserved, refused := range map[string]bool{"64Mi": false, "2Gi": false, "64Gi": true} {
		cfg.Reserved = v1.ResourceList{v1.ResourceMemory: resource.MustParse(reserved)}
		err := CheckReserved(cfg)
		if (err != nil) != refused {
			t.Errorf("%s of 2Gi: %v", reserved, err)
		}
		if refused && (!strings.Contains(err.Error(), "memory: 64Gi") || !strings.Contains(err.Error(), "2Gi that")) {
			t.Errorf("does not name both: %v", err)
		}
		if _, err := New(cfg); err != nil {
			t.Errorf("New: got %v, want the reservation to be accepted", err)
		}
	}
	cfg.Reserved = v1.ResourceList{v1.ResourceEphemeralStorage: resource.MustParse("1Ei"), v1.ResourceCPU: resource.MustParse("100k")}
	if err := CheckReserved(cfg); err == nil || !strings.Contains(err.Error(), "cpu: 100k") || !strings.Contains(err.Error(), "ephemeral-storage: 1Ei") {
		t.Errorf("against what is measured: %v", err)
	}
}
