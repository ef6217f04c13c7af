package peer

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func render(t *testing.T, in Input, redact func(string) string) []byte {
	t.Helper()
	var page bytes.Buffer
	check(t, Write(&page, in, redact))
	return page.Bytes()
}

func TestWrite_RedactsFreeTextButNotConstants(t *testing.T) {
	in := siteWithText("hunter2")
	page := string(render(t, in, strings.NewReplacer("hunter2", "x", "change", "x").Replace))
	if i := strings.Index(page, "hunter2"); i >= 0 {
		t.Errorf("got the secret after %q, want it redacted", page[i-40:i])
	}
	if !strings.Contains(page, `"kind":"change"`) {
		t.Error("the kind was redacted, want it unchanged")
	}
	if !reflect.DeepEqual(in, siteWithText("hunter2")) {
		t.Error("Write modified its input")
	}
}

func siteWithBackups(claim string) Input {
	in := healthySite(1)
	in.Status.Backup = &sitebackup.Status{Volumes: []sitebackup.VolumeStatus{
		{Claim: sitebackup.Claim{Namespace: "shop", Name: claim}, Outcome: sitebackup.Failed, LastGood: reportTime.Add(-5 * time.Hour)},
	}}
	return in
}

func TestWrite_RedactsTheNamesOfVolumes(t *testing.T) {
	page := string(render(t, siteWithBackups("hunter2"), strings.NewReplacer("hunter2", "x").Replace))
	if want := `{"name":"shop/x","outcome":"failed","lastGood":`; !strings.Contains(page, want) {
		t.Errorf("got a page without %s", want)
	}
}

func TestWrite_OmitsDetailsIfSecretsAreUnreadable(t *testing.T) {
	in := brokenSite()
	in.Warnings[0].Message, in.Histories["host1"].Entries[0].Message = "hunter2", "The upgrade stopped: hunter2"
	in.RedactionError = errors.New("the KMS is down")
	page := string(render(t, in, strings.Clone))
	for text, want := range map[string]bool{"hunter2": false, "The upgrade stopped": true, "the KMS is down": true} {
		if got := strings.Contains(page, text); got != want {
			t.Errorf("the page contains %q: got %t, want %t", text, got, want)
		}
	}
}

func TestWrite_WarningWithUnencodableTime(t *testing.T) {
	in := brokenSite()
	check(t, json.Unmarshal([]byte(`{"message": "from a node", "since": "2030-01-02T03:04:05+24:00"}`), &in.Warnings[0]))
	if !bytes.Contains(render(t, in, strings.Clone), []byte(`"message":"from a node"`)) {
		t.Error("got a page without its data, want the warning without its time")
	}
}

func TestNodeRow_NotShownAsHealthyWithoutQuorum(t *testing.T) {
	in := healthySite(1)
	in.Status.Ready = false
	if got := nodeRow(in.Nodes[0], in); got.Level == levelOK || got.State != "Last seen Ready" {
		t.Errorf("got %+v, want the state marked as outdated", got)
	}
}
