package config

import (
	"encoding/json"
	"testing"

	kubelet "k8s.io/kubelet/config/v1beta1"
)

func TestConfigz_DecodesAsKubeletConfiguration(t *testing.T) {
	c := Default()
	c.MemoryThrottlingFactor, c.EvictionHard = "0.9", map[string]Value{"memory.available": "1Gi"}
	b, err := json.Marshal(c.Configz("systemd", "/var/log/pods"))
	if err != nil {
		t.Fatal(err)
	}
	var got kubelet.KubeletConfiguration
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if *got.MemoryThrottlingFactor != 0.9 || got.CgroupDriver != "systemd" || got.StaticPodPath != c.StaticPodPath || got.EvictionHard["memory.available"] != "1Gi" {
		t.Errorf("%s", b)
	}
}
