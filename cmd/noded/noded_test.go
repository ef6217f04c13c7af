package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// call runs the command line with a configuration file of the given text.
func call(t *testing.T, conf string, args ...string) (string, error) {
	t.Helper()
	p := filepath.Join(t.TempDir(), "noded.yaml")
	if err := os.WriteFile(p, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	c := command()
	var out bytes.Buffer
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(append([]string{"--config", p}, args...))
	err := c.ExecuteContext(context.Background())
	return out.String(), err
}

func TestConfigPrintsWhatIsInForce(t *testing.T) {
	out, err := call(t, "proxy: {mode: ipvs}\n", "config")
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse([]byte(out))
	if err != nil || c.Proxy.Mode != "ipvs" || c.MaxPods != 110 {
		t.Errorf("%+v, %v", c, err)
	}
	if out, err := call(t, "proxy: {mode: ipvs}\n", "config", "--defaults"); err != nil || !strings.Contains(out, "mode: nftables") {
		t.Errorf("%s, %v", out, err)
	}
	for _, args := range [][]string{{"config"}, {"config", "--check"}} {
		if _, err := call(t, "nodNme: x\n", args...); err == nil || !strings.Contains(err.Error(), `unknown field "nodNme"`) {
			t.Errorf("%v: got %v", args, err)
		}
	}
	if out, err := call(t, "proxy: {mode: ipvs}\n", "config", "--check"); err != nil || out != "" {
		t.Errorf("a good file: %s, %v", out, err)
	}
}

func TestBadInputsAreRefusedWithTheNextStep(t *testing.T) {
	state := t.TempDir()
	for name, tc := range map[string]struct {
		conf string
		args []string
		want string
	}{
		"join with half a line":    {"", []string{"join", "tripod1.node.abcdef"}, "controld token"},
		"join with a damaged line": {"", []string{"join", "tripod1.node.abcdef.x.y@host"}, "controld token"},
		"two node names":           {"nodeName: a\n", []string{"join", "--node-name", "b", "tripod1.node.abcdef.0123456789abcdef." + strings.Repeat("ab", 32) + "@127.0.0.1:1"}, "contradicts nodeName a"},
		"run before join":          {"stateDir: " + state + "\n", []string{"run"}, "noded join TOKEN@HOST"},
		"status in another form":   {"", []string{"status", "-o", "yaml"}, "-o json"},
		"unknown command":          {"", []string{"start"}, "unknown command"},
		"join without a line":      {"", []string{"join"}, "Usage: noded join TOKEN@HOST"},
	} {
		if _, err := call(t, tc.conf, tc.args...); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestStatusOfAHostThatHasNotJoined(t *testing.T) {
	out, err := call(t, "stateDir: "+t.TempDir()+"\n", "status", "-o", "json")
	var code exitCode
	if !errors.As(err, &code) || code != 2 {
		t.Errorf("exit %v", err)
	}
	var s struct {
		Joined   bool
		Problems []string
	}
	if err := json.Unmarshal([]byte(out), &s); err != nil || s.Joined || len(s.Problems) != 1 || !strings.Contains(s.Problems[0], "noded join") {
		t.Errorf("%s, %v", out, err)
	}
}

func TestResetAsksWhatItWillDo(t *testing.T) {
	for flag, deletes := range map[string]bool{"--yes=false": false, "--delete-volumes": true} {
		out, err := call(t, "", "reset", flag)
		if err == nil || !strings.Contains(err.Error(), "nothing was changed") || strings.Contains(out, "ALL DATA") != deletes {
			t.Errorf("reset %s asks %q, and ends with %v", flag, out, err)
		}
	}
}
