package enroll

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestRestore_AnnouncesChangedSecuritySettings(t *testing.T) {
	for _, c := range []struct {
		current, snapshot security.Profile
		want              string
	}{
		{security.Legacy, security.Legacy, ""},
		{security.CIS, security.CIS, ""},
		{security.CIS, security.Standard, "snapshot: standard profile"},
		{security.Standard, security.Legacy, "admin kubeconfig"},
	} {
		dir, s := t.TempDir(), store.New(store.Options{})
		err := security.Sync(dir, security.Settings{Profile: c.current})
		if err == nil && c.snapshot != security.Legacy {
			record := security.NewRecord(security.Settings{Profile: c.snapshot})
			err = records.Store{Local: s, Proposer: store.NewLocal(s)}.Write(t.Context(), map[string]any{security.Key: record})
		}
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		announceSecurityChange(dir, s, nil, func(format string, a ...any) { got += fmt.Sprintf(format, a...) })
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("from %q to %q: got %q, want %q", c.current, c.snapshot, got, c.want)
		}
	}
}

func TestRestore_AnnouncesTheLossOfHardeningThatThePeerHasNotApplied(t *testing.T) {
	_, document := hardenedDocuments(t)
	record, err := json.Marshal(security.NewRecord(security.Settings{Profile: security.CIS}))
	must(t, err)
	snapshot, replaced := stateWithDocument(t, document, 100, nil), stateWithDocument(t, document, 200, map[string]string{security.Key: string(record)})
	got, err := restoreInMemory(t, peerWithDocument(t, document), snapshot, replaced)
	if want := "current:  cis profile"; err != nil || !strings.Contains(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
