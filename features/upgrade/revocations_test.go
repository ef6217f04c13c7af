package upgrade

import (
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
)

func TestRollback_RefusedIfItWouldUndoRevocations(t *testing.T) {
	for name, c := range map[string]struct {
		from             string
		upgraded         int
		revoked, refused bool
	}{
		"nobody was revoked": {from: oldVersion, upgraded: 3},
		"after the upgrade":  {from: oldVersion, upgraded: 3, revoked: true, refused: true},
		"during the upgrade": {from: oldVersion, upgraded: 1, revoked: true, refused: true},
		"to a later release": {from: "0.2.1", upgraded: 3, revoked: true},
	} {
		t.Run(name, func(t *testing.T) {
			k := newUpgradeFrom(t, c.from, c.upgraded, &fakeSiteSettings{}).coordinator
			if c.revoked {
				must(t, credentials.Ledger{Records: k.Records}.Revoke(t.Context(), "ann"))
			}
			err := k.RefuseUndoingRevocations(t.Context())
			if !c.refused {
				must(t, err)
				return
			}
			checkContains(t, fmt.Sprint(err), "certificates of ann again", "--accept-revoked")
		})
	}
}
