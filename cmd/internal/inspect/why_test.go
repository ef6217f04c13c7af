package inspect

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func TestPrintWhy_WrapsLongLines(t *testing.T) {
	image := "registry.example.com/" + strings.Repeat("long/", 20) + "web:1"
	var out strings.Builder
	err := printWhy(&out, peer.Why{Kind: "deployment", Namespace: "apps", Name: "front", By: "controller deployment", Waits: []peer.WhyWait{
		{For: "1 pod of replica set front-1 to be made", By: "controller replicaset"},
		{For: "pod front-1-a to start: " + strings.Repeat("no such image here ", 20) + image, By: "kubelet on node host2"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	text := out.String()
	for line := range strings.Lines(text) {
		if len(line) > 101 && !strings.Contains(line, image) {
			t.Errorf("got %d columns, want at most 100: %s", len(line)-1, line)
		}
	}
	if strings.Count(text, "kubelet on node host2") != 1 || strings.Count(text, "image") != 20 || !strings.Contains(text, "controller replicaset  1 pod of") || !strings.Contains(text, image) {
		t.Error(text)
	}
}
