package cri

import (
	"fmt"
	"testing"
)

func TestPodIPs_OnePerFamilyInClusterOrder(t *testing.T) {
	all := []string{"10.244.0.2", "10.9.0.2", "fd00::2"}
	if got := fmt.Sprint(podIPs(all, false), podIPs(all, true), podIPs(all[:1], true)); got != "[10.244.0.2 fd00::2] [fd00::2 10.244.0.2] [10.244.0.2]" {
		t.Error(got)
	}
}
