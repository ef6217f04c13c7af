package inspect

import (
	"context"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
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

type echoSource struct{ Source }

func (echoSource) DefaultNamespace() (string, error) { return "default", nil }

func (echoSource) Why(_ context.Context, q peer.WhyQuery) (peer.Why, error) {
	return peer.Why{Kind: q.Kind, Namespace: q.Namespace, Name: q.Name}, nil
}

func TestWhy_SelectsTheNamespace(t *testing.T) {
	for line, want := range map[string]string{
		"pod web": "default/web", "pod web -n shop": "shop/web", "pod lab/web -n shop": "lab/web",
		"pod/web": "pod default/web", "pod/web -n shop": "pod shop/web", "pod/lab/web": "pod lab/web", "ns/shop": "ns shop",
	} {
		var out strings.Builder
		c := Program{Source: echoSource{}}.WhyCommand()
		c.SetOut(&out)
		c.SetArgs(strings.Fields(line))
		if err := c.Execute(); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %q, %v, want %s", line, out.String(), err, want)
		}
	}
}

func TestWhy_RequiresAKindAndAName(t *testing.T) {
	for _, line := range []string{"pod", "pod/", "/web", "pod shop web"} {
		if c := (Program{}).WhyCommand(); c.ValidateArgs(strings.Fields(line)) == nil {
			t.Errorf("%s: got no error, want a usage error", line)
		}
	}
}
