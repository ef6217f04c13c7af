package daemon

import (
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// newLedger returns the ledger of client certificates, which reports its changes to the timeline.
func (p *Peer) newLedger() credentials.Ledger {
	return credentials.Ledger{Records: p.local.Records, Authority: p.local.PKI.Authority, OnIssue: p.recordIssue, OnRevoke: p.recordRevocation}
}

func (p *Peer) recordIssue(c credentials.Certificate) {
	if credentials.IsNode(c.User) { // Their renewals are routine, and would displace the users' entries.
		return
	}
	event := fmt.Sprintf("Issued a certificate (%s)", c.Source)
	if c.Source == credentials.FromUse {
		event = "Accepted an unrecorded certificate"
	}
	message := fmt.Sprintf("%s that expires on %s, with the groups %q", event, c.Expires.Format(time.DateOnly), c.PlainGroups())
	p.timeline.Recorder.Add(timeline.Entry{Kind: timeline.KindCertificate, Object: "user " + c.User, Message: message, RateGroup: c.User})
}

// recordRevocation uses the kind of commands, so that daily logins do not displace the entry.
func (p *Peer) recordRevocation(user string) {
	p.local.Log.Info("revoked all certificates of a user", "user", user)
	object := "user " + user
	if node, isNode := strings.CutPrefix(user, credentials.NodePrefix); isNode {
		object = "node " + node
	}
	p.timeline.Recorder.Record(timeline.KindCommand, object, "Revoked all certificates")
}
