package network

import (
	"os"
	"strings"
	"testing"
)

// The Debian package ships files that mark our interfaces as unmanaged for systemd-networkd and NetworkManager.
func TestPackaging_MarksLinksUnmanaged(t *testing.T) {
	for file, key := range map[string]string{"05-tripod.network": "Unmanaged=yes", "tripod.conf": "unmanaged-devices+="} {
		b, err := os.ReadFile("../../packaging/network/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{key, cniBridge, serviceBridge, dnsBridge, tunnelName, "kube-ipvs0"} {
			if !strings.Contains(string(b), want) {
				t.Errorf("%s does not contain %s", file, want)
			}
		}
	}
}
