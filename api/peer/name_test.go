package peer

import (
	"os"
	"testing"
)

func TestLoadConfig_AnyHostName(t *testing.T) {
	t.Cleanup(func() { hostname = os.Hostname })
	for host, want := range map[string]string{"Rack3.Site.Test": "rack3.site.test", "under_score": "", "(none)": ""} {
		hostname = func() (string, error) { return host, nil }
		c, err := load(t, "")
		if err != nil {
			t.Errorf("host %s: got %v, want the configuration to load", host, err)
			continue
		}
		if got, err := c.NewPeerName(""); got != want || (err == nil) != (want != "") {
			t.Errorf("host %s: got the default name %q, %v, want %q", host, got, err, want)
		}
		if got, err := c.NewPeerName("p1"); got != "p1" || err != nil {
			t.Errorf("host %s with --name p1: got %q, %v, want p1", host, got, err)
		}
	}
}
