package main

import (
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
)

func TestVerifyOutcome_NeedsAUsableSealedDocument(t *testing.T) {
	for name, c := range map[string]struct {
		document snapshot.Document
		want     int
	}{
		"opened":           {document: snapshot.Document{Found: true, Opened: true}},
		"snapshot of etcd": {},
		"not opened":       {document: snapshot.Document{Found: true, Error: "use --recovery-key"}, want: cli.ExitDegraded},
		"unusable keys":    {document: snapshot.Document{Found: true, Opened: true, Error: "timeout"}, want: cli.ExitDegraded},
	} {
		if err := verifyOutcome(snapshot.Report{Document: c.document}, false); exitCodeOf(err) != c.want {
			t.Errorf("%s: got %v, want the exit code %d", name, err, c.want)
		}
	}
}
