package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/upgrade"
)

func TestJSONOutput_IsOneDocument(t *testing.T) {
	for _, line := range []string{
		"version", "config", "token", "token generate --role node", "applications list", "networks status", "certificates status", "supply list",
		"poweroff --dry-run", "harden --dry-run", "readdress 192.0.2.1=192.0.2.2 --dry-run", "upgrade --dry-run", "upgrade --check", "upgrade status --watch",
	} {
		daemon := &fakeDaemon{acceptsChanges: true, plan: upgrade.Plan{ID: "1", Stage: upgrade.Done, Request: upgrade.Request{Check: true}}}
		if got := daemon.run(t, line+" -o json", ""); got.Err != nil || !json.Valid([]byte(got.Stdout)) {
			t.Errorf("%s: got %+v, want JSON", line, got)
		}
	}
}

func TestOutputFlag_IsValidatedBeforeAnyChange(t *testing.T) {
	for line, want := range map[string]string{"kubeconfig -o json": "names a file", "certificates csr -o yaml": "names a file", "snapshot save -o yaml": "is not known"} {
		daemon := &fakeDaemon{}
		if got := daemon.run(t, line, ""); !strings.Contains(fmt.Sprint(got.Err), want) || daemon.changed.Load() {
			t.Errorf("%s: got %+v, want %q and no request", line, got, want)
		}
	}
}

func TestCompletion_OffersValues(t *testing.T) {
	for line, want := range map[string]string{"why p": "pvc", "status -o j": "json", "harden --profile c": "cis", "fencing fence w": "worker", "upgrade back --skip w": "worker"} {
		if got := new(fakeDaemon).run(t, "__complete "+line, ""); !strings.Contains(got.Stdout, want+"\n") {
			t.Errorf("%s: got %+v, want %s", line, got, want)
		}
	}
}
