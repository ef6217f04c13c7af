package network

import (
	"os"
	"strings"
	"testing"
)

// systemd-networkd and NetworkManager are told by files of the package to leave our links alone.
func TestManagersOfTheHostsLinksLeaveOursAlone(t *testing.T) {
	for file, key := range map[string]string{"05-tripod.network": "Unmanaged=yes", "tripod.conf": "unmanaged-devices+="} {
		b, err := os.ReadFile("../../packaging/network/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{key, cniBridge, serviceBridge, dnsBridge, tunnelName, "kube-ipvs0"} {
			if !strings.Contains(string(b), want) {
				t.Errorf("%s does not speak of %s", file, want)
			}
		}
	}
}
